/** What the commands do with workflows. `golden/workflows.txt` has the texts of `muon workflows`. */
// test: heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { definitionOf, Method, MuonError, Service, SILENT } from "../../../mod.ts";
import { once, reportProgress, Workflow, workflows } from "../../../os/mod.ts";
import { sleep } from "../../../plugin.ts";
import { UNLISTED } from "../../../runtime/base/model/record/foreign_nodes.ts";
import { describeService } from "../../../runtime/server/debug.ts";
import { dataChanges, replay, VirtualFiles } from "../../../testing.ts";
import { Flights } from "../../../tests/support/trips.ts";
import { VirtualCluster } from "../../../tests/support/worlds/virtual_cluster.ts";
import { MINUTE, shopWith } from "../../../tests/support/worlds/workflow_world.ts";
import { COMMAND_PATH } from "../proxy.ts";

async function order(_, flow) {
  await flow.step("charge", () => {}, { undo() {} });
  await flow.sleep("pause", MINUTE);
  await flow.step("ship", () => {});
}

async function startShop(cluster, options = {}, version = "1.0.0") {
  const Shop = shopWith(order, options, { version });
  const service = await cluster.start((one) => one.handle(Shop), { log: SILENT });
  return { Shop, service, run: workflows(service, "shop").order };
}

const json = async (cluster, line) => JSON.parse((await cluster.muon(`${line} --json`)).out);

test("a run is exported, canceled and deleted, past a node that is dead, and not by another user", async () => {
  await using cluster = new VirtualCluster();
  const { Shop, run, service: { registry } } = await startShop(cluster);
  const [record] = await registry.getService("shop");
  for (const version of ["0.1.0", "9.0.0"]) {
    await registry.register({
      ...record,
      version,
      nodes: [{ ...record.nodes[0], id: version, address: "127.0.0.1:1" }],
    }, { ttl: MINUTE });
  }
  await run("1").start();
  await cluster.clock.advance(1);
  assert.deepEqual(await replay(Shop, await json(cluster, "workflows export shop order 1")), ["pause"]);
  const stranger = { machine: { files: new VirtualFiles(cluster.clock) } };
  assert.match((await cluster.muon("workflows cancel shop order 1", stranger)).err, /Only the user/);
  assert.equal((await cluster.muon("workflows", stranger)).code, 1);
  assert.match((await cluster.muon("doctor", stranger)).out, /the runs of shop order cannot be read/);
  assert.match((await cluster.muon("workflows delete shop order 1")).err, /cancel it first/);
  assert.equal((await cluster.muon("workflows cancel shop order 1")).out, "Canceled the run 1\n");
  await assert.rejects(run("1").result(), { status: "canceled" });
  await cluster.muon("workflows delete shop order 1 --force");
  assert.deepEqual(await json(cluster, "workflows shop order"), { runs: [] });
});

test("a workflow is paused and resumed past a dead node, is a finding, and shows its queued runs and their progress", async () => {
  await using cluster = new VirtualCluster();
  const Shop = shopWith(async (_, flow) => {
    await flow.step("charge", (ctx) => reportProgress(ctx, { done: 1 }));
    await flow.sleep("rest", MINUTE);
  });
  const service = await cluster.start((one) => one.handle(Shop), { log: SILENT });
  const [record] = await service.registry.getService("shop");
  const dead = { ...record, nodes: [{ ...record.nodes[0], id: "dead", address: "127.0.0.1:1" }] };
  const run = workflows(service, "shop").order;
  await run("1").start();
  await service.registry.register(dead, { ttl: MINUTE });
  await cluster.clock.advance(1);
  const stranger = { machine: { files: new VirtualFiles(cluster.clock) } };
  assert.match((await cluster.muon("workflows pause shop order", stranger)).err, /Only the user/);
  assert.match(
    (await cluster.muon("bot --allow_changes", { stdin: "workflows pause shop order" })).err,
    /cannot be paused/,
  );
  for (const rest of ["shop", "shop order 1", "shop order --prefix a"]) {
    assert.match((await cluster.muon(`workflows pause ${rest}`)).err, /pause is for a whole workflow/);
  }
  assert.match((await cluster.muon("workflows pause shop order")).out, /^shop order is paused since 20/);
  await service.registry.deregister(dead);
  await run("2").start();
  await cluster.clock.advance(5 * MINUTE);
  assert.equal((await cluster.muon("workflows resume shop order --prefix=")).code, 2);
  assert.match((await cluster.muon("workflows")).out, /shop +order +1 +0 +paused/);
  assert.match(
    (await cluster.muon("workflows shop order --state queued")).out,
    /\n1 +queued .*\{"done":1\}\n2 +queued/,
  );
  assert.match(
    (await cluster.muon("workflows shop order 1")).out,
    /^1 {2}queued\nprogress {2}\{"done":1\}\n/,
  );
  assert.match(
    (await cluster.muon("workflows cancel shop order --state queued", { stdin: "n\n" })).err,
    /cancel 2 runs and undo their steps \(1 has begun\)/,
  );
  const { out } = await cluster.muon("doctor");
  assert.match(out, /shop order is paused since .*\n.*muon workflows resume shop order/);
  assert.doesNotMatch(out, /has been due/);
  assert.equal((await json(cluster, "workflows resume shop order")).isPaused, false);
  await cluster.clock.advance(1_000);
  assert.deepEqual((await json(cluster, "workflows shop order")).runs.map(({ state }) => state), [
    "done",
    "waiting",
  ]);
  assert.doesNotMatch((await cluster.muon("doctor")).out, /paused/);
});

test("the runs of a paused workflow say so, and each is listed only under the state that it shows", async () => {
  await using cluster = new VirtualCluster();
  let isFixed = false;
  const Shop = shopWith(async (_, flow) => {
    if (flow.id === "blocked" && !isFixed) throw new Error("a bug");
    await flow.step("charge", () => sleep(cluster.clock, 5_000));
    await flow.step("ship", () => {});
  });
  const service = await cluster.start((one) => one.handle(Shop), { log: SILENT });
  const run = workflows(service, "shop").order;
  const muon = async (line) => (await cluster.muon(`workflows ${line}`)).out;
  const idsIn = async (state) =>
    (await json(cluster, `workflows shop order --state ${state}`)).runs.map(({ id }) => id);
  for (const id of ["begun", "blocked"]) await run(id).start();
  await cluster.clock.advance(1);
  await muon("pause shop order");
  assert.deepEqual([await idsIn("running"), await idsIn("queued")], [["begun"], []]);
  await run("new").start();
  await cluster.clock.advance(10_000);

  assert.deepEqual(await idsIn("queued"), ["begun", "new"]);
  for (const state of ["running", "waiting"]) {
    assert.deepEqual(await idsIn(state), []);
    await muon(`cancel shop order --state ${state} --yes`);
  }
  assert.match(
    await muon("shop order begun"),
    /^begun {2}queued\npaused +the workflow is paused since 20[^]*\nstep charge .*█.* ok\nstep ship +\S+ +– +waits to begin\n/,
  );
  const refusal = await cluster.muon("workflows resume shop order blocked");
  assert.deepEqual([refusal.code, refusal.out], [1, ""]);
  assert.match(refusal.err, /stays blocked. Deploy code that can continue it, or cancel the run[^]*a bug/);
  isFixed = true;
  assert.match(await muon("resume shop order blocked"), /The workflow is paused, so no step begins/);
  assert.match(await muon("shop order blocked"), /next try +after the pause/);
  await muon("resume shop order");
  await cluster.clock.advance(10_000);
  assert.deepEqual(await idsIn("done"), ["begun", "blocked", "new"]);
  assert.doesNotMatch(await muon("shop order blocked"), /pause/);
});

test("a step that has blocked its run says so, and its time stands still", async () => {
  await using cluster = new VirtualCluster();
  const Shop = shopWith(async (_, flow) => {
    await flow.step("charge", () => Promise.reject(new Error("a bug")), { retry: { attempts: 1 } });
  });
  await workflows(await cluster.start((one) => one.handle(Shop), { log: SILENT }), "shop").order("a").start();
  await cluster.clock.advance(60_000);
  const { out } = await cluster.muon("workflows shop order a");
  assert.match(out, /step charge +\S+ +\d+ms .* blocked; error in attempt 1: a bug/);
});

test("a workflow is paused and resumed while its nodes are down, but only in a store that has its runs", async () => {
  await using cluster = new VirtualCluster();
  const first = await startShop(cluster);
  await first.run("1").start();
  await cluster.clock.advance(1);
  await first.service.stop();
  for (const wrong of ["shop orders", "shops order"]) {
    assert.match(
      (await cluster.muon(`workflows pause ${wrong}`)).err,
      /has no node, and the store .* has no run of/,
    );
  }
  assert.match(
    (await cluster.muon("workflows pause shop order")).out,
    /^shop order is paused since .*\nNo node responds, so this is written to the store /,
  );
  const second = await startShop(cluster);
  await cluster.clock.advance(5 * MINUTE);
  assert.match((await cluster.muon("workflows shop order --state queued")).out, /\n1 +queued/);
  await second.service.stop();
  assert.equal((await json(cluster, "workflows resume shop order")).isPaused, false);
  const third = await startShop(cluster);
  await cluster.clock.advance(1_000);
  assert.equal((await third.run("1").status()).state, "done");
});

test("an operator gets runs past once, with the command, a filter or the client, and must force a deletion", async () => {
  await using cluster = new VirtualCluster();
  const booked = [];
  @Service("shipping")
  class Shipping {
    @Method({ interceptors: [once({ by: () => "shop" })] })
    book(id) {
      if (booked.push(id) <= 3) throw new Error("The database has closed the connection");
    }
  }
  const Shop = shopWith(
    async (_, flow) => {
      await flow.step(
        "book",
        (ctx, { key }) => ctx.client("shipping").book(flow.id, { idempotencyKey: key }),
        { undo() {} },
      );
      throw new MuonError("failed_precondition", "Sold out");
    },
    {},
  );
  const service = await cluster.start((one) => one.handle(Shop).handle(Shipping), { log: SILENT });
  const [record] = await service.registry.getService("shop");
  const nodes = [{ ...record.nodes[0], id: "dead", address: "127.0.0.1:1" }];
  for (const version of ["0.1.0", "9.0.0"]) {
    await service.registry.register({ ...record, version, nodes: [{ ...nodes[0], id: version }] }, {
      ttl: 2 * MINUTE,
    });
  }
  const { order } = workflows(service, "shop");
  for (const id of "123") await order(id).start();
  await cluster.clock.advance(MINUTE);
  assert.match((await cluster.muon("workflows shop order 1")).out, /resume the run with --no_effect/);
  assert.match((await cluster.muon("workflows cancel shop order 1 --no_effect")).err, /Only resume has/);
  const stranger = { machine: { files: new VirtualFiles(cluster.clock) } };
  assert.match(
    (await cluster.muon("workflows resume shop order 1 --no_effect", stranger)).err,
    /Only the user/,
  );
  assert.equal((await cluster.muon("workflows resume shop order 1 --no_effect")).out, "Resumed the run 1\n");
  await order("2").resume({ noEffect: true });
  await cluster.clock.advance(1_000);
  assert.match(
    (await cluster.muon("workflows resume shop order --step book --no_effect")).err,
    /1 run and repeat/,
  );
  assert.match(
    (await cluster.muon("workflows resume shop order --step book --no_effect --yes")).out,
    /1 of 1 run/,
  );
  await cluster.clock.advance(2 * MINUTE);
  assert.deepEqual(booked.slice(3), ["1", "2", "3"]);
  assert.match(
    (await cluster.muon("workflows")).out,
    /→ muon workflows shop order --group \w+ +# they have undone/,
  );
  assert.match((await cluster.muon("workflows delete shop order 1")).err, /the undo of "book".* --force/s);
  assert.equal((await cluster.muon("workflows delete shop order 1 --force")).out, "Deleted the run 1\n");
  assert.match(
    (await cluster.muon("workflows delete shop order --state failed --yes --force")).out,
    /Deleted 2 of 2/,
  );
});

test("a list goes on over several requests, and quotes the id with which it continues", async () => {
  await using cluster = new VirtualCluster();
  const { run } = await startShop(cluster, { limit: { by: () => "all", runs: 1 } });
  for (let n = 100; n < 602; n++) await run(`it's ${n}`).start();
  const { out } = await cluster.muon("workflows shop order --first 501");
  assert.equal(out.match(/^it's/gm).length, 501);
  assert.ok(out.endsWith("--after='it'\\''s 600'\n"));
});

test("the steps of a run are spans of its trace, also on another node after a park", async () => {
  await using cluster = new VirtualCluster();
  const first = await startShop(cluster);
  const id = "ab".repeat(16);
  await first.run("1").start(undefined, { metadata: { traceparent: `00-${id}-${"cd".repeat(8)}-01` } });
  await cluster.clock.advance(1);
  assert.equal((await json(cluster, "workflows shop order 1")).trace, id);
  assert.match((await cluster.muon(`trace ${id}`)).out, /OrderStart[^]*order\/charge/);
  await cluster.stop(first.service);
  await startShop(cluster);
  await cluster.clock.advance(MINUTE);
  assert.match((await cluster.muon(`trace ${id}`)).out, /order\/ship/);
});

test("muon doctor and muon workflows name the due runs of a renamed workflow or service", async () => {
  await using cluster = new VirtualCluster();
  const old = await startShop(cluster);
  for (const id of ["1", "2"]) await old.run(id).start();
  await cluster.clock.advance(1);
  await cluster.stop(old.service);
  const start = (service, name) => {
    @Service(service)
    class Renamed {
      @Workflow({ name })
      fulfil(_, flow) {
        return order(_, flow);
      }
    }
    return cluster.start((one) => one.handle(Renamed), { log: SILENT });
  };
  const told = async () => [(await cluster.muon("doctor")).out, (await cluster.muon("workflows")).out];
  const store = await start("store", "order");
  for (const text of await told()) assert.doesNotMatch(text, /no node has/);
  await cluster.clock.advance(2 * MINUTE);
  const expected = /! no node has the code for 2 due runs of shop order; .*\n.*name: "order"/;
  for (const text of await told()) assert.match(text, expected);
  assert.equal((await json(cluster, "workflows store")).length, 1);
  const renamed = await start("shop");
  for (const text of await told()) assert.equal(text.match(/no node has/g).length, 1);
  const { overdue: _, ...orphan } = (await json(cluster, "workflows shop")).at(-1);
  assert.deepEqual(orphan, {
    service: "shop",
    workflow: "order",
    due: 2,
    haveEnded: false,
    isOrphaned: true,
  });
  for (const service of [store, renamed]) await cluster.stop(service);
  await start("shop", "order");
  for (const text of await told()) assert.doesNotMatch(text, /no node has/);
});

test("muon doctor reports the runs of a higher version once no node has that version", async () => {
  await using cluster = new VirtualCluster();
  const newer = await startShop(cluster, { version: 2 }, "2.0.0");
  await newer.run("1").start();
  await cluster.clock.advance(1);
  await startShop(cluster);
  assert.doesNotMatch((await cluster.muon("doctor")).out, /shop order/);
  await cluster.stop(newer.service);
  await cluster.clock.advance(3 * MINUTE);
  assert.match(
    (await cluster.muon("doctor")).out,
    /1 run that waits for a version above 1[^]*been due for 2m/,
  );
});

for (const [flags, isTrusted] of [["", true], [" --sidecar_token 0123456789abcdefgh --expose shop", false]]) {
  test(`a sidecar's ${isTrusted ? "own program steers" : "guest cannot steer"} runs`, async () => {
    await using cluster = new VirtualCluster();
    const { run } = await startShop(cluster);
    await run("1").start();
    await cluster.clock.advance(1);
    const stop = new AbortController();
    const ready = Promise.withResolvers();
    const ended = cluster.muon(`sidecar${flags}`, { signal: stop.signal, printed: ready.resolve });
    const [url] = /http:\S+/.exec(await ready.promise);
    const command = async (line) => {
      const headers = { "content-type": "application/json", authorization: "Bearer 0123456789abcdefgh" };
      const body = JSON.stringify({ args: line.split(" ") });
      return await (await cluster.network.fetch(
        new Request(url + COMMAND_PATH, { method: "POST", headers, body }),
      )).text();
    };
    try {
      assert.match(await command("workflows shop order 1"), /step charge/);
      assert.match(
        await command("workflows retry shop order 1"),
        isTrusted ? /retried here/ : /not allowed here/,
      );
      assert.match(
        await command("workflows resume shop order 1 --no_effect"),
        isTrusted ? /new key here/ : /not allowed here/,
      );
      assert.match(await command("call shop orderStatus id=1"), isTrusted ? /started/ : /not exposed/);
      assert.match(
        await command("workflows --timeout 9s cancel shop order 1"),
        isTrusted ? /Canceled/ : /not allowed here/,
      );
    } finally {
      stop.abort();
      await cluster.stop({ [Symbol.asyncDispose]: () => ended });
    }
  });
}

test("in a chat, a service with the name workflows keeps that word", async () => {
  @Service("ci.workflows")
  class Builds {
    @Method()
    count() {
      return 42;
    }
  }
  await using cluster = new VirtualCluster();
  await cluster.start((one) => one.handle(Builds), { log: SILENT });
  assert.match(
    (await cluster.muon("bot", { stdin: "workflows count\nmuon workflows" })).out,
    /42\n.*No workflow/,
  );
});

test("the workflows of a service are found although its registry lists no methods", async () => {
  await using cluster = new VirtualCluster();
  const { service: { registry } } = await startShop(cluster);
  const [record] = await registry.getService("shop");
  await registry.deregister(record);
  await registry.register({ ...record, endpoints: [], metadata: { [UNLISTED]: "true" } }, { ttl: MINUTE });
  assert.match((await cluster.muon("workflows")).out, /shop +order +1 +0/);
});

test("muon check fails for a lower version, unless the workflow is accepted", async () => {
  await using cluster = new VirtualCluster();
  await startShop(cluster, { version: 2 });
  await startShop(cluster, {}, "1.1.0");
  const { out, err } = await cluster.muon("check shop");
  assert.match(out + err, /✗[^]*workflow order: has version 1 now[^]*keep the workflow/);
  assert.equal((await cluster.muon("check shop --accept order")).code, 0);
});

test("muon check fails if a workflow loses perAccount, and not if it gains the option", async () => {
  for (
    const [old, now, expected] of [
      [{ perAccount: true }, {}, /✗[^]*workflow order: has lost perAccount: true[^]*keep .* perAccount/],
      [{ perAccount: true }, { perAccount: false }, /✗[^]*workflow order: has lost perAccount: true/],
      [{ perAccount: false }, {}, /✗[^]*workflow order has lost perAccount: false/],
      [{ perAccount: false }, { perAccount: false }, /✓/],
      [{ perAccount: true }, { perAccount: true }, /✓/],
      [{}, { perAccount: true }, /✓/],
    ]
  ) {
    await using cluster = new VirtualCluster();
    await startShop(cluster, old);
    await startShop(cluster, now, "1.1.0");
    const { out, err } = await cluster.muon("check shop");
    assert.match(out + err, expected);
  }
});

test("stored inputs and signals are compared as the outputs of their schemas", () => {
  const described = (options) => describeService(definitionOf(shopWith(order, options)));
  const changes = (old, now) => {
    const { breaking, warnings } = dataChanges(described(old), described(now));
    return [...breaking.map(({ reason }) => reason), ...warnings].join("; ");
  };
  const input = z.object({ id: z.string() });
  const withDefault = input.extend({ currency: z.string().default("EUR") });
  assert.equal(changes({ input }, { input: withDefault }), "input.currency is a new required field");
  assert.equal(changes({ input: withDefault }, { input: input.extend({ currency: z.string() }) }), "");
  assert.equal(changes({ input: withDefault }, { input, version: 2, signals: { go: input } }), "");
  assert.equal(
    changes({ signals: { go: z.string() } }, { signals: { go: z.coerce.number() } }),
    "signals.go is number now, not string",
  );
  assert.equal(
    changes({ output: input }, { output: withDefault }),
    "output.currency is a new required field",
  );
  assert.equal(changes({ output: withDefault }, { output: input }), "");
  assert.equal(changes({ output: z.void() }, { output: z.void() }), "");
  assert.match(changes({}, { output: input }), /output is not compared/);
  assert.match(changes({ signals: { go: input } }, {}), /the signal go is gone/);
  assert.match(changes({ input }, { input: input.transform(({ id }) => id) }), /input is not compared/);
  assert.match(dataChanges(described({}), { subscriptions: [] }).breaking[0].reason, /gone or renamed/);
});

test("get, call, types and openapi treat the operations of a workflow as methods", async () => {
  await using cluster = new VirtualCluster();
  const signals = { a: z.int(), b: z.string() };
  await startShop(cluster, { input: z.object({ cents: z.int() }), signals, perAccount: false });
  for (const command of ["get", "types"]) {
    assert.match(
      (await cluster.muon(`${command} shop`)).out,
      /orderStart\(.*cents[^]*orderSend\([^]*"a"[^]*orderStatus/,
    );
  }
  assert.doesNotMatch((await cluster.muon("types shop")).out, /\| undefined>/);
  assert.deepEqual(Object.keys((await json(cluster, "openapi shop")).paths), ["/shop/orderStart"]);
  assert.equal((await cluster.muon('call shop orderStart id=1 input={"cents":5}')).err, "");
  assert.equal((await cluster.muon("call shop orderSend id=1 signal=a data:=5")).err, "");
  assert.deepEqual((await json(cluster, "call shop orderStatus id=1")).unread, ["a"]);
});

test("retry is suggested for a parent unless it is refused because of a child in another service", async () => {
  await using cluster = new VirtualCluster();
  const fail = (what) => assert.fail(new MuonError("not_found", what));
  const Shop = shopWith(async (_, flow) => {
    const fly = (city) => flow.call("flight", workflows(flow, "flights").fly, city, { account: "ada" });
    if (flow.id === "cancels") {
      await Promise.all([
        fly("Rome"),
        flow.sleep("pause", 100).then(() => fail("late")),
      ]);
    }
    await fly("Atlantis").catch(() => flow.id === "replaces" && fail("no flight"));
    await flow.step("train", () => fail("no train"));
  });
  await cluster.start((one) => one.handle(Flights), { log: SILENT });
  const service = await cluster.start((one) => one.handle(Shop), { log: SILENT });
  for (const id of ["cancels", "replaces", "handles"]) await workflows(service, "shop").order(id).start();
  await cluster.clock.advance(1_000);
  const { out } = await cluster.muon("workflows shop");
  assert.deepEqual(Array.from(out.matchAll(/\] (.*)\n.*muon workflows retry/g), ([, error]) => error), [
    "no train",
  ]);
  const retry = async (id) => (await cluster.muon(`workflows retry shop order ${id}`)).code;
  assert.deepEqual([await retry("cancels"), await retry("replaces"), await retry("handles")], [1, 1, 0]);
});
