/** The gateway while a service is away, or has a node that is not ready. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { createService, Method, MuonError, Service } from "../../mod.ts";
import { BillingNodes, broken, working } from "../../tests/support/worlds/billing_nodes.ts";
import { within } from "../../tests/support/worlds/service_world.ts";
import { TAGGED_JSON } from "../client/tagged_json.ts";
import { type GatewayOptions } from "../gateway/gateway.ts";
import { rpc } from "../handlers/rpc.ts";
import { defineWeb } from "../site/mod.ts";
import { testGateway } from "../../tests/support/gateway.ts";

const AWAY = "503, again in 1";
const BY_NAME: RequestInit = { method: "POST", headers: { "content-type": TAGGED_JSON }, body: "{}" };
const BY_RPC: RequestInit = { method: "POST", body: '{"service":"billing","method":"who"}' };

@Service("billing", { handler: "Refunds" })
class Refunds {
  @Method({ http: "GET /refunds" })
  list(): void {}

  @Method()
  hidden(): void {}
}

async function open(nodes: BillingNodes, options: Partial<GatewayOptions> = {}) {
  const { clock } = nodes.world;
  const gateway = await testGateway({
    mesh: await nodes.caller(),
    clock,
    handlers: [rpc],
    ...options,
  });
  const ask = async (path: string, init?: RequestInit): Promise<string> => {
    await nodes.pass(0);
    const response = await within(clock, gateway.fetch(new Request(`http://api${path}`, init)));
    const again = response.headers.get("retry-after");
    if (response.status === 200) return await response.json();
    return again === null ? String(response.status) : `${response.status}, again in ${again}`;
  };
  const inAllWays = async () => [await ask("/who"), await ask("/rpc", BY_RPC)];
  return { ask, inAllWays, [Symbol.asyncDispose]: () => gateway[Symbol.asyncDispose]() };
}

for (const kind of ["records", "addresses"] as const) {
  test(`${kind}: a service that is away gets 503, and a route that it no longer has 404`, async () => {
    await using nodes = new BillingNodes(kind);
    const a = await nodes.start("a", working, { also: Refunds });
    await using api = await open(nodes);
    await a.service.stop();
    assert.deepEqual(await api.inAllWays(), [AWAY, AWAY]);
    assert.equal(await api.ask("/refunds"), AWAY);
    assert.equal(await api.ask("/nothing"), "404");
    assert.equal(await api.ask("/billing/hidden", BY_NAME), "404");
    await nodes.start("b", working);
    await nodes.start("c", broken);
    await nodes.pass(2_000);
    assert.deepEqual(await api.inAllWays(), ["b", "b"]);
    assert.equal(await api.ask("/refunds"), "404");
  });
}

test("unknown paths get 503 until an expected service has run", async () => {
  await using nodes = new BillingNodes();
  await using api = await open(nodes, { expect: ["billing"] });
  assert.deepEqual(await api.inAllWays(), [AWAY, AWAY]);
  assert.equal(await api.ask("/billing/who", BY_NAME), AWAY);
  assert.equal(await api.ask("/other/who", BY_NAME), "404");
  await nodes.start("a", working);
  assert.deepEqual([await api.ask("/who"), await api.ask("/nothing")], ["a", "404"]);
  await assert.rejects(open(nodes, { expect: ["shop.*"] }), TypeError);
  await assert.rejects(open(nodes, { expect: "billing" as never }), /must be an array/);
});

test("with a prefix, a missing file gets 404 while a service is expected", async () => {
  await using nodes = new BillingNodes();
  await using api = await open(nodes, {
    expect: ["billing"],
    web: defineWeb({ prefix: "/api", hosts: ["api"] }),
    handlers: [],
  });
  assert.deepEqual([await api.ask("/api/who"), await api.ask("/assets/old.js")], [AWAY, "404"]);
});

test("a running service takes over the route of a service that is away", async () => {
  @Service("renamed")
  class Renamed {
    @Method({ http: "GET /who", output: z.string() })
    who(): string {
      return "renamed";
    }
  }
  await using nodes = new BillingNodes();
  const a = await nodes.start("a", working);
  await using api = await open(nodes);
  await using renamed = createService(nodes.options).handle(Renamed);
  await renamed.start();
  await a.service.stop();
  assert.equal(await api.ask("/who"), "renamed");
});

test("a stranger does not learn that a service is away", async () => {
  await using nodes = new BillingNodes();
  const a = await nodes.start("a", working);
  await using api = await open(nodes, {
    authorize: () => Promise.reject(new MuonError("unauthenticated", "no key")),
  });
  await a.service.stop();
  assert.deepEqual(await api.inAllWays(), ["401", "401"]);
});
