/** The caches in real processes: a Bun binary, members on three runtimes, and a member that is killed. */
// test: once
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { z } from "zod";
import { connect, SILENT } from "../../../mod.ts";
import { kv } from "../../../os/mod.ts";
import file from "../../../runtime/registry/file/file.ts";
import { without } from "../../../tools/programs.ts";
import { binaryOf, ROOT, RUNTIMES } from "../../../tools/runtimes.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { spawnOn, spawnProgram } from "../../support/processes.ts";
import { recovered } from "../../support/faulty_store.ts";

const MEMBER = "tests/fixtures/cache_member.ts";
const folder = mkdtempSync(join(tmpdir(), "muon-caches-"));
const binary = join(folder, "member");
before(() => {
  const args = ["build", "--compile", join(ROOT, MEMBER), "--outfile", binary];
  execFileSync(binaryOf("bun"), args, { cwd: folder, stdio: "pipe" });
});
after(() => rmSync(folder, { recursive: true }));

function envOf(url: string) {
  const registry = mkdtempSync(join(folder, "registry-"));
  return { MICRO_KV: `memory:,pages=${url}`, MICRO_BROKER: "memory", MICRO_REGISTRY_ADDRESS: registry };
}

for (const name of ["memcached", "ring"]) {
  test(`${name}: a binary writes, and a reader ends by itself`, { skip: without("memcached") }, async () => {
    await using server = await startServer("memcached");
    const env = envOf(name === "ring" ? "ring:shop" : server.url);
    await using member = spawnProgram(binary, { cwd: folder, env });
    await member.ready(/serving/);
    for (const runtime of RUNTIMES) {
      await using reader = spawnOn(runtime, "tests/fixtures/cache_reader.ts", { env });
      assert.equal(await reader.exited, 0, reader.stderr);
      assert.equal(reader.stdout, `${member.pid}\n`);
    }
  });
}

test("members on three runtimes share a ring, and the others take over from one that is killed", async () => {
  const env = envOf("ring:shop");
  await using stack = new AsyncDisposableStack();
  const members = RUNTIMES.map((runtime) => stack.use(spawnOn(runtime, MEMBER, { env })));
  for (const member of members) await member.ready(/serving/);
  const registry = file({ address: env.MICRO_REGISTRY_ADDRESS });
  await using mesh = await connect({
    registry,
    broker: "memory",
    log: SILENT,
    settings: { kv: "ring:shop" },
  });
  const pages = mesh.use(kv("pages", z.string()));
  const keys = Array.from({ length: 600 }, (_, n) => String(n));
  const kept = async () =>
    (await Promise.all(keys.map((key) => recovered(() => pages.get(key))))).filter(Boolean).length;
  for (const key of keys) await pages.set(key, key);
  assert.equal(await kept(), keys.length);
  await members[0]!.stop("SIGKILL");
  const left = await kept();
  assert.ok(left > 330 && left < 470, `${left}`);
  for (const key of keys) await pages.set(key, key);
  assert.equal(await kept(), keys.length);
});
