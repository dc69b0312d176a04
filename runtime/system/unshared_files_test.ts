import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { z } from "zod";
import { connect, createService, jsonLogger, system } from "../../mod.ts";
import { kv, lock, table } from "../../os/mod.ts";
import { runMuon } from "../../tests/support/command.ts";
import { createMemoryRegistry } from "../registry/memory.ts";
import { hasUnsharedFiles } from "./unshared_files.ts";

const POD = { KUBERNETES_SERVICE_HOST: "127.0.0.1" };
const folder = mkdtempSync(join(tmpdir(), "muon-unshared-"));
after(() => rmSync(folder, { recursive: true, force: true }));
const sold = kv("sold", z.number());

/** Returns the options of a process with these variables, and the flags that its warnings name. */
async function processWith(variables) {
  const real = await system();
  const platform = Object.create(real.platform, {
    env: { value: (name) => variables[name] },
    stateDirectory: { value: folder },
  });
  const lines: string[] = [];
  const log = jsonLogger((line) => lines.push(line));
  return {
    options: { system: { ...real, platform }, log, registry: createMemoryRegistry({ system: real }) },
    warned: () => lines.flatMap((line) => /"warn".*set (--kv|--broker) /.exec(line)?.[1] ?? []),
  };
}

test("files are unshared in a pod, and beyond loopback with a registry for several hosts", () => {
  const rows = [
    [true, POD, "file", undefined],
    [true, {}, "gossip", "0.0.0.0"],
    [true, {}, "denokv https://kv.example", "10.0.0.1"],
    [false, {}, "denokv ./registry.db", "0.0.0.0"],
    [false, {}, "gossip", "127.0.0.1"],
    [false, {}, "etcd", undefined],
    [false, {}, "file", "0.0.0.0"],
    [false, {}, "memory", "0.0.0.0"],
  ];
  for (const [expected, variables, registry, listensOn] of rows) {
    const [name, address] = registry.split(" ");
    const found = hasUnsharedFiles({ env: (key) => variables[key] }, {
      registry: { name, address },
      listensOn,
    });
    assert.equal(found, expected, `${registry} ${listensOn}`);
  }
});

test("a pod warns once of each default file when it uses the file, and so does muon doctor", async () => {
  const { options, warned } = await processWith({ ...POD, MUON_BROKER: "sqlite" });
  await using service = createService({ ...options, name: "stock" });
  await service.start();
  const doctor = () =>
    runMuon("doctor", { code: { registry: options.registry, settings: { kv: "memory" } } });
  assert.doesNotMatch(await doctor(), /pods/);
  assert.deepEqual(warned(), []);
  for (const count of [1, 2]) await service.use(sold).set("tea", count);
  assert.deepEqual(warned(), ["--kv"]);
  for (const topic of ["a", "b"]) await service.publish(topic, {});
  assert.deepEqual(warned(), ["--kv", "--broker"]);
  assert.match(
    await doctor(),
    /stock: the default store .*\n.*--kv[^]*stock: the default file .*\n.*--broker/,
  );
});

test("a script on Deno Deploy that falls back to a default file warns, and names DATABASE_URL", async () => {
  for (const variable of ["DENO_DEPLOY", "DENO_DEPLOYMENT_ID"]) {
    const { options } = await processWith({ [variable]: "true", MUON_BROKER: "sqlite" });
    const lines = [];
    await using mesh = await connect({ ...options, log: jsonLogger((line) => lines.push(JSON.parse(line))) });
    await mesh.use(sold).set("tea", 1);
    await mesh.publish("a", {});
    const warnings = lines.filter(({ level }) => level === "warn").map(({ message }) => message);
    assert.deepEqual(warnings.flatMap((warning) => /set (\w+) to .*DATABASE_URL/.exec(warning)?.[1] ?? []), [
      "MUON_KV",
      "MUON_BROKER",
    ]);
  }
});

test("a service warns if it listens beyond loopback with a registry for several hosts", async () => {
  for (const [address, expected] of [["127.0.0.1:0", []], ["0.0.0.0:0", ["--kv", "--broker"]]]) {
    const { options, warned } = await processWith({ MUON_BROKER: "sqlite" });
    Object.defineProperty(options.registry, "name", { value: "company" });
    // With this transport and broker, the service opens no port.
    await using service = createService({
      ...options,
      name: "stock",
      transport: "memory",
      address,
      insecure: true,
      uses: [sold],
    }).subscribe("a", () => {}, { queue: "stock" });
    await service.start();
    assert.deepEqual(warned(), expected);
  }
});

test("an explicit path silences the warnings", async () => {
  const files = { MUON_KV: `sqlite:${folder}/own.db`, MUON_BROKER: `sqlite:${folder}/own_events.db` };
  const { options, warned } = await processWith({ ...POD, ...files });
  await using mesh = await connect(options);
  await mesh.use(sold).set("tea", 1);
  await mesh.publish("a", {});
  assert.deepEqual(warned(), []);
});

test("errors advise sqlite only in a process that is meant for one host", async () => {
  for (
    const [variables, registry, isForOneHost] of [[{}, "memory", true], [POD, "memory", false], [
      {},
      "gossip",
      false,
    ]]
  ) {
    const { options } = await processWith({ ...variables, MUON_BROKER: "http", MUON_KV: "ring:" });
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
