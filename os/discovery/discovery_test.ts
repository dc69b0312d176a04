/** The registry `muon` with the service `muon.discovery`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Registry, ServiceOptions } from "../../mod.ts";
import { createMemoryRegistry, MemoryRegistryStore } from "../../runtime/registry/memory/memory.ts";
import { createMuonRegistry } from "../../runtime/registry/muon/muon.ts";
import { eventually, testServiceOf } from "../../tests/support/conformance/part.ts";
import { greeter, testRegistry } from "../../testing/conformance/registry.ts";
import { realCluster } from "../../tests/support/os_parts.ts";
import { registryPair } from "../../tests/support/registry_pair.ts";
import { registryThat } from "../../tests/support/worlds/service_world.ts";
import { VirtualCluster } from "../../tests/support/worlds/virtual_cluster.ts";
import { auth, osCredentials } from "../mod.ts";
import { serveOs } from "../services.ts";
import { discoveryDefinition, discoveryService } from "./service.ts";

const RULE = {
  id: "nodes",
  scope: "",
  service: "muon.discovery",
  endpoint: "*",
  access: "granted",
  priority: 0,
} as const;

/** Returns a system without a key file, as in a container. */
function container(cluster: VirtualCluster, env = {}) {
  const { system } = cluster.options({ env });
  Object.assign(system.platform, { stateDirectory: undefined });
  return system;
}

function emptyRegistry(cluster: VirtualCluster): Registry {
  return createMemoryRegistry({ system: container(cluster), store: new MemoryRegistryStore(cluster.clock) });
}

/** Starts a `muon.discovery` that everybody may call. */
async function discovery(
  cluster: VirtualCluster,
  registry = emptyRegistry(cluster),
  options: ServiceOptions = {},
) {
  await (await cluster.connect()).use(auth).setRule(RULE);
  return await cluster.start(
    (service) => service.handle(discoveryDefinition, discoveryService({ registry })),
    options,
  );
}

testRegistry({
  name: "muon",
  async create() {
    const cluster = new VirtualCluster();
    const address = (await discovery(cluster)).address!;
    const open = () => createMuonRegistry({ address, system: container(cluster) });
    return {
      ...registryPair(open, () => cluster[Symbol.asyncDispose]()),
      advance: (ms) => cluster.clock.advance(ms),
    };
  },
});

test("services find each other, and get events, with the user's key file over a real network", async () => {
  await using cluster = await realCluster(() => ({}));
  const os = await cluster.start((service) => serveOs(service, ["discovery"]));
  const registry = `muon://${os.address}`;
  const got = Promise.withResolvers<unknown>();
  await cluster.start(
    (service) =>
      testServiceOf("shop", () => "hi")(service).subscribe("paid", got.resolve, { everyNode: true }),
    {
      registry,
      broker: "http",
    },
  );
  const mesh = await cluster.connect({ registry, broker: "http" });
  assert.equal(await mesh.call("shop", "Test.Run"), "hi");
  await mesh.publish("paid", 7);
  assert.equal(await got.promise, 7);
});

test("calls go on while muon.discovery is down, and after it has restarted empty", async () => {
  await using cluster = new VirtualCluster();
  const address = "127.0.0.1:8090";
  const first = await discovery(cluster, undefined, { address });
  const remote = () => ({ system: container(cluster), registry: `muon://${address}` });
  const shop = await cluster.start(testServiceOf("shop", () => "hi"), remote());
  const mesh = await cluster.connect(remote());
  const callFor = async (seconds: number) => {
    for (let second = 0; second < seconds; second++) {
      assert.equal(await mesh.call("shop", "Test.Run"), "hi");
      await cluster.clock.advance(1_000);
    }
  };
  await callFor(1);
  await cluster.stop(first);
  await callFor(5);
  assert.ok(mesh.registry.away! > 0);
  await assert.rejects(mesh.call("stock", "Test.Run"), {
    status: "unavailable",
    message: /Is muon os running/,
  });
  const registry = emptyRegistry(cluster);
  await discovery(cluster, registry, { address });
  await callFor(40);
  assert.deepEqual([(await registry.getService("shop")).length, mesh.registry.away], [1, 0]);
  await shop.stop();
});

test("of several addresses, the client stays with the first that responds", async () => {
  await using cluster = new VirtualCluster();
  const shared = emptyRegistry(cluster);
  await shared.register(greeter("1", "a"), { ttl: 600_000 });
  let asked = 0;
  const hanging = await discovery(
    cluster,
    registryThat(shared, { getService: () => new Promise(() => asked++) }),
  );
  const working = await discovery(cluster, shared);
  await using client = createMuonRegistry({
    address: `127.0.0.1:1,${hanging.address}, ${working.address}`,
    system: container(cluster),
  });
  const found = client.getService("greeter");
  await eventually(cluster, () => asked > 0);
  await cluster.advance(2_000);
  assert.equal((await found).length, 1);
  await cluster.advance(10_000);
  assert.deepEqual([(await client.getService("greeter")).length, asked], [1, 1]);
});

test("many polls share one read of the registry, and carry no records while nothing changes", async () => {
  await using cluster = new VirtualCluster();
  const real = emptyRegistry(cluster);
  let reads = 0;
  const os = await discovery(
    cluster,
    registryThat(real, { getService: (name) => (reads++, real.getService(name)) }),
  );
  const client = os.client(discoveryDefinition);
  const poll = (tag?: string) => client.snapshot({ services: ["greeter"], tag });
  const [{ tag }] = await Promise.all([poll(), poll(), poll()]);
  await cluster.advance(1_000);
  assert.deepEqual([(await poll(tag)).records, reads], [undefined, 2]);
  await client.register({ service: greeter("1", "a") });
  assert.equal((await poll(tag)).records!.length, 1);
});

test("Go Micro's endpoints register, find, list and watch records", async () => {
  await using cluster = new VirtualCluster();
  const os = await cluster.start((service) => serveOs(service, ["discovery"]));
  const client = os.client(discoveryDefinition, { credentials: os.use(osCredentials) });
  const service = greeter("1", "a");
  await client.register({ service });
  assert.deepEqual(await client.getService({ service: "greeter" }), { services: [service] });
  assert.deepEqual((await client.listServices()).services.map(({ name }) => name), [
    "greeter",
    "muon.discovery",
  ]);
  const types: string[] = [];
  for await (const { type } of client.watch({ service: "greeter" })) {
    if (types.push(type) === 2) break;
    await client.deregister({ service });
  }
  assert.deepEqual(types, ["sync", "delete"]);
  await assert.rejects(client.register({ service: { ...service, nodes: [] } }), {
    status: "invalid_argument",
  });
});

test("a process without the key file needs a token that a rule admits", async () => {
  await using cluster = new VirtualCluster();
  const tokens = (await cluster.connect()).use(auth);
  await tokens.setRule({ ...RULE, scope: "node" });
  const os = await cluster.start((service) => serveOs(service, ["discovery"]));
  const list = async (scopes?: string[]) => {
    const env = scopes && { MUON_AUTH_TOKEN: await tokens.issue({ id: "shop", scopes }) };
    return await (await cluster.connect({
      system: container(cluster, env),
      registry: `muon://${os.address}`,
    })).registry.listServices();
  };
  await assert.rejects(list(), { status: "unauthenticated" });
  await assert.rejects(list(["other"]), { status: "permission_denied" });
  assert.equal((await list(["node"])).length, 1);
});

test("an account logs in at muon.auth, and again when its token has expired", async () => {
  await using cluster = new VirtualCluster();
  await (await cluster.connect()).use(auth).setRule({ ...RULE, scope: "node" });
  const os = await cluster.start((service) => serveOs(service, ["discovery", "auth"]));
  const { secret } = await os.call<{ secret: string }>("muon.auth", "Account.Create", {
    id: "shop",
    scopes: ["node"],
  }, { credentials: os.use(osCredentials) });
  const logIn = (MUON_DISCOVERY_SECRET: string) =>
    cluster.connect({
      system: container(cluster, { MUON_DISCOVERY_ID: "shop", MUON_DISCOVERY_SECRET }),
      registry: `muon://${os.address}`,
    });
  await assert.rejects(
    (await logIn("wrong")).registry.listServices(),
    /issues no token for "shop": invalid_client/,
  );
  const { registry } = await logIn(secret);
  assert.equal((await registry.listServices()).length, 2);
  await cluster.advance(4_000_000);
  assert.equal((await registry.listServices()).length, 2);
});

test("a missing or wrong address fails the start, without showing a password", async () => {
  await using cluster = new VirtualCluster();
  for (
    const registry of [
      "muon",
      "muon://host",
      "muon://host:1/path",
      "muon://u:hunter2@host:1",
      "muon://u:hunter2@host",
    ]
  ) {
    await assert.rejects(
      cluster.connect({ registry }),
      ({ message }) => /needs the address/.test(message) && !/hunter2/.test(message),
    );
  }
});
