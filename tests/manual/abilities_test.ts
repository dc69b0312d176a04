/**
 * The abilities of every built-in broker, store and registry, compared with literals. Few need a server for that.
 * Transports declare no abilities.
 */
// test: once
// test: programs
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { CassandraClient } from "../../engines/cassandra/store/client.ts";
import { connect, createService, SILENT, system } from "../../mod.ts";
import { QUEUES_ABILITIES as CLOUDFLARE_BROKER } from "../../edge/cloudflare/internal/broker.ts";
import { BINDINGS_REGISTRY_PLUGIN as CLOUDFLARE_REGISTRY } from "../../edge/cloudflare/internal/registry.ts";
import { ObjectStore } from "../../edge/cloudflare/internal/store.ts";
import { databases, DB_STORE_KIND as DB } from "../../os/db/databases.ts";
import { KV_STORE_KIND } from "../../os/kv/kinds.ts";
import { stores } from "../../os/kv/stores.ts";
import { serveOs } from "../../os/services.ts";
import type { DbAbilities } from "../../os/store/db.ts";
import type { Kv } from "../../os/store/kv.ts";
import { BUILT_IN } from "../../preset.ts";
import { BROKER_ABILITIES } from "../../runtime/broker/internal/abilities.ts";
import { createVirtualSystem } from "../../testing/virtual_platform.ts";
import { without } from "../../tools/programs.ts";
import { startServer } from "../../tools/servers/server.ts";
import type { ServerName } from "../../tools/servers/servers.ts";
import { BROKER_PINS } from "../support/broker_pins.ts";
import { withStore } from "../support/stores.ts";

const folder = mkdtempSync(join(tmpdir(), "muon-abilities-"));
// The address of engines that open without their server. It hangs up on those that try.
const listener = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
await once(listener, "listening");
const nowhere = `127.0.0.1:${(listener.address() as AddressInfo).port}`;
after(() => {
  listener.close();
  rmSync(folder, { recursive: true, force: true });
});

describe("brokers", () => {
  const declared: Record<string, unknown> = { ...BROKER_ABILITIES, cloudflare: CLOUDFLARE_BROKER };

  test("each has a pin", () => {
    const names = [...Object.keys(BUILT_IN.plugins.broker!), "cloudflare"];
    assert.deepEqual(Object.keys(BROKER_PINS).toSorted(), names.toSorted());
  });

  for (const [name, { can }] of Object.entries(BROKER_PINS)) {
    test(`${name} declares its pinned abilities`, () => assert.deepEqual(declared[name], can));
  }
});

/** What is pinned of a store: its abilities, and whether it has `dump`. */
type StorePin = DbAbilities & { readonly dump: boolean };

const MIB = 2 ** 20;

/** The stores of `--kv` and `--db`, by name. Where the server limits a value, it has its default settings. */
const STORE_PINS: Readonly<Record<string, StorePin>> = {
  cassandra: {
    steps: 1,
    durable: true,
    minTtl: 1_000,
    maxValue: MIB,
    watch: false,
    revisions: "key",
    keyOrder: false,
    order: false,
    textRanges: false,
    unindexed: false,
    dump: true,
  },
  cloudflare: {
    steps: 1_000,
    durable: true,
    minTtl: 1,
    maxValue: 1_990_000,
    keepTtl: true,
    ranges: true,
    relays: true,
    dump: false,
  },
  consul: { steps: 32, durable: true, minTtl: 1, maxValue: 262_144, keepTtl: true, dump: true },
  deno: { steps: 100, durable: true, minTtl: 1, maxValue: 65_464, keepTtl: true, dump: true },
  elasticsearch: {
    steps: 1,
    durable: true,
    minTtl: 1,
    maxValue: MIB,
    keepTtl: true,
    watch: false,
    revisions: "key",
    unindexed: false,
    dump: true,
  },
  etcd: {
    steps: 128,
    durable: true,
    snapshots: true,
    minTtl: 1_000,
    maxValue: 1_000_000,
    keepTtl: true,
    ranges: true,
    dump: true,
  },
  memcached: {
    steps: 1,
    durable: false,
    minTtl: 1_000,
    maxValue: 1_047_552,
    list: false,
    watch: false,
    evicts: true,
    revisions: "key",
    dump: false,
  },
  memory: {
    steps: 10_000,
    durable: false,
    minTtl: 1,
    maxValue: 64 * MIB,
    keepTtl: true,
    ranges: true,
    dump: true,
  },
  // In front of the store `memory`.
  muon: {
    steps: 10_000,
    durable: false,
    minTtl: 1,
    maxValue: 4_190_208,
    keepTtl: true,
    ranges: true,
    dump: false,
  },
  // On MariaDB. MySQL allows larger packets.
  mysql: {
    steps: 1_000,
    durable: true,
    snapshots: true,
    minTtl: 1,
    maxValue: 4 * MIB,
    keepTtl: true,
    ranges: true,
    dump: true,
  },
  nats: { steps: 64, durable: true, minTtl: 1, maxValue: 349_162, keepTtl: true, dump: true },
  postgres: {
    steps: 1_000,
    durable: true,
    snapshots: true,
    minTtl: 1,
    maxValue: 64 * MIB,
    keepTtl: true,
    ranges: true,
    dump: true,
  },
  redis: {
    steps: 1_000,
    durable: true,
    minTtl: 1,
    maxValue: 64 * MIB,
    keepTtl: true,
    ranges: true,
    dump: true,
  },
  ring: {
    steps: 1,
    durable: false,
    minTtl: 1,
    maxValue: MIB,
    keepTtl: true,
    list: false,
    watch: false,
    conditional: false,
    evicts: true,
    revisions: "key",
    dump: false,
  },
  sqlite: {
    steps: 10_000,
    durable: true,
    snapshots: true,
    minTtl: 1,
    maxValue: 64 * MIB,
    keepTtl: true,
    ranges: true,
    dump: true,
  },
};

/** The names that choose the driver of another name. */
const ALIASES: Readonly<Record<string, string>> = { mariadb: "mysql", opensearch: "elasticsearch" };

/** The stores that know their abilities only when they have reached a server. */
const SERVERS: Readonly<Record<string, ServerName>> = { mysql: "mariadb", nats: "nats" };

/** The URLs of the stores whose address is not just a host. */
const URLS: Readonly<Record<string, string>> = {
  cassandra: `cassandra://${nowhere}/test`,
  deno: `deno:${join(folder, "deno.db")}`,
  memory: "memory:",
  muon: "muon:",
  postgres: `postgres://${nowhere}/test`,
  ring: "ring:",
  sqlite: `sqlite:${join(folder, "sqlite.db")}`,
};

function pinOf(store: Kv): StorePin {
  return { ...store.can, dump: store.dump !== undefined };
}

describe("stores", () => {
  // `registry:NAME` passes on the abilities of the store that it finds.
  const tables = Object.keys(DB.builtIn).filter((name) => name !== "registry");

  for (const [kind, names] of [["kv", Object.keys(KV_STORE_KIND.builtIn)], ["db", tables]] as const) {
    for (const name of names) {
      const driver = ALIASES[name] ?? name;
      const needed = SERVERS[driver];
      test(`--${kind} ${name} has its pinned abilities`, { skip: needed && without(needed) }, async (t) => {
        assert.ok(driver in STORE_PINS, `add ${name} to STORE_PINS`);
        await using cleanup = new AsyncDisposableStack();
        const server = needed && cleanup.use(await startServer(needed));
        if (name === "muon") {
          await cleanup.use(serveOs(createService(withStore({ kv: "memory:" })), [kind])).start();
        }
        // Its abilities are constant, but its client asks the server for the keyspace.
        if (name === "cassandra") {
          t.mock.method(CassandraClient, "open", () => ({ keyspace: "test", [Symbol.asyncDispose]() {} }));
        }
        const url = server?.url.replace(/^\w+/, name) ?? URLS[name] ?? `${name}://${nowhere}`;
        const mesh = cleanup.use(await connect(withStore({ [kind]: url })));
        const store = await (kind === "db" ? mesh.use(databases) : mesh.use(stores)).of("").open();
        assert.deepEqual(pinOf(store), STORE_PINS[driver]);
      });
    }
  }

  test("cloudflare has its pinned abilities", async () => {
    await using store = new ObjectStore(
      () => assert.fail("it needs no Durable Object"),
      (await system()).clock,
    );
    assert.deepEqual(pinOf(store), STORE_PINS.cloudflare);
  });
});

/** A registry at an address, and what it declares there. */
interface RegistryPin {
  readonly name: string;
  readonly address?: string;
  readonly can: { readonly readOnly: boolean; readonly weighted: boolean };
}

const REGISTRY_PINS: readonly RegistryPin[] = [
  { name: "cloudflare", can: { readOnly: true, weighted: false } },
  { name: "consul", address: nowhere, can: { readOnly: false, weighted: true } },
  { name: "consul", address: `${nowhere}?dc=other`, can: { readOnly: true, weighted: true } },
  { name: "denokv", address: join(folder, "registry.db"), can: { readOnly: false, weighted: false } },
  { name: "dns", address: `{service}.test?server=${nowhere}`, can: { readOnly: true, weighted: true } },
  { name: "dns", address: `{service}.test:80?server=${nowhere}`, can: { readOnly: true, weighted: false } },
  { name: "etcd", address: nowhere, can: { readOnly: false, weighted: false } },
  { name: "file", address: join(folder, "registry"), can: { readOnly: false, weighted: false } },
  { name: "gossip", can: { readOnly: false, weighted: false } },
  { name: "kubernetes", address: `http://${nowhere}/test`, can: { readOnly: false, weighted: false } },
  {
    name: "kubernetes",
    address: `http://${nowhere}/test?mode=services`,
    can: { readOnly: true, weighted: false },
  },
  { name: "mdns", can: { readOnly: false, weighted: false } },
  { name: "memory", can: { readOnly: false, weighted: false } },
  { name: "muon", address: nowhere, can: { readOnly: false, weighted: false } },
  { name: "nats", can: { readOnly: false, weighted: false } },
  { name: "zookeeper", address: nowhere, can: { readOnly: false, weighted: false } },
];

describe("registries", () => {
  test("each has a pin", () => {
    const names = [...Object.keys(BUILT_IN.plugins.registry!), "cloudflare"];
    assert.deepEqual([...new Set(REGISTRY_PINS.map(({ name }) => name))].toSorted(), names.toSorted());
  });

  for (const { name, address, can } of REGISTRY_PINS) {
    const title = `${name} has its pinned abilities: ${JSON.stringify(can)}`;
    test(title, { skip: name === "nats" && without("nats") }, async () => {
      await using server = name === "nats" ? await startServer("nats") : undefined;
      await using mesh = await connect({
        registry: name === "cloudflare" ? CLOUDFLARE_REGISTRY() : name,
        registryAddress: server?.address ?? address,
        transport: "memory",
        broker: "memory",
        environment: false,
        log: SILENT,
        ...name === "gossip" && { settings: { gossip_address: "127.0.0.1:0" } },
        // It would send to the machine's network.
        ...name === "mdns" && { system: createVirtualSystem() },
      });
      const { readOnly = false, weighted = false } = mesh.registry;
      assert.deepEqual({ readOnly, weighted }, can);
    });
  }
});
