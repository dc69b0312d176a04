// test: every runtime
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { deserialize, serialize } from "node:v8";
import { createSystem } from "../../../adapters/node/mod.ts";
import { type KvPackage, openNpmKv } from "../../../adapters/machine/kv.ts";
import { createDenoKvRegistry } from "../../../runtime/registry/denokv/denokv.ts";
import { currentRuntime } from "../../../tools/runtimes.ts";
import { greeter } from "../../../testing/conformance/registry.ts";
import { spawnOn } from "../../support/processes.ts";

const PROGRAM = "tests/fixtures/registrant.ts";

test("a KV file that another process has locked is waited for until a timeout", async () => {
  const home = await mkdtemp(join(tmpdir(), "muon-registries-"));
  const address = join(home, "registry.db");
  const system = createSystem();
  const open = (timeout: number) => createDenoKvRegistry({ system, kv: openNpmKv, address, timeout });
  {
    await using patient = open(20_000);
    await using hasty = open(300);
    await using reader = open(20_000);
    const nodes = async () =>
      (await reader.getService("greeter")).flatMap(({ nodes }) => nodes.map(({ id }) => id));
    await patient.register(greeter("1", "a"), { ttl: 60_000 });
    assert.deepEqual(await nodes(), ["a"]);
    await using locker = spawnOn("node", "tests/fixtures/locker.ts", { args: [address] });
    locker.write("lock\n");
    await locker.ready(/^lock done$/m);
    const late = patient.register(greeter("1", "b"), { ttl: 60_000 });
    await assert.rejects(hasty.register(greeter("1", "c"), { ttl: 60_000 }), /\[unavailable\].*registry\.db/);
    assert.deepEqual(await nodes(), ["a"], "it can be read meanwhile");
    locker.write("let go\n");
    await late;
    assert.ok((await nodes()).includes("b"));
  }
  await rm(home, { recursive: true });
});

test("a service that systemd started and a client in a login shell find each other without a setting", async () => {
  const home = await mkdtemp(join(tmpdir(), "muon-registries-"));
  const start = (id: string, env: Readonly<Record<string, string>>) =>
    spawnOn(currentRuntime(), PROGRAM, { args: ["file", "default", id], env: { TMPDIR: home, ...env } });
  try {
    await using service = start("service", { XDG_RUNTIME_DIR: "" });
    await service.ready(/^found service\.$/m);
    await using client = start("client", { XDG_RUNTIME_DIR: join(home, "session") });
    await client.ready(/^found client service\.$/m);
  } finally {
    await rm(home, { recursive: true, force: true });
  }
});

test("a process that opens a KV file twice keeps its locks, so no other process deletes its writes", async () => {
  const home = await mkdtemp(join(tmpdir(), "muon-registries-"));
  const address = join(home, "kv.db");
  const { openKv }: KvPackage = await import("@deno/kv");
  const own = await openKv(address, { encodeV8: serialize, decodeV8: (bytes) => deserialize(bytes) });
  const second = await openNpmKv(address);
  // Without those locks, a visitor takes itself for the last user of the file, and deletes the write-ahead log.
  for (const orders of [1, 2, 3]) {
    await own.set(["orders", orders], Uint8Array.of(1));
    await using visitor = spawnOn("bun", "tests/fixtures/deno_kv_visitor.ts", { args: [address] });
    assert.equal(await visitor.exited, 0, visitor.stderr);
    assert.equal(Number(visitor.stdout), orders);
  }
  own.close();
  second.close();
  await rm(home, { recursive: true });
});
