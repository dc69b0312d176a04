// test: slow, on node
// test: very heavy
import assert from "node:assert/strict";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { z } from "zod";
import { connect, createService, topic } from "../../../mod.ts";
import { kv, lock, outbox, table } from "../../../os/mod.ts";
import { discoveryDefinition, discoveryService } from "../../../os/discovery/service.ts";
import { kvDefinition, kvService } from "../../../os/kv/service.ts";
import { definePlugin } from "../../../plugin.ts";
import { system } from "../../../preset.ts";
import { realLimit, until } from "../../../testing/conformance/real_time.ts";
import { readCommandLine } from "../../../toolkit/process/command_line.ts";
import { projectNamespace } from "../../../toolkit/cli/internal/project.ts";
import { createMemoryRegistry } from "../../../runtime/registry/memory/memory.ts";
import { SILENT } from "../../../runtime/base/log/log.ts";
import { serverOrSkip } from "../../support/server.ts";

const [nats, redis, etcd, postgres] = await Promise.all(
  ["nats", "redis", "etcd", "postgres"].map(serverOrSkip),
);
const folder = await mkdtemp(join(tmpdir(), "muon-namespaces-"));
after(() => rm(folder, { recursive: true, force: true }));

/** One begins with the other. The last is none. */
const NAMESPACES = ["shop", "shop-2", undefined];
const BASE = { registry: "memory", broker: "memory", environment: false, log: SILENT };
const PRICES = kv("prices", z.number());
/** Other tests use gossip on this machine, too. */
const RUN = `n${crypto.randomUUID().slice(0, 8)}`;

/** Opens something for each namespace. */
async function inEach(open) {
  const all = await Promise.all(NAMESPACES.map(open));
  return Object.assign(all, {
    [Symbol.asyncDispose]: () => Promise.all(all.map((one) => one[Symbol.asyncDispose]())),
  });
}

describe("two namespaces and none find only their own services in the registry", () => {
  const REGISTRIES = {
    memory: {},
    file: { registryAddress: join(folder, "registry") },
    denokv: { registryAddress: join(folder, "registry.db") },
    etcd: { registryAddress: etcd.address, skip: etcd.skip },
    nats: { registryAddress: nats.address, skip: nats.skip },
    gossip: {},
  };
  for (const [registry, { skip, ...options }] of Object.entries(REGISTRIES)) {
    test(registry, { skip }, async () => {
      const real = await system();
      const platform = Object.create(real.platform, { runtimeDirectory: { value: folder } });
      const open = (namespace) =>
        connect({ ...BASE, ...options, registry, namespace, system: { ...real, platform } });
      await using writers = await inEach(open);
      for (const [at, { registry }] of writers.entries()) {
        for (const name of [RUN, `${RUN}.${at}`]) {
          const nodes = [{ id: `node-${at}`, address: "127.0.0.1:1", metadata: {} }];
          await registry.register({ name, version: "1", metadata: {}, endpoints: [], nodes }, {
            ttl: 60_000,
          });
        }
      }
      await using readers = await inEach(open);
      await Promise.all(readers.map(async ({ registry }, at) => {
        const seen = async () => [
          ...(await registry.listServices()).map(({ name }) => name).filter((name) => name.startsWith(RUN))
            .sort(),
          ...(await registry.getService(RUN)).flatMap(({ nodes }) => nodes.map(({ id }) => id)),
        ];
        await until(async () => (await seen()).length >= 3, { state: seen });
        assert.deepEqual(await seen(), [
          RUN,
          `${RUN}.${at}`,
          `node-${at}`,
        ]);
      }));
    });
  }

  test("muon, whose server refuses other namespaces", async () => {
    const os = createService({ ...BASE, namespace: "shop" });
    await using _ = os.handle(discoveryDefinition, discoveryService(os));
    await os.start();
    await using meshes = await inEach((namespace) =>
      connect({ ...BASE, namespace, registry: "muon", registryAddress: os.address })
    );
    const [same, ...others] = meshes.map(({ registry }) => registry);
    const [record] = await same.getService("muon.discovery");
    for (const other of others) {
      const refusal = /muon.discovery has the namespace "shop", and the caller/;
      await assert.rejects(other.listServices(), refusal);
      await assert.rejects(other.register({ ...record, name: "a" }, { ttl: 60_000 }), refusal);
      await assert.rejects(other.deregister(record), refusal);
    }
  });
});

describe("two namespaces and none have their own entries, rows and locks in the store", () => {
  const STORES = {
    memory: { url: "memory:", searches: true },
    sqlite: { url: `sqlite:${join(folder, "kv.db")}`, searches: true },
    deno: { url: `deno:${join(folder, "deno.db")}` },
    postgres: { ...postgres, searches: true },
    redis,
    etcd: { ...etcd, url: `etcd://${etcd.address}` },
    nats,
    muon: { url: "muon:" },
  };
  for (const [name, { url, skip, searches }] of Object.entries(STORES)) {
    test(name, { skip }, async () => {
      await using servers = await inEach((namespace) =>
        createService({ ...BASE, namespace, settings: { kv: `sqlite:${join(folder, "os.db")}` } })
          .handle(kvDefinition, kvService)
      );
      if (name === "muon") await Promise.all(servers.map((server) => server.start()));
      await using meshes = await inEach((namespace) =>
        connect({ ...BASE, namespace, settings: { kv: url } })
      );
      const [prices, orders, nightly] = [
        PRICES,
        table("orders", z.object({ at: z.number() })),
        lock("nightly"),
      ];
      await using _leases = await inEach(async (_, at) => {
        await meshes[at].use(prices).set("same", at);
        await meshes[at].use(prices).set(`only-${at}`, at);
        if (searches) await meshes[at].use(orders).set(`${at}`, { at });
        return await meshes[at].use(nightly).acquire({ signal: AbortSignal.timeout(realLimit(60_000)) });
      });
      for (const [at, mesh] of meshes.entries()) {
        const entries = await Array.fromAsync(mesh.use(prices).list(), ({ key, value }) => [key, value]);
        assert.deepEqual(entries, [[`only-${at}`, at], ["same", at]]);
        if (searches) assert.equal(await mesh.use(orders).count({ where: { at: { from: 0 } } }), 1);
      }
    });
  }

  test("PostgreSQL refuses a URL with another schema", { skip: postgres.skip }, async () => {
    await using mesh = await connect({
      ...BASE,
      namespace: "shop",
      settings: { kv: `${postgres.url}?schema=public` },
    });
    await assert.rejects(mesh.use(PRICES).get("same"), /the namespace needs the schema muon_shop/);
  });
});

describe("two namespaces and none get only their own events from the broker", () => {
  for (const broker of ["memory", "http"]) {
    test(broker, async () => {
      const heard = NAMESPACES.map(() => []);
      await using services = await inEach((namespace, at) =>
        createService({ ...BASE, name: "mail", broker, namespace })
          .subscribe("order.placed", (event) => void heard[at].push(event), { everyNode: true })
      );
      await Promise.all(services.map((service) => service.start()));
      for (const [at, service] of services.entries()) {
        await service.publish("order.placed", at);
        await until(() => heard[at].includes(at), { state: () => JSON.stringify(heard) });
      }
      assert.deepEqual(heard, [[0], [1], [2]]);
    });
  }
});

test("an outbox in a shared database cancels and deduplicates the events of each namespace apart", {
  skip: postgres.skip,
}, async () => {
  const { default: connectTo } = await import("postgres");
  const database = {
    name: "db",
    open: () => connectTo(postgres.url, { onnotice() {} }),
    close: (sql) => sql.end(),
  };
  const [events, due] = [outbox(database), topic("order.due", z.number())];
  await using meshes = await inEach((namespace) => connect({ ...BASE, namespace }));
  const each = async (work) => {
    const results = [];
    for (const mesh of meshes) {
      results.push(await mesh.use(database).begin((tx) => work(mesh.use(events), tx)));
    }
    return results;
  };
  await each((events, tx) => events.publish(tx, due, 1, { id: "same", delay: 3_600_000 }));
  assert.deepEqual(await each((events, tx) => events.cancelEvent(tx, due, "same")), [true, true, true]);
  assert.deepEqual(await each((events, tx) => events.first(tx, { key: "same", scope: "tests" })), [
    true,
    true,
    true,
  ]);
});

test("commands take the namespace of the project around them, and pass it to its services", async () => {
  await mkdir(join(folder, "project", "src"), { recursive: true });
  await writeFile(join(folder, "project", "muon.json"), '{ "namespace": "shop" }');
  const namespace = await projectNamespace(join(folder, "project", "src"));
  await using line = await readCommandLine([], { flags: {}, code: { namespace, environment: false } });
  assert.deepEqual(line.variables, { MUON_NAMESPACE: "shop" });
  assert.equal(await projectNamespace(folder), undefined);
});

describe("with a namespace,", () => {
  const options = { ...BASE, namespace: "shop" };

  test("a plugin is refused unless it declares that it keeps namespaces apart", async () => {
    const told = [];
    const create = ({ namespace, system }) => (told.push(namespace), createMemoryRegistry({ system }));
    const acme = (more) => definePlugin({ kind: "registry", name: "acme", create, ...more })();
    await assert.rejects(connect({ ...options, registry: acme() }), /"acme" does not keep namespaces apart/);
    await using _ = await connect({ ...options, registry: acme({ namespaces: true }) });
    assert.deepEqual(told, ["shop"]);
    const plugins = [definePlugin({ kind: "kv", name: "acme", create })];
    const service = createService({
      ...options,
      name: "a",
      plugins,
      settings: { kv: "acme:" },
      uses: [PRICES],
    });
    await assert.rejects(service.start(), /kv plugin "acme" does not keep namespaces apart/);
  });

  test("an object is refused unless it is in that namespace", async () => {
    await using registry = createMemoryRegistry({ system: await system() });
    await assert.rejects(connect({ ...options, registry }), /is not in the namespace "shop"/);
    await using first = await connect(options);
    await using _second = await connect({ ...options, registry: first.registry });
    await assert.rejects(connect({ ...options, namespace: "blog", registry: first.registry }), /"blog"/);
  });

  test("the error for an unknown service names it", async () => {
    await using mesh = await connect(options);
    await assert.rejects(mesh.call("nobody", "A.B", {}, { retries: 0 }), /in the namespace "shop"/);
  });

  test("an invalid one is refused", () => {
    assert.throws(() => createService({ namespace: "../a" }), /"namespace" .* must be up to 32/);
  });
});
