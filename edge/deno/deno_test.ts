// test: once
// test: heavy
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { until } from "../../testing/conformance/real_time.ts";
import { denoServe } from "../../tests/support/deno_serve.ts";

const folder = await mkdtemp(join(tmpdir(), "muon-deno-"));
after(() => rm(folder, { recursive: true, force: true }));

const serve = (service: string, flags?: string[]) => denoServe(service, folder, flags);

test("services on deno serve find each other, share a store, and run a job once for each time", async () => {
  await using front = await serve("Front");
  await using first = await serve("Counter");
  await using second = await serve("Counter");
  for (const counter of [first, second]) assert.equal((await counter.get("/healthz")).status, 200);
  const ticks = () =>
    Array.from((first.stdout + second.stdout).matchAll(/tick (\d+)\n/g), ([, time]) => Number(time));
  await until(() => ticks().length >= 3);
  for (let n = 1; n <= 6; n++) assert.equal(await (await front.get("/add")).text(), `${n}`);
  assert.equal(new Set(ticks()).size, ticks().length);
  assert.ok(ticks().every((time) => time % 500 === 0));
});

test("what Deno lacks fails the first request, with what to add", async () => {
  await using plain = await serve("Counter", ["--unstable-kv"]);
  assert.equal((await plain.get("/healthz")).status, 500);
  await plain.ready(/Add to deno.json: "unstable": \["kv", "cron"\]/);
  await using rows = await serve("Rows");
  assert.equal((await rows.get("/healthz")).status, 500);
  await rows.ready(/The store deno cannot search tables.*denoDeploy/);
});
