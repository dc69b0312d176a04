/** Load weights with real processes: `muon os`, and nodes on three runtimes, of which one needs four times the CPU. */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { connect } from "../../mod.ts";
import { spawnOn } from "../../tests/support/processes.ts";
import { currentRuntime, RUNTIMES } from "../../tools/runtimes.ts";
import { routed, router } from "../mod.ts";

test("with muon os running, the node that needs four times the CPU gets fewer calls", async () => {
  await using stack = new AsyncDisposableStack();
  const folder = stack.adopt(
    await mkdtemp(join(tmpdir(), "muon-load-")),
    (path) => rm(path, { recursive: true }),
  );
  const [registryAddress, kv] = [join(folder, "nodes"), `sqlite:${folder}/kv.db`];
  const env = { MUON_REGISTRY_ADDRESS: registryAddress, MUON_KV: kv, MUON_BROKER: "memory" };
  for (const runtime of RUNTIMES) {
    const COST = runtime === currentRuntime() ? "20" : "5";
    await stack.use(spawnOn(runtime, "tests/fixtures/os/worker.ts", { env: { ...env, COST } })).ready(
      /started/,
    );
  }
  const mesh = stack.use(
    await connect({ registryAddress, broker: "memory", settings: { kv }, callInterceptors: [routed] }),
  );
  /** Makes up to 50 calls a second without waiting for responses, and returns the slow node's share. */
  const load = async (title: string) => {
    const times: number[] = [];
    const calls: Promise<number>[] = [];
    for (; calls.length < 800; await setTimeout(20)) {
      const start = performance.now();
      calls.push(
        mesh.call<number>("worker", "Worker.Run", undefined, { timeout: 120_000 }).finally(() =>
          times.push(performance.now() - start)
        ),
      );
    }
    const share = (await Promise.all(calls)).filter((cost) => cost === 20).length / calls.length;
    const p99 = times.sort((a, b) => a - b)[0.99 * times.length]!;
    console.log(`${title}: slow node ${Math.round(100 * share)} %, p99 ${Math.round(p99)} ms`);
    return share;
  };
  assert.ok(await load("without weights") > 0.27);
  await stack.use(spawnOn(currentRuntime(), "toolkit/cli/muon.ts", { args: ["os", "router"], env })).ready(
    /muon os on/,
  );
  await load("while it measures");
  assert.ok(await load("with weights") < 0.2, JSON.stringify(await mesh.use(router).stats("worker")));
});
