/** `muon os discovery --read_only` between a writer and its clients. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createMemoryRegistry, MemoryRegistryStore } from "../../runtime/registry/memory/memory.ts";
import { fetchOf } from "../../runtime/base/http/fetch.ts";
import { collectStream, eventually, testServiceOf } from "../../tests/support/conformance/part.ts";
import { greeter } from "../../testing/conformance/registry.ts";
import { VirtualCluster } from "../../tests/support/worlds/virtual_cluster.ts";
import { auth } from "../mod.ts";
import { discoveryDefinition, discoveryService } from "./service.ts";

const [WRITER, READER] = ["127.0.0.1:8090", "127.0.0.1:8091"];
const RULE = {
  id: "all",
  scope: "",
  service: "muon.discovery",
  endpoint: "*",
  access: "granted",
  priority: 0,
};
const TTL = { ttl: 600_000 };

class Layers extends VirtualCluster {
  /** What the writer keeps. */
  records = this.emptyRegistry();
  #readers = [];

  static async open() {
    const layers = new Layers();
    await (await layers.connect()).use(auth).setRule(RULE);
    return layers;
  }

  emptyRegistry() {
    return createMemoryRegistry({
      system: this.options().system,
      store: new MemoryRegistryStore(this.clock),
    });
  }

  startWriter(address = WRITER) {
    const methods = discoveryService({ registry: this.records });
    return this.start((service) => service.handle(discoveryDefinition, methods), { address });
  }

  async startReader() {
    const [stop, started] = [new AbortController(), Promise.withResolvers()];
    const running = this.muon(`os discovery --read_only --server_address ${READER}`, {
      signal: stop.signal,
      printed: started.resolve,
      mesh: { registry: `muon://${WRITER}`, broker: "http" },
    });
    assert.match(await Promise.race([started.promise, running.then(({ err }) => err)]), /^muon os on/);
    const reader = { [Symbol.asyncDispose]: async () => void (stop.abort(), await running) };
    this.#readers.push(reader);
    return reader;
  }

  client(address, env = {}) {
    const { system } = this.options({ env });
    // Without a key file, no call waits for a signature in real time.
    Object.assign(system.platform, { stateDirectory: undefined });
    return { system, registry: `muon://${address}` };
  }

  /** Options of a process that registers at the writer, and reads from the reader. */
  both() {
    return this.client(WRITER, { MUON_DISCOVERY_READERS: READER });
  }

  async [Symbol.asyncDispose]() {
    for (const reader of this.#readers) await this.stop(reader);
    await super[Symbol.asyncDispose]();
  }
}

const names = async ({ registry }) => (await registry.listServices()).map(({ name }) => name).join();

async function readiness(layers) {
  const response = await fetchOf(layers.options().system.platform)(`http://${READER}/readyz`);
  return await response.text(), response.status;
}

test("a reader serves lookups and watches while the writer is down, and catches up afterwards", async () => {
  await using layers = await Layers.open();
  const writer = await layers.startWriter();
  await layers.startReader();
  const shop = await layers.start(testServiceOf("shop", () => "hi"), layers.both());
  await layers.records.register(greeter("1", "a"), TTL);
  const reading = await layers.connect(layers.client(READER));
  await eventually(layers, async () => await names(reading) === "greeter,shop");
  await layers.stop(writer);
  await layers.advance(120_000);

  const newcomer = await layers.connect(layers.both());
  assert.equal(await newcomer.call("shop", "Test.Run"), "hi");
  await using polled = collectStream((signal) => newcomer.registry.watch({ service: "greeter", signal }));
  const direct = (await layers.connect()).client(discoveryDefinition, { address: READER });
  const streamed = direct.watch({ service: "greeter" }, { timeout: Infinity })[Symbol.asyncIterator]();
  assert.deepEqual((await streamed.next()).value, { type: "sync", services: [greeter("1", "a")] });
  await eventually(layers, () => polled.items.length === 1);

  await layers.records.register(greeter("1", "b"), TTL);
  await layers.records.deregister(greeter("1", "a"));
  await layers.startWriter();
  await eventually(layers, () => polled.items.length === 3);
  assert.deepEqual(await newcomer.registry.getService("greeter"), [greeter("1", "b")]);
  assert.notEqual((await streamed.next()).value.type, "sync");
  await streamed.return();
  // Its record has expired at the writer, and is kept until it has renewed.
  for (let second = 0; second < 40; second++) {
    assert.equal(await names(reading), "greeter,shop");
    await layers.clock.advance(1_000);
  }
  await layers.stop(shop);
  await eventually(layers, async () => await names(reading) === "greeter");
});

test("a reader that starts before the writer fails lookups, and then copies it unasked", async () => {
  await using layers = await Layers.open();
  await layers.startReader();
  const reading = await layers.connect(layers.client(READER));
  await assert.rejects(names(reading), { status: "unavailable" });
  assert.equal(await readiness(layers), 503);
  await layers.records.register(greeter("1", "a"), TTL);
  const writer = await layers.startWriter();
  for (let step = 0; step < 10; step++) await layers.advance(500);
  await layers.stop(writer);
  assert.equal(await readiness(layers), 200);
  assert.equal(await names(reading), "greeter");
});

test("a reader refuses writes, and says where they belong", async () => {
  await using layers = await Layers.open();
  await layers.startWriter();
  await layers.startReader();
  const { registry } = await layers.connect(layers.client(READER));
  for (const write of ["register", "renew", "deregister"]) {
    await assert.rejects(registry[write](greeter("1", "a"), TTL), {
      status: "unimplemented",
      message: /read-only: name the writer in --registry_address/,
    });
  }
  assert.deepEqual(await layers.records.listServices(), []);
});

test("a client reads from the writer only while no reader responds", async () => {
  await using layers = await Layers.open();
  const writer = await layers.startWriter();
  await layers.records.register(greeter("1", "a"), TTL);
  const mesh = await layers.connect(layers.both());
  assert.equal(await names(mesh), "greeter");
  await layers.startReader();
  assert.equal(await names(mesh), "greeter");
  await layers.records.register(greeter("2", "b"), TTL);
  await layers.clock.advance(300);
  assert.equal(await names(mesh), "greeter", "the writer would list both versions by now");
  await eventually(layers, async () => await names(mesh) === "greeter,greeter");
  await layers.stop(writer);
});

test("a client prefers a writer that responds to a reader that has lost its own", async () => {
  await using layers = await Layers.open();
  const writer = await layers.startWriter();
  await layers.startReader();
  await layers.startWriter("127.0.0.1:8092");
  const mesh = await layers.connect(layers.client("127.0.0.1:8092", { MUON_DISCOVERY_READERS: READER }));
  assert.equal(await names(mesh), "");
  await layers.stop(writer);
  await layers.records.register(greeter("1", "a"), TTL);
  await eventually(layers, async () => await names(mesh) === "greeter");
});

test("a service that registers at a reader fails at once, as with any wrong setting", async () => {
  await using layers = await Layers.open();
  await layers.startWriter();
  await layers.startReader();
  await assert.rejects(layers.start(testServiceOf("shop", () => {}), layers.client(READER)), {
    status: "failed_precondition",
    message: /read-only: name the writer/,
  });
});
