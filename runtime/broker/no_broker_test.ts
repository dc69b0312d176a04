import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { z } from "zod";
import { connect, createService, SILENT, system, topic } from "../../mod.ts";
import { ChangeRecorder, changeTopic } from "../../os/shared/changes.ts";
import { stores } from "../../os/kv/stores.ts";
import { event, kv, outbox } from "../../os/mod.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { outboxes } from "../events/outboxes.ts";
import { createMemoryRegistry } from "../registry/memory/memory.ts";

const folder = mkdtempSync(join(tmpdir(), "muon-no-broker-"));
after(() => rmSync(folder, { recursive: true, force: true }));
const placed = topic("order.placed", z.string());
const orders = kv("orders", z.string());
const NAMES_THE_CHOICES = /needs a broker.*MUON_BROKER.*postgres:.* http, which stores nothing/;

/** Returns the options of a process whose registry has this name. */
async function processWith(registryName, overrides = {}) {
  const real = await system();
  const registry = Object.defineProperty(createMemoryRegistry({ system: real }), "name", {
    value: registryName,
  });
  const platform = { ...real.platform, stateDirectory: folder, ...overrides };
  const settings = { kv: `sqlite:${join(folder, "shared.db")}` };
  return { system: { ...real, platform }, registry, transport: "memory", logLevel: "error", settings };
}

test("there is a default broker only where all processes share it", async () => {
  const pod = { env: (name) => name === "KUBERNETES_SERVICE_HOST" ? "127.0.0.1" : undefined };
  const rows = [
    ["memory", "memory", {}],
    ["sqlite", "file", {}],
    ["none", "file", pod],
    ["none", "file", { openDatabase: undefined }],
    ["none", "etcd", {}],
  ];
  for (const [expected, registry, platform] of rows) {
    await using mesh = await connect(await processWith(registry, platform));
    assert.equal(mesh.broker.name, expected, registry);
  }
});

test("without a broker, each use of events fails and names the choices, and nothing is written", async () => {
  const options = await processWith("etcd");
  await using mesh = await connect(options);
  await using mailer = createService({ ...options, name: "mailer" }).subscribe(placed, () => {}, {
    everyNode: true,
  });
  const uses = [
    () => mesh.publish(placed, "7"),
    () => mesh.publish(placed, "7", { delay: 1_000 }),
    () => Array.fromAsync(mesh.read(placed)),
    () => mesh.broker.publish("order.placed", { id: "7", header: {}, body: new Uint8Array() }),
    () => mesh.broker.subscribe("order.placed", () => {}),
    () => mesh.use(orders).set("7", "tea", { publish: event(placed, "7") }),
    () => mesh.use(outbox({ name: "database", open: () => assert.fail("it is not needed") })),
    () => mailer.start(),
  ];
  for (const use of uses) await assert.rejects(async () => await use(), NAMES_THE_CHOICES, String(use));
  assert.equal(await mesh.use(orders).get("7"), undefined);
});

test("a service without events needs no broker, and its record names none", async () => {
  const options = await processWith("etcd");
  await using service = createService({ ...options, name: "shop", uses: [orders] });
  await service.start();
  await service.use(orders).set("8", "tea");
  const [{ nodes: [{ metadata }] }] = await options.registry.getService("shop");
  assert.equal("broker" in metadata, false);
  assert.equal((await service.publish("muon.monitor.changed", {})).accepted, 0);
});

test("muon's own events of a process without a broker wait a week for a service that has one", async () => {
  const changed = changeTopic("muon.auth.changed");
  const options = await processWith("etcd");
  await using login = await connect(options);
  const store = login.use(stores).of("muon.auth");
  const recorder = new ChangeRecorder({ log: SILENT, system: options.system }, { store, topic: changed });
  await recorder.commit({ key: "muon.auth/ada", value: null }, { action: "session.ended", id: "ada" });
  assert.deepEqual((await login.use(outboxes).states()).flatMap(({ lanes }) => lanes), []);
  const entries = await store.use((kv) => Array.fromAsync(kv.dump()));
  const { ttl } = entries.find(({ key }) => key.startsWith("muon.outbox/"));
  assert.equal(Math.ceil(ttl / 86_400_000), 7);

  const heard = [];
  await using audit = createService({ ...options, name: "audit", broker: "sqlite", uses: [orders] })
    .subscribe(changed, ({ id }) => void heard.push(id), { queue: "audit", from: "first" });
  await audit.start();
  await until(() => heard.length > 0);
  assert.deepEqual(heard, ["ada"]);
});
