/** `once` and `cached` on the edge, where each request opens its own resources. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Method, Service, system } from "../../edge/mod.ts";
import { SILENT } from "../../mod.ts";
import { VirtualClock } from "../../testing.ts";
import { cached, once } from "../mod.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { openEdge } from "../../tests/support/edge.ts";

for (
  const [name, interceptor, runs] of [["once", once({ compare: () => "anyone" }), 1], [
    "cached",
    cached({ ttl: 60_000, by: () => "everyone" }),
    2,
  ]]
) {
  test(`${name}: concurrent requests to two isolates, and later ones`, async () => {
    const gate = Promise.withResolvers();
    const seen = { calls: 0, runs: 0 };
    const counting = (next) => (call) => (seen.calls++, next(call));
    @Service("shop")
    class Shop {
      @Method({ http: "POST /run", interceptors: [counting, interceptor] })
      run() {
        seen.runs++;
        return gate.promise;
      }
    }
    const clock = new VirtualClock();
    const options = { system: { ...system(), clock }, log: SILENT, settings: { kv: "memory:" } };
    const isolates = [openEdge(Shop, options), openEdge(Shop, options)];
    const ask = async (isolate) => {
      const init = { method: "POST", headers: { "idempotency-key": "k" } };
      return await (await isolate.fetch(new Request("https://shop.example/run", init), {}, {
        waitUntil() {},
      })).json();
    };
    const first = Promise.all([...isolates, ...isolates].map(ask));
    await until(() => seen.calls === 4 && seen.runs >= runs);
    gate.resolve("done");
    await clock.advance(1_000);
    assert.deepEqual([...await first, await ask(isolates[0]), await ask(isolates[1])], Array(6).fill("done"));
    assert.equal(seen.runs, runs);
  });
}

test("an event cannot reach the memory of all isolates", () => {
  @Service("shop")
  class Shop {
    @Method({
      interceptors: [cached({ ttl: 1, by: () => "everyone", in: "memory", invalidatedBy: ["changed"] })],
    })
    list() {}
  }
  assert.throws(() => openEdge(Shop), /invalidatedBy needs in: "store"/);
});

for (
  const [title, interceptor, expected] of [
    ["cached with by shares a response among hosts", cached({ ttl: 60_000, by: () => "all" }), [1, 1, 1, 1]],
    ["once replays a retry that reaches another host", once({ compare: () => "anyone" }), [1, 1, 1, 1]],
  ]
) {
  test(title, async () => {
    let runs = 0;
    @Service("pages")
    class Pages {
      @Method({ http: "POST /run", interceptors: [interceptor] })
      run(_, ctx) {
        assert.equal(ctx.metadata.get("host"), undefined);
        return ++runs;
      }
    }
    const site = openEdge(Pages, { log: SILENT, settings: { kv: "memory:" } });
    const responses = [];
    for (const [host, headers] of [["a.test"], ["b.test"], ["a.test", { host: "c.test" }], ["a.test"]]) {
      const init = { method: "POST", headers: { ...headers, "idempotency-key": "k" } };
      responses.push(await (await site.fetch(new Request(`https://${host}/run`, init))).json());
    }
    assert.deepEqual(responses, expected);
  });
}
