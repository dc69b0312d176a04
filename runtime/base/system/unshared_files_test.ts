import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { z } from "zod";
import { connect, createService, system } from "../../../mod.ts";
import { config, kv, lock, table } from "../../../os/mod.ts";
import { configStore } from "../../../os/config/store.ts";
import { createMemoryBroker } from "../../broker/memory/memory.ts";
import { createMemoryRegistry } from "../../registry/memory/memory.ts";

const POD = { KUBERNETES_SERVICE_HOST: "127.0.0.1" };
const folder = mkdtempSync(join(tmpdir(), "muon-unshared-"));
after(() => rmSync(folder, { recursive: true, force: true }));
const sold = kv("sold", z.number());

/** Returns the options of a process with these variables. */
async function processWith(variables) {
  const real = await system();
  const platform = Object.create(real.platform, {
    env: { value: (name) => variables[name] },
    envNames: { value: () => Object.keys(variables) },
    stateDirectory: { value: folder },
  });
  return {
    system: { ...real, platform },
    logLevel: "error",
    registry: createMemoryRegistry({ system: real }),
  };
}

test("a pod may not use a default file, however often it tries", async () => {
  const options = await processWith({ ...POD, MUON_BROKER: "sqlite" });
  await using service = createService({ ...options, name: "stock" });
  await service.start();
  for (const count of [1, 2]) {
    await assert.rejects(async () => await service.use(sold).set("tea", count), /default store .* MUON_KV/);
    await assert.rejects(service.publish("a", count), /default broker .* MUON_BROKER/);
  }
});

test("a script on Deno Deploy may not use a default file, and the error names DATABASE_URL", async () => {
  for (const variable of ["DENO_DEPLOY", "DENO_DEPLOYMENT_ID"]) {
    await using mesh = await connect(await processWith({ [variable]: "true", MUON_BROKER: "sqlite" }));
    await assert.rejects(async () => await mesh.use(sold).set("tea", 1), /MUON_KV to .*DATABASE_URL/);
    await assert.rejects(mesh.publish("a", {}), /MUON_BROKER to .*DATABASE_URL/);
  }
});

test("a pod may use a broker that is frozen", async () => {
  const options = await processWith(POD);
  await using broker = Object.freeze(createMemoryBroker({ system: options.system }));
  await using mesh = await connect({ ...options, broker });
  assert.equal((await mesh.publish("a", {})).accepted, 0);
});

test("a pod may use the files that it names", async () => {
  const brokers = [{ MUON_BROKER: `sqlite:${folder}/named.db` }, {
    MUON_BROKER_ADDRESS: `${folder}/named.db`,
  }];
  for (const broker of brokers) {
    const options = await processWith({ ...POD, ...broker, MUON_KV: `sqlite:${folder}/own.db` });
    Object.defineProperty(options.registry, "name", { value: "file" });
    await using mesh = await connect(options);
    await mesh.use(sold).set("tea", 1);
    await mesh.publish("a", {});
    assert.deepEqual([await mesh.use(sold).get("tea"), mesh.broker.name], [1, "sqlite"]);
  }
});

test("in a pod and on Deno Deploy, a config without a named store reads only its variables", async () => {
  const prices = config("prices", z.object({ discount: z.number() }));
  for (const platform of [POD, { DENO_DEPLOY: "true" }]) {
    const options = await processWith({ ...platform, PRICES_DISCOUNT: "0.3" });
    await using service = createService({ ...options, name: "shop", uses: [prices] });
    await service.start();
    assert.deepEqual(await service.use(prices).get(), { discount: 0.3 });
    await assert.rejects(async () => await service.use(configStore).read("prices"), /default store/);
  }
});

test("in a pod, a config reads the store that is named, also if it is named only for configs", async () => {
  const prices = config("prices", z.object({ discount: z.number().default(0) }));
  for (const MUON_KV of [`sqlite:${folder}/all.db`, `muon.config=sqlite:${folder}/configs.db`]) {
    const options = await processWith({ ...POD, MUON_KV });
    await using mesh = await connect(options);
    await mesh.use(configStore).create("prices", { discount: 0.5 }, { author: "ada" });
    assert.deepEqual(await mesh.use(prices).get(), { discount: 0.5 });
  }
});

test("errors advise sqlite only in a process that is meant for one host", async () => {
  for (
    const [variables, registry, isForOneHost] of [[{}, "memory", true], [POD, "memory", false], [
      {},
      "gossip",
      false,
    ]]
  ) {
    const options = await processWith({ ...variables, MUON_BROKER: "http", MUON_KV: "ring:" });
    Object.defineProperty(options.registry, "name", { value: registry });
    await using service = createService({ ...options, name: "stock" })
      .subscribe("a", () => {}, { queue: "stock", durable: true });
    await using mesh = await connect(options);
    const failures = [
      () => service.start(),
      () => mesh.publish("a", {}, { delay: 1_000 }),
      () => Array.fromAsync(mesh.read("a")),
      () => mesh.broker.subscribe("a", () => {}, { durable: true }),
      () => Array.fromAsync(mesh.use(table("books", z.object({ title: z.string() }))).find({})),
      () => mesh.use(lock("stock")).acquire(),
    ];
    for (const fail of failures) {
      const message = await Promise.resolve().then(fail).then(() => "no error", (error) => error.message);
      assert.match(message, /postgres/);
      assert.equal(message.includes("sqlite"), isForOneHost, message);
      if (!isForOneHost) assert.doesNotMatch(message, /memory/);
    }
  }
});
