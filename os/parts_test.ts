/** The conformance suites of event, log, monitor, router and trace: embedded, through their services, and on real servers. */
// test: slow, on deno
// test: programs
// test: very heavy
import assert from "node:assert/strict";
import { after, test } from "node:test";
import type { MeshOptions, Resource } from "../mod.ts";
import { VirtualFiles } from "../testing.ts";
import { testEventHistory } from "../tests/support/conformance/event.ts";
import { testLogs } from "../tests/support/conformance/log.ts";
import { testMonitor } from "../tests/support/conformance/monitor.ts";
import { collectStream, eventually, inTrace, testServiceOf } from "../tests/support/conformance/part.ts";
import { testRouter } from "../tests/support/conformance/router.ts";
import { testTraces } from "../tests/support/conformance/trace.ts";
import { HALVES, harnessOf, realCluster } from "../tests/support/os_parts.ts";
import { VirtualCluster } from "../tests/support/worlds/virtual_cluster.ts";
import { without } from "../tools/programs.ts";
import { type Server, startServer } from "../tools/servers/server.ts";
import { auth, eventHistory, logs, monitor, type NodeChange, nodeChanged, router, traces } from "./mod.ts";
import { type OsPart, serveOs } from "./services.ts";

const sqlite = (folder: string): MeshOptions => ({
  broker: "sqlite",
  brokerAddress: `${folder}/events.db`,
  settings: { kv: `sqlite:${folder}/kv.db` },
});

for (const half of HALVES) {
  const history = async () =>
    await harnessOf(eventHistory, { name: "event", half, cluster: await realCluster(sqlite) });
  testEventHistory({ name: half, create: history });
  testLogs({ name: half, create: () => harnessOf(logs, { name: "log", half }) });
  testMonitor({ name: half, create: () => harnessOf(monitor, { name: "monitor", half }) });
  testRouter({ name: half, create: () => harnessOf(router, { name: "router", half }) });
  testTraces({ name: half, create: () => harnessOf(traces, { name: "trace", half }) });

  test(`event ${half}: an event that a handler creates has the handler's trace as its root`, async () => {
    await using harness = await history();
    const create = testServiceOf(
      "shop",
      (_, ctx) => ctx.use(eventHistory).create({ topic: "paid", event: 1, id: "e" }),
    );
    const shop = await harness.start(create, half === "service" ? { settings: { os_services: "all" } } : {});
    await shop.call("shop", "Test.Run", undefined, inTrace("c"));
    assert.equal((await harness.part.read({ topic: "paid", id: "e" }))!.root, "c".repeat(32));
  });
}

const servers: { nats?: Server; redis?: Server } = {};
after(() => Promise.all(Object.values(servers).map((server) => server[Symbol.asyncDispose]())));

/** Returns a suite on this machine. */
function real<T>(
  resource: Resource<T>,
  name: OsPart,
  { transport = "ws", broker }: { readonly transport?: string; readonly broker: string },
) {
  const kind = ({ nats: "nats", jetstream: "nats", redis: "redis" } as const)[broker];
  return {
    name: `over ${transport} and ${broker}`,
    skip: kind !== undefined && without(kind),
    async create() {
      const address = kind && (servers[kind] ??= await startServer(kind)).address;
      const cluster = await realCluster((folder) => ({
        transport,
        ...(transport === "nats" ? { transportAddress: address } : {}),
        ...(broker === "sqlite" ? sqlite(folder) : { broker, brokerAddress: address }),
      }));
      return await harnessOf(resource, { name, cluster });
    },
  };
}

for (const broker of ["redis", "jetstream"]) testEventHistory(real(eventHistory, "event", { broker }));
testRouter(real(router, "router", { transport: "memory", broker: "sqlite" }));
for (
  const [transport, broker] of Object.entries({
    ws: "redis",
    http: "sqlite",
    mucp: "http",
    nats: "nats",
    memory: "jetstream",
  })
) {
  testTraces(real(traces, "trace", { transport, broker }));
}

test("every endpoint of these services refuses another user", async () => {
  await using cluster = new VirtualCluster();
  const parts = ["discovery", "event", "log", "monitor", "router", "trace"] as const;
  await cluster.start((service) => serveOs(service, parts));
  const stranger = await cluster.connect({
    ...cluster.options({ files: new VirtualFiles(cluster.clock) }),
    settings: { os_services: "all" },
  });
  const refused = { status: "unauthenticated" };
  for (const part of parts) {
    const [record] = await stranger.registry.getService(`muon.${part}`);
    for (const { name } of record!.endpoints) {
      await assert.rejects(stranger.call(record!.name, name, {}), refused, name);
    }
  }
  await assert.rejects(stranger.use(traces).search(), refused);
  await assert.rejects(stranger.use(monitor).services(), refused);
  await assert.rejects(Array.fromAsync(stranger.use(logs).read()), refused);
});

test("an unknown part in os_services, and a broker that keeps no events, are errors that say so", async () => {
  await using cluster = new VirtualCluster();
  const wrong = await cluster.connect({ settings: { os_services: "traces" } });
  assert.throws(() => wrong.use(traces), /os_services must be .* it has "traces"/);
  await using harness = await harnessOf(eventHistory, { name: "event", half: "service" });
  await assert.rejects(harness.part.read({ topic: "a", id: "b" }), {
    status: "unimplemented",
    message: /sqlite/,
  });
});

test("following logs reconnects after a cut, and neither repeats nor loses a line", async () => {
  await using cluster = new VirtualCluster();
  const shop = await cluster.start(testServiceOf("shop", (message, ctx) => ctx.log.error(message)));
  const mesh = await cluster.connect();
  await using batches = collectStream((signal) =>
    mesh.use(logs).read({ level: "error", follow: true }, { signal })
  );
  const messages = () => batches.items.flatMap(({ lines }) => lines.map(({ message }) => message)).join("");
  for (const message of "ab") await shop.call("shop", "Test.Run", message);
  await eventually(cluster, () => messages() === "ab");
  cluster.network.cut(shop.address!);
  await (await cluster.connect()).call("shop", "Test.Run", "c");
  await eventually(cluster, () => messages().includes("c"));
  assert.equal(messages(), "abc");
});

test("muon.monitor publishes changes, and its watches fail when it stops", async () => {
  await using cluster = new VirtualCluster();
  const changes: NodeChange[] = [];
  await cluster.start(
    (service) => service.subscribe(nodeChanged, (change) => void changes.push(change), { everyNode: true }),
    {
      name: "pager",
    },
  );
  const shop = await cluster.start(testServiceOf("shop", () => {}));
  const os = await cluster.start((service) => serveOs(service, ["monitor"]));
  const states = () => changes.filter(({ service }) => service === "shop").map(({ state }) => state).join();
  await eventually(cluster, () => states() === "up");
  await shop.stop();
  await eventually(cluster, () => states() === "up,gone");
  const mesh = await cluster.connect({ settings: { os_services: "monitor" } });
  await assert.rejects(async () => {
    for await (const _ of mesh.use(monitor).watch()) await os.stop();
  }, { status: "unavailable" });
});

test("GET /sd lists each process once for Prometheus, if a rule allows it", async () => {
  await using cluster = await realCluster(() => ({}));
  const os = await cluster.start((service) => serveOs(service, ["monitor", "log"]), { id: "os" });
  const get = async () => await (await fetch(`http://${os.address}/sd`)).json();
  assert.equal((await get()).code, "unauthenticated");
  await os.use(auth).setRule({
    id: "sd",
    scope: "",
    service: "muon.monitor",
    endpoint: "Monitor.Targets",
    access: "granted",
    priority: 0,
  });
  await eventually(cluster, async () => Array.isArray(await get()));
  assert.deepEqual(await get(), [{
    targets: [os.address],
    labels: { __scheme__: "http", __meta_muon_process: "os", __meta_muon_services: "muon.log,muon.monitor" },
  }]);
});
