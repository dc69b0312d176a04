/** The registry in the simulator. All times are virtual. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, createService, Method, Service } from "../../../mod.ts";
import { simulate, type Simulation, type World } from "../../../testing.ts";
import { greeter } from "../../../testing/conformance/registry.ts";
import { KEY, OTHER_KEY } from "../../../tests/support/gossip.ts";
import { jsonLogger } from "../../base/log/log.ts";
import type { PeerPortOptions } from "../../base/system/peers.ts";
import type { Registry } from "../registry.ts";
import { Catalogue } from "./catalogue.ts";
import { createGossipRegistry, type GossipRegistryOptions } from "./gossip.ts";
import { decodeRecordMessage, encodeRecordMessage } from "./record_messages.ts";

const ttl = 3_600_000;
const node = (id: string, size = 0) =>
  greeter("1", id, { address: "10.9.9.9:1", metadata: { text: "x".repeat(size) } });
const ids = async (registry: Registry) =>
  (await registry.getService("greeter")).flatMap(({ nodes }) => nodes.map(({ id }) => id)).join();

function simulated(title: string, world: World, seeds = 1): void {
  test(title, async () => void await simulate(world, { seeds, verify: false }));
}

/** Starts a member on its own machine, with the machine `a` as its seed. `received` has its datagrams. */
async function start(
  sim: Simulation,
  name: string,
  options: Partial<GossipRegistryOptions> & { machine?: string } = {},
) {
  const received: Uint8Array[] = [];
  const process = sim.spawn(name, async (system) => {
    const peers = await system.platform.peers!();
    const bind = (port: PeerPortOptions) =>
      peers.bind({ ...port, datagram: (data, from) => (received.push(data), port.datagram(data, from)) });
    system.platform.peers = () => Promise.resolve({ ...peers, bind });
    const log = jsonLogger((line) => system.platform.writeError(line));
    return await createGossipRegistry({ system, log, seeds: ["a"], keys: [KEY], ...options });
  }, { machine: options.machine ?? name });
  return { process, received, registry: await process.result };
}

/** Opens a port without a key. */
function attacker(sim: Simulation) {
  const options = { ip: "0.0.0.0", port: 0, datagram() {}, accept: () => assert.fail() };
  return sim.spawn("attacker", async ({ platform }) => (await platform.peers!()).bind(options)).result;
}

simulated("variables are enough for a call and an event between two machines", async (sim) => {
  @Service("clock")
  class Clock {
    @Method()
    tick() {}
  }
  const env = { MUON_REGISTRY: "gossip://b,c", MUON_GOSSIP_KEY: KEY, MUON_BROKER: "http" };
  await sim.spawn("server", (system) => {
    const service = createService({ system, address: "0.0.0.0:80", insecure: true }).handle(Clock);
    service.subscribe("ticks", () => {}, { everyNode: true });
    return service.start();
  }, { machine: "a", env }).result;
  const mesh = await sim.spawn("client", (system) => connect({ system }), { machine: "b", env }).result;
  await sim.sleep(4_000); // The server has started before its seed.
  await mesh.client<Clock>("clock").tick();
  assert.equal((await mesh.publish("ticks", {})).accepted, 1);
  assert.match(await mesh.metrics(), /^muon_gossip_members 2$/m);
});

simulated("processes that start together on one host form one ring without settings", async (sim) => {
  const local = { machine: "a", seeds: [], keys: [] };
  const all = await Promise.all([..."bcdef"].map((name) => start(sim, name, local)));
  await sim.sleep(100);
  assert.deepEqual(all.map(({ registry }) => registry.members().length), [5, 5, 5, 5, 5]);
  const stranger = await start(sim, "stranger", { ...local, seeds: [all[0]!.registry.address] });
  assert.match(stranger.process.stderr, /every user of this host can join[^]*is encrypted: set --gossip_key/);

  all[0]!.process.crash();
  await all[1]!.registry[Symbol.asyncDispose]();
  await sim.sleep(12_000);
  const files = sim.spawn(
    "ls",
    ({ platform }) => platform.files!.list(`${platform.runtimeDirectory}/muon/gossip`),
    local,
  );
  assert.equal((await files.result).length, 4, "the key, and three members");
}, 3);

simulated("a member that starts before its seed warns once, is away, and joins later", async (sim) => {
  const b = await start(sim, "b");
  await assert.rejects(
    b.registry.listServices(),
    /Cannot join the gossip ring: .*no member listens there.*--gossip_address/,
  );
  await b.registry.register(node("b"), { ttl });
  await sim.sleep(10_000);
  assert.equal(b.process.stderr.match(/cannot join.*no member listens there/g)?.length, 1);
  assert.ok(b.registry.away! >= 10_000);
  const a = await start(sim, "a");
  await sim.sleep(4_000);
  assert.deepEqual([await ids(a.registry), b.registry.away], ["b", 0]);
});

simulated("a process that restarts on its port replaces its old member at once", async (sim) => {
  const [a, b] = [await start(sim, "a"), await start(sim, "b")];
  await b.registry.register(node("old"), { ttl });
  b.process.restart();
  await (await b.process.result).register(node("new"), { ttl });
  assert.equal(await ids(a.registry), "new");
});

simulated("members with an old and a new key work together while keys are rotated", async (sim) => {
  const a = await start(sim, "a", { keys: [KEY, OTHER_KEY] });
  await (await start(sim, "b", { keys: [OTHER_KEY, KEY] })).registry.register(node("b"), { ttl });
  const c = await start(sim, "c", { keys: [btoa("c".repeat(32))] });
  await c.registry.register(node("c"), { ttl });
  assert.equal(await ids(a.registry), "b");
  for (const { process } of [a, c]) assert.match(process.stderr, /all members need the same --gossip_key/);
});

simulated("a node on loopback is visible only on its own host", async (sim) => {
  const [a, near, far] = [
    await start(sim, "a"),
    await start(sim, "near", { machine: "a" }),
    await start(sim, "far"),
  ];
  await a.registry.register(greeter("1", "a"), { ttl });
  assert.deepEqual([await ids(near.registry), await ids(far.registry)], ["a", ""]);
  assert.match(a.process.stderr, /other hosts do not see this service/);
});

simulated("a newcomer fetches more records than fit into one response", async (sim) => {
  for (const name of "abc") {
    const { registry } = await start(sim, name);
    await registry.register(node(name, 530_000), { ttl });
    await assert.rejects(
      registry.register(node("more", 530_000), { ttl }),
      /bytes of records for one process/,
    );
  }
  await sim.sleep(100);
  assert.equal(await ids((await start(sim, "d")).registry), "a,b,c");
});

simulated("replayed datagrams bring back neither a deleted record nor a dead member", async (sim) => {
  const [a, b, c] = [await start(sim, "a"), await start(sim, "b"), await start(sim, "c")];
  await b.registry.register(node("deleted"), { ttl });
  await c.registry.register(node("dead"), { ttl });
  await b.registry.deregister(node("deleted"));
  c.process.crash();
  await sim.sleep(60_000);
  const port = await attacker(sim);
  for (const datagram of [...a.received, ...b.received]) {
    port.send(datagram, { ip: sim.addressOf("a"), port: 7946 });
    await sim.sleep(2);
    assert.deepEqual([await ids(a.registry), a.registry.members().length], ["", 2]);
  }
});

simulated(
  "connections that never finish are limited in number, size and time, and lock nobody out",
  async (sim) => {
    await start(sim, "a");
    const port = await attacker(sim);
    let open = 0;
    const hold = async (count: number, size: number) => {
      const bytes = new Uint8Array(size);
      bytes.set([10, 0, 0x7f]);
      for (open += count; count > 0; count--) {
        port.connect({ ip: sim.addressOf("a"), port: 7946 }, { data() {}, closed: () => open-- }).write(
          bytes,
        );
      }
      await sim.sleep(100);
      return open;
    };
    assert.equal(await hold(3, 6_000_000), 2);
    assert.equal(await hold(300, 5), 256);
    assert.equal((await start(sim, "b")).registry.members().length, 2);
    await sim.sleep(10_000);
    assert.equal(open, 0);
  },
);

test("the catalogue shares endpoints, and when it is full, takes only this member's records", () => {
  const catalogue = new Catalogue("self", () => {});
  const set = (owner: string) => catalogue.set({ owner, revision: 1, records: [node(owner, 1_040_000)] });
  for (let owner = 0; owner < 64; owner++) set(`${owner}`);
  assert.equal(new Set(catalogue.recordsOf("greeter").map(([{ endpoints }]) => endpoints)).size, 1);
  assert.throws(() => set("more"), /is full/);
  set("self");
  catalogue.delete("0");
  set("more");
});

test("invalid user messages are rejected, and those of other programs ignored", () => {
  const put = { type: "put", owner: "a", revision: 1, record: node("a") } as const;
  assert.deepEqual(decodeRecordMessage(encodeRecordMessage(put), 1_000), put);
  assert.throws(() => decodeRecordMessage(encodeRecordMessage(put), 100), RangeError);
  assert.throws(
    () => decodeRecordMessage(encodeRecordMessage({ ...put, revision: -1 }), 1_000),
    /revision is invalid/,
  );
  assert.throws(
    () => decodeRecordMessage(encodeRecordMessage({ ...put, record: { ...put.record, nodes: [] } }), 1_000),
    /one node/,
  );
  assert.equal(decodeRecordMessage(Uint8Array.of(1, 2, 3, 4), 1_000), undefined);
});

simulated("a caller learns that a node advertises an address that nobody reaches", async (sim) => {
  const env = { MUON_REGISTRY: "gossip://a", MUON_GOSSIP_KEY: KEY };
  const open = (machine) => sim.spawn(machine, (system) => connect({ system }), { machine, env }).result;
  const errorOf = (mesh) => mesh.call("greeter", "Greeter.Hello").catch((error) => error.detail);
  const mesh = await open("a");
  const { registry } = await start(sim, "b", { advertise: "172.17.0.1" });
  await registry.register(node("x"), { ttl });
  for (const ms of [20_000, 120_000]) {
    await sim.sleep(ms);
    assert.match(await errorOf(mesh), /does not answer at 172.17.0.1:7946, .* set --gossip_advertise/);
    assert.doesNotMatch(await errorOf(mesh), /Start the service/);
  }
  // A member that joins later is told nothing about the dead member.
  assert.doesNotMatch(await errorOf(await open("c")), /advertise/);
});

simulated("the registry says that a node listens on another host's loopback", async (sim) => {
  const [a, b] = [await start(sim, "a"), await start(sim, "b")];
  await b.registry.register(greeter("1", "x", { address: "127.0.0.1:80" }), { ttl });
  assert.equal(await ids(a.registry), "");
  assert.match(a.registry.whyMissing("greeter"), /listens on 127.0.0.1:80, .* set --server_address there/);
  const local = await start(sim, "local", { seeds: [], keys: [] });
  assert.equal(local.registry.whyMissing("greeter"), undefined);
});
