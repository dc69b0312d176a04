/** Several services in one process. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, fetchHandler, Method, Service, SILENT } from "../../../mod.ts";
import { inMemory } from "../../../testing.ts";
import { defineWeb } from "../../../web/site/mod.ts";

@Service("search")
class Search {
  place = "here";

  @Method()
  find() {
    return this.place;
  }
}

@Service("front")
class Front {
  @Method({ http: "GET /" })
  show(_, ctx) {
    return ctx.client("search").find();
  }
}

test("a request during the start reaches the process's own service only if the registry knows no other node", async () => {
  for (const expected of ["here", "there"]) {
    const memory = { ...inMemory({ isolated: true }), log: SILENT };
    await using other = createService(memory).handle(Object.assign(new Search(), { place: "there" }));
    if (expected === "there") await other.start();
    let found;
    const request = async () =>
      void (found ??= await (await handle(new Request("http://localhost/"))).json());
    await using service = createService({
      ...memory,
      checks: { request },
      checkTimeout: 10_000,
      web: defineWeb({ hosts: [] }),
    }).handle(
      Front,
    ).handle(Search);
    const handle = fetchHandler(service);
    await service.start();
    assert.equal(found, expected);
  }
});
