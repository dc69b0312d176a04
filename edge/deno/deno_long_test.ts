// test: once
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { realLimit } from "../../testing/conformance/real_time.ts";
import { spawnInstance } from "../../tests/support/deno_deploy.ts";
import { NEEDS_POSIX } from "../../tests/support/systems.ts";
import { denoServe } from "../../tests/support/deno_serve.ts";

test("Deno.cron starts a job that no request has woken", { timeout: 120_000 }, async () => {
  await using stack = new AsyncDisposableStack();
  const folder = stack.adopt(
    await mkdtemp(join(tmpdir(), "muon-deno-")),
    (path) => rm(path, { recursive: true }),
  );
  const counter = stack.use(await denoServe("Counter", folder));
  let ticks = 0;
  for await (const line of counter.lines()) if (line.startsWith("tick") && ++ticks === 3) break;
  assert.equal(ticks, 3, counter.stderr);
});

test("Deno.cron lets denoDeploy run a job, and its open call does not hold up the stop", {
  skip: NEEDS_POSIX,
}, async () => {
  await using ticker = await spawnInstance("tests/fixtures/edge/on_deploy.ts", {
    flags: ["--unstable-cron"],
    env: { ENTRY: "job", DENO_DEPLOY: "true", MUON_KV: "memory:", MUON_BROKER: "memory" },
  });
  await ticker.ready(/(ticked\n){3}/, realLimit(120_000));
  await ticker.sleep();
});
