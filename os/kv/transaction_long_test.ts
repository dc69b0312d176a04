/** Transactions of three processes, one on each runtime, that are killed again and again. */
// test: once
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import { connect, SILENT } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { spawnOn } from "../../tests/support/processes.ts";
import { without } from "../../tools/programs.ts";
import { ROOT, RUNTIMES } from "../../tools/runtimes.ts";
import { DENOKV_TOKEN } from "../../tools/servers/denokv.ts";
import { startServer } from "../../tools/servers/server.ts";
import { kv } from "../mod.ts";

const env = { DENO_KV_ACCESS_TOKEN: DENOKV_TOKEN };
Object.assign(process.env, env);

for (const engine of ["sqlite", "postgres", "redis", "denokv"]) {
  const skip = engine !== "sqlite" && without(engine);
  test(`${engine}: each transfer happens whole and at most once, and no write skew occurs`, {
    skip,
    timeout: 600_000,
  }, async () => {
    await using stack = new AsyncDisposableStack();
    const folder = stack.adopt(
      mkdtempSync(join(tmpdir(), "muon-")),
      (path) => rmSync(path, { recursive: true }),
    );
    const url = engine === "sqlite"
      ? `sqlite:${join(folder, "kv.db")}`
      : stack.use(await startServer(engine)).url;
    let output = "";
    await Promise.all(RUNTIMES.map(async (runtime) => {
      for (let life = 0; life < 5; life++) {
        await using program = spawnOn(runtime, join(ROOT, "tests/fixtures/transfers.ts"), {
          args: [url, `${runtime}${life}`],
          env,
        });
        await program.ready(/confirmed/);
        await sleep(2_000 + 137 * life);
        await program.stop("SIGKILL");
        output += program.stdout;
      }
    }));
    assert.equal(/WRONG.*/.exec(output)?.[0], undefined);

    const mesh = stack.use(await connect({ ...inMemory(), log: SILENT, settings: { kv: url } }));
    // This commit comes after those that the killed processes had sent.
    await mesh.use(kv("end", z.int())).set("end", 1);
    const all = async (name) =>
      new Map(await Array.fromAsync(mesh.use(kv(name, z.any())).list(), ({ key, value }) => [key, value]));
    const receipts = await all("receipts");
    for (const [, id] of output.matchAll(/confirmed (\S+)\./g)) assert.ok(receipts.has(id), id);
    const expected = [0, 0, 0, 0];
    for (const [from, to] of receipts.values()) {
      expected[from]--;
      expected[to]++;
    }
    assert.deepEqual([...(await all("accounts")).values()], expected);
    console.log(`${engine}: ${receipts.size} transfers`);
  });
}
