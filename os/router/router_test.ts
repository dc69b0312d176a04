/** Load weights, routing without the store, and rate limits. The conformance suite runs in `os/parts_test.ts`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { byVersion, type Interceptor, type Mesh, type MuonError } from "../../mod.ts";
import { eventually, testServiceOf } from "../../tests/support/conformance/part.ts";
import { VirtualCluster } from "../../tests/support/worlds/virtual_cluster.ts";
import { limit, routed, router } from "../mod.ts";
import { serveOs } from "../services.ts";
import { LoadMeter, type LoadSample } from "./load.ts";

const callMany = (mesh: Mesh, calls: number) =>
  Promise.all(Array.from({ length: calls }, () => mesh.call<string>("shop", "Test.Run")));

test("a slow node gets fewer calls; without the store, routes stay and weights end after 30 s", async () => {
  await using cluster = new VirtualCluster();
  for (
    const [id, cost, version] of [["fast", 10, "1.0.0"], ["slow", 40, "1.0.0"], [
      "dark",
      10,
      "2.0.0",
    ]] as const
  ) {
    let cpu = 0;
    const options = cluster.options();
    Object.assign(options.system.platform, { cpuTime: () => cpu });
    await cluster.start(testServiceOf("shop", () => (cpu += cost, id), version), { ...options, id });
  }
  const os = await cluster.start((service) => serveOs(service, ["kv", "router"]));
  await os.use(router).create({ service: "shop", id: "dark", version: "^2", share: 0 });
  const mesh = await cluster.connect({ callInterceptors: [routed], settings: { kv: "muon:" } });
  const slowGets = async (share: number) => {
    const { slow = [], dark } = Object.groupBy(await callMany(mesh, 400), (id) => id);
    assert.equal(dark, undefined);
    assert.ok(Math.abs(slow.length / 400 - share) < 0.1, `${slow.length} of 400`);
  };
  await slowGets(0.5);
  await cluster.advance(5_000);
  assert.deepEqual(await os.use(router).stats("shop"), {
    weights: { "shop-dark": 1, "shop-fast": 1, "shop-slow": 0.25 },
  });
  await slowGets(0.2);
  await os.stop();
  await cluster.advance(29_000);
  await slowGets(0.2);
  await cluster.advance(1_000);
  await slowGets(0.5);
});

test("calls work if the store is down at the start, and are routed when it is back", async () => {
  await using cluster = new VirtualCluster();
  for (const version of ["1", "2"]) {
    await cluster.start(testServiceOf("shop", () => version, `${version}.0.0`));
  }
  await (await cluster.connect()).use(router).create({ service: "shop", id: "all", version: "^2" });
  const caller = await cluster.start(() => {}, {
    name: "caller",
    callInterceptors: [routed],
    settings: { kv: "muon:" },
  });
  assert.equal(new Set(await callMany(caller, 30)).size, 2);
  assert.match((await cluster.muon("get caller")).out, /routes +state +not ready/);
  await cluster.start((service) => serveOs(service, ["kv"]));
  await eventually(cluster, async () => !(await callMany(caller, 30)).includes("1"));
  assert.match((await cluster.muon("get caller")).out, /routes +shop all +100 % to \^2/);
});

test("a call that an interceptor repeats is routed again, and keeps the filters of other interceptors", async () => {
  await using cluster = new VirtualCluster();
  for (const version of "123") await cluster.start(testServiceOf("shop", () => version, `${version}.0.0`));
  const twice: Interceptor = (next) => async (call) => {
    call.filters = [byVersion("<3")];
    const first = await next(call);
    call.metadata = call.metadata.with({ again: "yes" });
    return `${first}${await next(call)}`;
  };
  const mesh = await cluster.connect({ callInterceptors: [twice, routed] });
  await mesh.use(router).create({ service: "shop", id: "again", version: ">=2", when: { again: "yes" } });
  assert.deepEqual(new Set(await callMany(mesh, 30)), new Set(["12"]));
});

/** Returns the weights after rounds of 5 s, with the total requests, CPU seconds and errors of each node. */
function weightsAfter(...rounds: readonly Record<string, readonly number[] | undefined>[]) {
  const meter = new LoadMeter();
  return [{ a: [], b: [] }, ...rounds].map((nodes, round) =>
    meter.add(
      Object.entries(nodes).map(([node, counters]): LoadSample => {
        const [requests = 0, cpu = 0, errors = 0] = counters ?? [];
        return {
          service: "shop",
          node,
          at: 5_000 * round,
          stats: counters && { requests, cpu, errors, inflight: 0, uptime: 0 },
        };
      }),
    )
  ).at(-1)?.weights;
}

test("load weights ignore noise, idle services and restarts, and do not favor a node that fails fast", () => {
  const slowB = { a: [1000, 1], b: [1000, 4] };
  assert.deepEqual(weightsAfter({ a: [1000, 2], b: [1000, 2.2] }), { a: 1, b: 1 });
  assert.deepEqual(weightsAfter({ a: [1000, 0.01], b: [1000, 5] }), { a: 1, b: 0.125 });
  assert.deepEqual(weightsAfter({ a: [1000, 1.25], b: [1000, 0.01, 1000] }), { a: 1, b: 0.25 });
  assert.equal(weightsAfter({ a: [100, 0.01], b: [100, 0.1] }), undefined);
  assert.equal(weightsAfter(slowB, { a: [2000, 2], b: [20, 0.5] }), undefined);
  assert.deepEqual(
    weightsAfter(slowB, { a: [2000, 2], b: [2000, 5] }),
    { a: 1, b: 0.707 },
    "half old, half new",
  );
  assert.deepEqual(weightsAfter(slowB, { a: [2000, 2], b: undefined }), { a: 1, b: 0.25 });
});

test("the weight of a node halves with each sample that it misses, and recovers as slowly", () => {
  const [silent, back] = [{ a: [], b: undefined }, { a: [], b: [] }];
  assert.equal(
    weightsAfter(silent, { a: [100, 0.1], b: [100, 0.4] })?.b,
    0.25,
    "it is busy even with little CPU",
  );
  const rounds = [silent, silent, silent, silent, back, back, back, back];
  assert.deepEqual(rounds.map((_, at) => weightsAfter(...rounds.slice(0, at + 1))?.b), [
    0.5,
    0.25,
    0.125,
    0.125,
    0.25,
    0.5,
    1,
    undefined,
  ]);
});

test("limit admits a burst and then the rate, for each key, and says how long to wait", async () => {
  await using cluster = new VirtualCluster();
  const limited = limit({ rate: 2, burst: 3, by: (ctx) => Promise.resolve(ctx.metadata.get("user")) });
  const shop = await cluster.start(testServiceOf("shop", () => "ok"), { interceptors: [limited] });
  const call = (user: string) =>
    shop.call("shop", "Test.Run", undefined, { metadata: { user } }).catch((
      { status, details }: MuonError,
    ) => [status, details?.[0]?.value]);
  const refused = ["resource_exhausted", { retryDelay: "0.500s" }];
  assert.deepEqual(await Promise.all([..."aaaab"].map(call)), ["ok", "ok", "ok", refused, "ok"]);
  await cluster.advance(500);
  assert.deepEqual(await Promise.all([..."aa"].map(call)), ["ok", refused]);
  assert.deepEqual(await call("x".repeat(300)), ["invalid_argument", undefined]);
});

test("limit admits exactly its burst at any rate, and never refuses events", async () => {
  for (const [rate, admitted] of [[1 / 60, 1], [3, 3], [7, 7], [30, 30]] as const) {
    await using cluster = new VirtualCluster();
    const got = Promise.withResolvers<unknown>();
    const shop = await cluster.start(
      (service) =>
        testServiceOf("shop", () => {})(service).subscribe("paid", got.resolve, { everyNode: true }),
      { interceptors: [limit({ rate })] },
    );
    await callMany(shop, admitted);
    await assert.rejects(callMany(shop, 1), { status: "resource_exhausted" });
    await shop.publish("paid", 1);
    assert.equal(await got.promise, 1);
  }
});

test("limit refuses wrong options", () => {
  for (const wrong of [{ rate: 0 }, { rate: "5" }, { burst: 0.5 }, { by: "user" }, { per: 1 }]) {
    assert.throws(() => limit({ rate: 1, ...wrong } as never), new RegExp(Object.keys(wrong)[0]!));
  }
});
