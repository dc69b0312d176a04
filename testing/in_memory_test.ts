import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { z } from "zod";
import { connect, createService, jsonLogger, type Mesh, type MeshOptions, SILENT, system } from "../mod.ts";
import { databases } from "../os/db/databases.ts";
import { kv } from "../os/mod.ts";
import { UserKey } from "../runtime/base/system/user_key.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../testing.ts";
import { spawnOn } from "../tests/support/processes.ts";
import { currentRuntime } from "../tools/runtimes.ts";

const root = await mkdtemp(join(tmpdir(), "muon-in-memory-"));
after(() => rm(root, { recursive: true, force: true }));

const real = await system();
const counts = kv("counts", z.number());
const userKey = { name: "key", open: ({ system }: { system: typeof real }) => new UserKey(system) };

/** This machine, with the user's data in paths that begin with `real`. */
function machine({ args = [] as string[], env = {} as Record<string, string> } = {}) {
  const platform = {
    ...real.platform,
    stateDirectory: join(root, "real-state"),
    runtimeDirectory: join(root, "real-run"),
    openDenoKv: (path = join(root, "real-deno.db")) => real.platform.openDenoKv!(path),
    args,
    env: (name: string) => env[name],
  };
  return { system: { ...real, platform }, log: SILENT };
}

async function count(options: MeshOptions, key = "n") {
  await using mesh = await connect(options);
  return await mesh.use(counts).update(key, (n = 0) => n + 1);
}

async function useEverything(mesh: Mesh) {
  await mesh.use(counts).set("used", 1);
  await mesh.use(databases).of("rows").ready();
  await mesh.publish("used", {});
  await mesh.registry.listServices();
  await mesh.use(userKey).proofFor("node");
  assert.deepEqual((await readdir(root)).filter((name) => /^real(?!-run-test-)/.test(name)), []);
}

const outside = {
  kv: `sqlite:${root}/real-kv.db`,
  db: `sqlite:${root}/real-db.db`,
  registry: "file",
  registry_address: `${root}/real-registry`,
  broker: `sqlite://${root}/real-events.db`,
};
const variables = (prefix: string) =>
  Object.fromEntries(Object.entries(outside).map(([name, value]) => [prefix + name.toUpperCase(), value]));

for (
  const [name, own] of Object.entries({
    "a setting": { settings: { database: ":memory:" } },
    "a store for one bucket": { settings: { kv: "other=memory:" } },
    "the default files": { registry: "file", broker: "sqlite", settings: { kv: "sqlite:", db: "sqlite:" } },
    "Deno's default database": { settings: { kv: "deno:" } },
    "unset options": { registry: undefined, broker: null, settings: undefined, environment: undefined },
    "variables": { environment: true },
  }) as [string, MeshOptions][]
) {
  test(`inMemory() leaves the user's data alone: ${name}, before and after it`, async () => {
    const on = machine({ env: { ...variables("MUON_"), ...variables("MICRO_") } });
    for (const options of [{ ...inMemory(), ...own, ...on }, { ...on, ...own, ...inMemory() }]) {
      await using mesh = await connect(options);
      await useEverything(mesh);
    }
    await using service = createService({ ...inMemory({ isolated: true }), ...own, ...on, name: "user" });
    await service.start();
    await useEverything(service);
  });
}

test("inMemory() ignores flags and config files that choose data, and logs that", async () => {
  const file = join(root, "muon.json");
  await writeFile(file, JSON.stringify(outside));
  const flags = Object.entries(outside).map(([name, value]) => `--${name}=${value}`);
  const cases = [[flags, 5], [["--config_file", file], 5], [["--setting", `kv=${outside.kv}`], 1]] as const;
  for (const [args, ignored] of cases) {
    const lines: string[] = [];
    await createService({
      ...inMemory(),
      ...machine({ args: [...args] }),
      log: jsonLogger((line) => lines.push(line)),
      async action(_, { connect }) {
        await using mesh = await connect();
        await useEverything(mesh);
        return false;
      },
    }).run();
    assert.equal(lines.filter((line) => line.includes("the program uses inMemory()")).length, ignored);
  }
});

test("a store that the test names is used", async () => {
  const settings = { kv: `sqlite:${root}/own.db` };
  for (const n of [1, 2]) assert.equal(await count({ ...inMemory({ isolated: true }), settings }), n);
});

test("plain calls share their data, also with settings of their own", async () => {
  assert.equal(await count(inMemory(), "shared"), 1);
  assert.equal(await count({ ...inMemory(), ...machine(), settings: { a: "b" } }, "shared"), 2);
  assert.equal(await count({ registry: "memory", settings: { kv: "memory:" } }, "shared"), 3);
});

test("an isolated result shares services, events and data with itself alone", async () => {
  for (const on of [machine(), { system: createVirtualSystem({ clock: new VirtualClock() }), log: SILENT }]) {
    const memory = { ...inMemory({ isolated: true }), ...on };
    await using service = createService({ ...memory, name: "shop" }).subscribe("sold", () => {}, {
      everyNode: true,
    });
    await service.start();
    await service.use(counts).set("n", 10);
    const seen = async (options: MeshOptions) => {
      await using mesh = await connect({ ...options, ...on });
      const nodes = await mesh.registry.getService("shop");
      return [nodes.length, (await mesh.publish("sold", {})).accepted, await mesh.use(counts).get("n")];
    };
    assert.deepEqual(await seen(memory), [1, 1, 10]);
    assert.deepEqual(await seen(inMemory({ isolated: true })), [0, 0, undefined]);
    assert.deepEqual(await seen(inMemory()), [0, 0, undefined]);
  }
});

test("its temporary directory is removed when the process ends", async () => {
  await using program = spawnOn(currentRuntime(), "tests/fixtures/leaves_files.ts");
  assert.equal(await program.exited, 0, program.stderr);
  assert.match(program.stdout, /-test-/);
  assert.equal(existsSync(program.stdout.trim()), false);
});

test("wrong options are refused", () => {
  assert.throws(() => inMemory({ isolate: true } as never), /"isolate".*isolated/);
  assert.throws(() => inMemory({ isolated: "yes" } as never), /must be a boolean/);
  assert.throws(() => inMemory(true as never), TypeError);
});

test("expiries and events for later go on with the next mesh, although a closed mesh leaves no timer", async () => {
  const virtual = new VirtualClock();
  const clock = {
    now: () => virtual.now(),
    wall: () => virtual.wall(),
    after: (ms, run) => virtual.after(ms, run),
  };
  const options = {
    ...inMemory({ isolated: true }),
    system: { ...createVirtualSystem({ clock: virtual }), clock },
  };
  const notes = kv("notes", z.int());
  for (const start of [0, 100]) {
    const first = await connect(options);
    for (const ms of [20, 10, 50]) {
      await first.use(notes).set(`${ms}`, 1, { ttl: ms });
      await first.publish("due", start + ms, { delay: ms });
    }
    await first[Symbol.asyncDispose]();
    await virtual.advance(30);
    await using second = await connect(options);
    const changes = second.use(notes).watch({ prefix: "" });
    await changes.next();
    await virtual.advance(30);
    assert.deepEqual((await changes.next()).value, { type: "delete", key: "50" });
    const events = await Array.fromAsync(second.read("due"), ({ event }) => event - start);
    assert.deepEqual(events.slice(-3), [10, 20, 50]);
  }
});
