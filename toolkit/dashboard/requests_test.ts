/** What a door records of its requests, and what the dashboard keeps of them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Hono } from "hono";
import { createService, Method, MuonError, Service, SILENT, system } from "../../mod.ts";
import { RequestRecorder } from "../../runtime/tracing/requests.ts";
import { inMemory } from "../../testing.ts";
import { openGateway } from "../../web/gateway/gateway.ts";
import { defineWeb } from "../../web/site/mod.ts";
import { RequestStore } from "./requests.ts";

@Service("shop")
class Shop {
  @Method({ http: "GET /trace" })
  trace(_, ctx) {
    return ctx.metadata.get("traceparent").slice(3, 35);
  }
}

const TRACE = "1".repeat(32);

for (
  const [name, web] of Object.entries({
    site: defineWeb(),
    app: defineWeb({ app: new Hono() }),
  })
) {
  test(`${name}: each request of a connection has its own account and trace, and no secret`, async () => {
    await using service = createService({ ...inMemory(), log: SILENT }).handle(Shop);
    await service.start();
    const seen = [];
    const authorize = ({ header }) => {
      if (header("x-name") === null) throw new MuonError("unauthenticated", "who are you?");
      return { name: header("x-name") };
    };
    const requests = new RequestRecorder(await system(), (request) => seen.push(request));
    await using gateway = await openGateway({ mesh: service, web, authorize }, { requests });
    const peer = { address: "127.0.0.1:1" };
    const get = async (path, headers) =>
      await (await gateway.fetch(new Request(`http://localhost${path}`, { headers }), { peer })).json();
    const [ofAda] = await Promise.all([
      get("/trace?code=hunter2", { "x-name": "ada", cookie: "session=hunter2" }),
      get("/trace", { "x-name": "bob", traceparent: `00-${TRACE}-${"2".repeat(16)}-01` }),
      get("/trace", { authorization: "Bearer hunter2" }),
      get(`/${"a".repeat(5_000)}`),
    ]);
    assert.deepEqual(
      seen.map(({ status, account, member, trace, path }) => [status, account, member, trace, path.length])
        .sort(),
      [
        [200, "ada", "trace", ofAda, 6],
        [200, "bob", "trace", TRACE, 6],
        [401, undefined, "trace", undefined, 6],
        // An application may respond at any path, so its caller is checked first.
        [name === "app" ? 401 : 404, undefined, undefined, undefined, 200],
      ].sort(),
    );
    assert.doesNotMatch(JSON.stringify(seen), /hunter/);
  });
}

test("a call without a recorded request stays as it is", async () => {
  const recorder = new RequestRecorder(await system(), assert.fail);
  const peer = { address: "127.0.0.1:1" };
  recorder.isFor(peer, "shop", "trace");
  assert.equal(recorder.admitted(peer, { account: "ada", traceparent: null }), undefined);
});

test("the dashboard keeps the latest requests once, whatever a node sends", () => {
  const kept = new RequestStore();
  for (const round of [1, 2]) {
    for (let start = 400; start > 0; start--) {
      kept.add({ id: `${start}`, start, path: "x".repeat(round * 1_000), verb: {} });
    }
  }
  kept.add(null);
  const { latest } = kept;
  assert.deepEqual([latest.length, latest[0].start, latest.at(-1).start], [300, 400, 101]);
  assert.deepEqual([latest[0].path.length, latest[0].verb], [200, ""]);
});

test("a request has the account of its own call, and old accounts are forgotten", () => {
  const kept = new RequestStore();
  kept.addAccount({ trace: TRACE, service: "shop", account: "ada" });
  kept.add({ id: "1", trace: TRACE, service: "shop", account: "a partner's key" });
  kept.addAccount({ trace: TRACE, service: "billing", account: "the shop's token" });
  kept.addAccount({ trace: TRACE, service: "shop" });
  assert.equal(kept.latest[0].account, "ada");
  for (let at = 0; at < 3_000; at++) kept.addAccount({ trace: `${at}`, service: "shop", account: "bob" });
  assert.equal(kept.latest[0].account, "a partner's key");
});
