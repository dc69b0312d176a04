import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, Method, Service, SILENT } from "../../../mod.ts";
import { runMuon } from "../../../tests/support/command.ts";

function withRoute(name: string) {
  @Service(name)
  class Items {
    @Method({ http: "GET /items" })
    list() {}
  }
  return Items;
}

test("muon doctor names two services with the same route", async () => {
  const code = { registry: "memory", broker: "memory", log: SILENT } as const;
  await using service = createService(code).handle(withRoute("a")).handle(withRoute("b"));
  await service.start();
  assert.match(await runMuon("doctor", { code }), /a list and b list have the same route, GET \/items/);
});
