import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "../../mod.ts";
import { createMemoryBroker } from "../../runtime/broker/memory/memory.ts";
import { collectStream, eventually, testServiceOf } from "../../tests/support/conformance/part.ts";
import { greeter } from "../../testing/conformance/registry.ts";
import { realCluster } from "../../tests/support/os_parts.ts";
import { VirtualCluster } from "../../tests/support/worlds/virtual_cluster.ts";
import { auth, authChanged, configChanged, configStore, eventHistory, serviceChanged } from "../mod.ts";
import { serveOs } from "../services.ts";

test("starts, stops and expired nodes are published in order, also after the broker was away", async () => {
  await using cluster = new VirtualCluster();
  const seen = [];
  const note = ({ action, service, version }) => void seen.push(`${action} ${service} ${version}`);
  const broker = createMemoryBroker({ system: cluster.options().system });
  const publish = broker.publish.bind(broker);
  const earlier = await cluster.start(
    (service) => service.subscribe(serviceChanged, note, { everyNode: true }),
    {
      name: "audit",
      broker,
    },
  );
  await cluster.start((service) => serveOs(service, ["event"]), { broker, logLevel: "error" });
  await cluster.advance(100);
  broker.publish = () => Promise.reject(new MuonError("unavailable", "connection refused"));
  await cluster.stop(await cluster.start(testServiceOf("shop", () => {})));
  await earlier.registry.register(greeter("2", "a"), { ttl: 5_000 });
  await cluster.advance(10_000);
  broker.publish = publish;
  await eventually(cluster, () => seen.includes("service.stopped greeter 2"));
  assert.deepEqual(seen.filter((line) => !line.includes("muon.event")), [
    "service.started shop 1.0.0",
    "service.stopped shop 1.0.0",
    "service.started greeter 2",
    "service.stopped greeter 2",
  ]);
});

test("one stream has a start, a changed setting, a revoked token and a stop, and no secret", async () => {
  await using cluster = await realCluster((folder) => ({
    broker: "sqlite",
    brokerAddress: `${folder}/events.db`,
  }));
  await cluster.start((service) => serveOs(service, ["event"]));
  const mesh = await cluster.connect({ settings: { kv: "memory:", os_services: "event" } });
  const topics = [serviceChanged.name, configChanged.name, authChanged.name];
  await using all = collectStream((signal) =>
    mesh.use(eventHistory).stream({ topics, since: 0 }, { signal })
  );
  const has = (holds) => eventually(cluster, () => all.items.some(({ event }) => holds(event)));
  const shop = await cluster.start(testServiceOf("shop", () => {}), { metadata: { password: "hunter2" } });
  await has(({ action, service }) => action === "service.started" && service === "shop");
  await mesh.use(configStore).update("shop", { apiKey: "hunter2" }, { author: "ada" });
  await has(({ name, paths }) => name === "shop" && paths.join() === "apiKey");
  const token = await mesh.use(auth).issue({ id: "ann" });
  await mesh.use(auth).revoke(token);
  await has(({ action, id }) => action === "token.revoked" && id === "ann");
  await shop.stop();
  await has(({ action, service }) => action === "service.stopped" && service === "shop");
  for (const secret of ["hunter2", token.split(".")[2]]) {
    assert.ok(!JSON.stringify(all.items).includes(secret));
  }
});

test("muon os reports the stop of all its own services", async () => {
  await using cluster = await realCluster((folder) => ({
    broker: "sqlite",
    brokerAddress: `${folder}/events.db`,
  }));
  const mesh = await cluster.connect();
  let isSlow = false;
  async function* watch(options) {
    for await (const event of mesh.registry.watch(options)) if (!isSlow) yield event;
  }
  const registry = new Proxy(mesh.registry, {
    get: (real, name) => name === "watch" ? watch : real[name]?.bind?.(real) ?? real[name],
  });
  const os = await cluster.start((service) => serveOs(service, ["event", "trace"]), { registry });
  const history = mesh.use(eventHistory);
  const seen = async (wanted) =>
    (await Array.fromAsync(history.search({ topic: serviceChanged.name, since: 0 })))
      .flatMap(({ event }) => event.action === wanted ? [event.service] : []).sort();
  await cluster.start(testServiceOf("shop", () => {}));
  await eventually(cluster, async () => (await seen("service.started")).includes("shop"));
  isSlow = true;
  await os.stop();
  assert.deepEqual(await seen("service.stopped"), ["muon.event", "muon.trace"]);
});
