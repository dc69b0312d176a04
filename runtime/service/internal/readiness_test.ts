/** Calls prefer the nodes that are ready. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { type EdgeOptions } from "../../../edge/mod.ts";
import {
  byLabel,
  type Context,
  createService,
  type Decision,
  jsonLogger,
  Method,
  Service,
} from "../../../mod.ts";
import { BillingNodes, broken, working } from "../../../tests/support/worlds/billing_nodes.ts";
import { registryThat } from "../../../tests/support/worlds/service_world.ts";
import { openEdge } from "../../../tests/support/edge.ts";

const hanging = (): Promise<void> => new Promise(() => {});

for (const kind of ["records", "addresses"] as const) {
  test(`${kind}: a node that is not ready gets calls only while no node is ready`, async () => {
    await using nodes = new BillingNodes(kind);
    const a = await nodes.start("a", working);
    const early = await nodes.caller();
    assert.equal(await nodes.called(early), "a");
    const b = await nodes.start("b", broken);
    assert.equal(await nodes.called(early), "a");
    assert.equal(await nodes.called(await nodes.caller()), "a");

    let decision: Decision | undefined;
    await early.call("billing", "Billing.Who", undefined, { explain: (made) => decision = made });
    assert.deepEqual(
      decision!.nodes.map(({ leftOutBy, unready }) => [leftOutBy, unready]),
      [["", undefined], ["unready", "database"]],
    );

    a.check = hanging;
    await nodes.pass(4_200);
    assert.equal(await nodes.called(early), "a,b");
    b.check = working;
    await nodes.pass(2_200);
    assert.equal(await nodes.called(early), "b");
    await b.service.stop();
    assert.equal(await nodes.called(early), "a");
    assert.doesNotMatch(await early.metrics(), /Debug/);
  });

  test(`${kind}: the edge prefers ready nodes, without a question for each request`, async () => {
    @Service("front")
    class Front {
      @Method({ http: "GET /who", output: z.string() })
      who(_: void, ctx: Context): Promise<string> {
        return ctx.call("billing", "Billing.Who");
      }

      @Method({ http: "GET /fails" })
      fails(_: unknown, ctx: Context): Promise<string> {
        return ctx.call("billing", "Billing.Unknown");
      }
    }
    await using nodes = new BillingNodes(kind, "connect");
    const a = await nodes.start("a", working);
    const b = await nodes.start("b", broken);
    const { platform } = nodes.world.system;
    const urls: string[] = [];
    const fetch = (url: string, init: RequestInit): Promise<Response> => {
      urls.push(url);
      return platform.network.fetch(url, init);
    };
    Object.assign(platform, { fetchWith: () => fetch });
    const { broker: _, ...options } = nodes.options;
    const front = openEdge(Front, options as EdgeOptions);
    for (let n = 0; n < 12; n++) {
      assert.equal(await (await front.fetch(new Request("http://front/who"))).json(), "a");
    }
    assert.equal(urls.filter((url) => url.endsWith("Health")).length, kind === "addresses" ? 2 : 0);

    // After a failed call, the edge does not wait 5 s for new records.
    await front.fetch(new Request("http://front/fails"));
    a.check = broken;
    b.check = working;
    await nodes.pass(2_200);
    await front.fetch(new Request("http://front/who"));
    await nodes.pass(0);
    assert.equal(await (await front.fetch(new Request("http://front/who"))).json(), "b");
  });

  test(`${kind}: a subset is filled with ready nodes`, async () => {
    await using nodes = new BillingNodes(kind);
    for (const id of "abcdef") await nodes.start(id, id === "d" ? working : broken);
    for (let n = 0; n < 4; n++) assert.equal(await nodes.called(await nodes.caller({ subset: 1 })), "d");
  });
}

test("a filter and a method that only one node has come before readiness, a weight and a strategy after it", async () => {
  @Service("billing", { handler: "Refunds" })
  class Refunds {
    @Method({ output: z.string() })
    refund(): string {
      return "b";
    }
  }
  await using nodes = new BillingNodes();
  await nodes.start("a", working);
  await nodes.start("b", broken, { also: Refunds, metadata: { zone: "eu" } });
  assert.equal(await (await nodes.caller()).call("billing", "Refunds.Refund"), "b");
  assert.equal(await nodes.called(await nodes.caller({ filters: [byLabel("zone", "eu")] })), "b");
  const weighted = await nodes.caller({
    weights: [{ name: "eu", of: ({ node }) => node.metadata.zone ? 1 : 0 }],
  });
  assert.equal(await nodes.called(weighted), "a");
  const keyed = await nodes.caller({ selector: { name: "last", pick: (from) => from.at(-1)! } });
  assert.equal(await nodes.called(keyed), "a");
});

test("a check that flaps keeps its node out, and changes the record once", async () => {
  await using nodes = new BillingNodes();
  const real = nodes.world.registry;
  const written: unknown[] = [];
  const registry = registryThat(real, {
    register(record, options) {
      written.push(record.nodes[0]!.metadata.muon_unready);
      return real.register(record, options);
    },
  });
  const node = await nodes.start("a", working, { registry });
  node.check = () => node.checked % 3 !== 2;
  await nodes.pass(12_000);
  assert.deepEqual(written, [undefined, "database"]);
  node.check = broken;
  await nodes.pass(1_000);
  node.check = working;
  await nodes.pass(3_000);
  assert.deepEqual(written, [undefined, "database", undefined]);
});

test("a change that the registry has refused is written later, not replaced by a renewal", async () => {
  await using nodes = new BillingNodes();
  const real = nodes.world.registry;
  let isAway = false;
  const registry = registryThat(real, {
    register: (record, options) =>
      isAway ? Promise.reject(new Error("away")) : real.register(record, options),
    renew: () => Promise.resolve(true),
  });
  await nodes.start("a", working);
  const b = await nodes.start("b", working, { registry });
  isAway = true;
  b.check = broken;
  await nodes.pass(3_000);
  isAway = false;
  await nodes.pass(5_000);
  assert.equal(await nodes.called(await nodes.caller()), "a");
});

test("a check that hangs is started again only after 30 s, and its node recovers", async () => {
  await using nodes = new BillingNodes();
  await nodes.start("a", working);
  const b = await nodes.start("b", hanging);
  const caller = await nodes.caller();
  b.check = working;
  await nodes.pass(20_000);
  assert.deepEqual([b.checked, await nodes.called(caller)], [1, "a"]);
  await nodes.pass(12_000);
  assert.equal(await nodes.called(caller), "a,b");
});

test("an idle node checks rarely, a call wakes it, and a stop ends the checks", async () => {
  await using nodes = new BillingNodes();
  const node = await nodes.start("a", working);
  // In one long advance, the checks would rest.
  for (let minute = 0; minute < 60; minute++) await nodes.world.clock.advance(60_000);
  const idle = node.checked;
  assert.ok(idle > 100 && idle < 200, `${idle} checks in an hour`);
  await nodes.called(await nodes.caller());
  await nodes.pass(4_100);
  assert.equal(node.checked, idle + 3);
  await node.service.stop();
  await nodes.pass(4_000);
  assert.equal(node.checked, idle + 3);
});

test("a record names the failing check without its error, and with ops: false not even that", async () => {
  await using nodes = new BillingNodes();
  const a = await nodes.start("a", broken);
  const b = await nodes.start("b", broken, { ops: false });
  const [record] = await nodes.world.registry.getService("billing");
  assert.deepEqual(record!.nodes.map(({ metadata }) => metadata.muon_unready), ["database", "check"]);
  const caller = await nodes.caller();
  const health = [a, b].map(({ service }) =>
    caller.call("billing", "Debug.Health", undefined, { address: service.address! })
  );
  assert.deepEqual(await Promise.all(health), [
    { status: "ok", unready: { database: "cannot reach postgres://app:[redacted]@db/shpo" } },
    { status: "ok", unready: { check: "see the log of the node" } },
  ]);
  assert.doesNotMatch(JSON.stringify([record, nodes.world.lines]), /hunter2/);
});

test("a ready node keeps its calls after timeouts, but not once it cannot be reached", async () => {
  @Service("billing", { handler: "Reports" })
  class Reports {
    @Method()
    slow(): Promise<void> {
      return hanging();
    }
  }
  await using nodes = new BillingNodes();
  const registry = registryThat(nodes.world.registry, { deregister: () => Promise.resolve() });
  const a = await nodes.start("a", working, { also: Reports, registry, stopTimeout: 100 });
  await nodes.start("b", broken);
  const caller = await nodes.caller();
  await nodes.called(caller);
  const timeOut = () => assert.rejects(caller.call("billing", "Reports.Slow", undefined, { timeout: 1_000 }));
  await Promise.all([timeOut(), timeOut(), timeOut(), nodes.pass(1_100)]);
  assert.match(JSON.stringify(nodes.world.lines), /ejected|left out/);
  assert.equal(await nodes.called(caller), "a");
  await Promise.all([timeOut(), timeOut(), timeOut(), nodes.pass(1_100)]);
  await Promise.all([a.service.stop(), nodes.pass(1_000)]);
  assert.equal(await nodes.called(caller), "b");
});

test("checkTimeout gives a slow check more time, for callers and for /readyz", async () => {
  await using nodes = new BillingNodes();
  const { clock, platform } = nodes.world.system;
  const a = await nodes.start("a", working);
  const b = await nodes.start("b", working, { checkTimeout: 2_000 });
  a.check = b.check = () => new Promise<void>((done) => clock.after(1_300, done));
  await nodes.pass(8_000);
  assert.equal(await nodes.called(await nodes.caller()), "b");
  const asked = [a, b].map(({ service }) => platform.network.fetch(`http://${service.address}/readyz`));
  await nodes.pass(2_000);
  assert.deepEqual((await Promise.all(asked)).map(({ status }) => status), [503, 200]);
  await assert.rejects(nodes.start("c", working, { checkTimeout: 0 }), /checkTimeout must be more than 0/);
});

test("the warning of a failing check has no value of a URL's query", async () => {
  const lines = [];
  const checks = { maps: () => Promise.reject(new Error("GET https://maps.example/v1?key=SECRET failed")) };
  await using service = createService({
    name: "shop",
    registry: "memory",
    checks,
    log: jsonLogger((line) => lines.push(line)),
  });
  await service.start();
  assert.match(lines.join(""), /not ready.*v1\?key=\[redacted\] failed/);
  assert.doesNotMatch(lines.join(""), /SECRET/);
});

test("the warning has the reason of a check whose name looks like that of a secret", async () => {
  const lines = [];
  const checks = { auth: () => Promise.reject(new Error("the issuer is down")) };
  const log = jsonLogger((line) => lines.push(line));
  await using service = createService({ name: "shop", registry: "memory", checks, log });
  await service.start();
  assert.match(lines.join(""), /not ready.*auth.*the issuer is down/);
});
