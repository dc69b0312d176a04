/** Stored events and jobs prefer the nodes that are ready. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, Service, Subscribe } from "../../../mod.ts";
import { Every } from "../../../os/mod.ts";
import type { Broker } from "../../../runtime/broker/broker.ts";
import { createMemoryBroker } from "../../../runtime/broker/memory/memory.ts";
import { BillingNodes, broken, working } from "../../support/worlds/billing_nodes.ts";
import { registryThat } from "../../support/worlds/service_world.ts";

/** Returns a broker in memory that says whether it stores events, and classes that note which node got an event. */
function events(nodes: BillingNodes, { durable = true } = {}) {
  const memory = createMemoryBroker({ system: nodes.world.system });
  const broker: Broker = Object.assign(memory, { can: { ...memory.can, durable } });
  const seen = new Set<string>();
  const member = (id: string, options: { readonly queue?: string } = { queue: "invoices" }) => {
    @Service("billing", { handler: "Invoices" })
    class Invoices {
      @Subscribe("orders", options)
      ordered(): void {
        seen.add(id);
      }
    }
    return { broker, also: Invoices };
  };
  const receivers = async (): Promise<string> => {
    const mesh = await nodes.caller({ broker });
    seen.clear();
    for (let n = 0; n < 6; n++) await mesh.publish("orders", {});
    await nodes.pass(0);
    return [...seen].sort().join();
  };
  return { broker, member, receivers };
}

for (const kind of ["records", "addresses"] as const) {
  test(`${kind}: a node that is not ready takes stored events only while no ready node does`, async () => {
    await using nodes = new BillingNodes(kind);
    const { member, receivers } = events(nodes);
    const a = await nodes.start("a", working, member("a"));
    const b = await nodes.start("b", broken, member("b"));
    assert.equal(await receivers(), "a");
    a.check = broken;
    await nodes.pass(4_000);
    assert.equal(await receivers(), "a,b");
    b.check = working;
    await nodes.pass(4_000);
    assert.equal(await receivers(), "b");
    await b.service.stop();
    await nodes.pass(1_500);
    assert.equal(await receivers(), "a");
  });
}

test("a ready node whose record outlives it keeps no node paused", async () => {
  await using nodes = new BillingNodes();
  const { member, receivers } = events(nodes);
  const registry = registryThat(nodes.world.registry, { deregister: () => Promise.resolve() });
  const a = await nodes.start("a", working, { ...member("a"), registry });
  await nodes.start("b", broken, member("b"));
  await a.service.stop();
  await nodes.pass(1_500);
  assert.equal(await receivers(), "b");
});

test("a ready node counts only if it has the same queue at the same broker", async () => {
  await using nodes = new BillingNodes();
  const { member, receivers } = events(nodes);
  const elsewhere = events(nodes);
  Object.assign(elsewhere.broker, { address: "elsewhere:1" });
  for (const id of "abcd") await nodes.start(id, working);
  await nodes.start("e", working, member("e", { queue: "mails" }));
  await nodes.start("f", working, elsewhere.member("f"));
  await nodes.start("g", broken, member("g"));
  assert.equal(await receivers(), "e,g");
  await nodes.start("h", working, member("h"));
  await nodes.pass(1_500);
  assert.equal(await receivers(), "e,h");
});

test("subscriptions that store nothing never pause", async () => {
  for (
    const [durable, options] of [[true, { everyNode: true }], [false, {
      queue: "invoices",
      durable: false,
    }]] as const
  ) {
    await using nodes = new BillingNodes();
    const { member, receivers } = events(nodes, { durable });
    await nodes.start("a", working, member("a", options));
    await nodes.start("b", broken, member("b", options));
    await nodes.pass(1_500);
    assert.equal(await receivers(), "a,b");
  }
});

test("a node that cannot join its queue again says so, and gets no work of others until it can", async () => {
  await using nodes = new BillingNodes();
  const { broker, member, receivers } = events(nodes);
  const a = await nodes.start("a", working, member("a"));
  const b = await nodes.start("b", broken, member("b"));
  const { subscribe } = broker;
  broker.subscribe = () => Promise.reject(new Error("away"));
  a.check = broken;
  b.check = working;
  await nodes.pass(4_000);
  assert.equal(await receivers(), "a");
  assert.match(await b.service.metrics(), /^muon_subscription_up.* 0$/m);
  broker.subscribe = subscribe;
  await nodes.pass(4_000);
  assert.equal(await receivers(), "b");
  assert.match(await b.service.metrics(), /^muon_subscription_up.* 1$/m);
});

test("a service with only subscriptions pauses, and a running handler goes on until a stop runs out of time", async () => {
  await using nodes = new BillingNodes();
  const { broker, member, receivers } = events(nodes);
  const signals: AbortSignal[] = [];
  const slow = createService({
    ...nodes.options,
    name: "billing",
    broker,
    checks: { broken },
    stopTimeout: 1_000,
  })
    .subscribe("orders", (_, { signal }) => new Promise(() => signals.push(signal)), { queue: "invoices" });
  await slow.start();
  await slow.publish("orders", {});
  await nodes.start("a", working, member("a"));
  await nodes.pass(3_000);
  assert.equal(await receivers(), "a");
  const stopping = slow.stop();
  await nodes.pass(500);
  assert.deepEqual(signals.map(({ aborted }) => aborted), [false]);
  await nodes.pass(2_000);
  await stopping;
  assert.equal(signals[0]!.aborted, true);
});

test("a node that is not ready runs a job only while no ready node has that job", async () => {
  await using nodes = new BillingNodes();
  const runs: string[] = [];
  const withJob = (id: string) => {
    @Service("billing", { handler: "Jobs" })
    class Jobs {
      @Every(2_000)
      remind(): void {
        runs.push(id);
      }
    }
    return { also: Jobs, settings: { kv: "memory" } };
  };
  const runners = async (): Promise<string> => {
    await nodes.pass(6_000);
    return runs.splice(0).join();
  };
  await nodes.pass(500);
  await nodes.start("a", working);
  await nodes.start("b", broken, withJob("b"));
  assert.equal(await runners(), "b,b,b");
  const c = await nodes.start("c", working, withJob("c"));
  assert.equal(await runners(), "c,c,c");
  await c.service.stop();
  assert.equal(await runners(), "b,b,b");
});
