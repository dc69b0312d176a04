/**
 * Sends the service `busy` more calls than its thread can handle, and reports what became of them.
 *
 * @module
 */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, SILENT } from "../../mod.ts";
import { until } from "../../testing/conformance/real_time.ts";
import type { Runtime } from "../../tools/runtimes.ts";
import { spawnOn } from "./processes.ts";

/** Timeout of the calls, in ms. */
export const TIMEOUT = 2_000;
/** Times from the start of the peak, in ms. The node has until `settled` to notice it, and until `recovered` after it. */
const TIMES = { settled: 4_000, peakEnd: 9_000, recovered: 12_000, end: 13_000 };

/** Starts the node and a caller. With `gateway`, `url` is that of a `muon api` with these flags in front of the node. */
export async function startBusy(
  runtime: Runtime,
  { transport = "ws", gateway }: { transport?: string; gateway?: string[] } = {},
) {
  await using stack = new AsyncDisposableStack();
  const folder = mkdtempSync(join(tmpdir(), "muon-peak-"));
  stack.defer(() => rmSync(folder, { recursive: true }));
  const env = { MUON_REGISTRY: "file", MUON_REGISTRY_ADDRESS: folder, MUON_BROKER: "memory" };
  const args = ["--transport", transport, "--server_address", "127.0.0.1:0"];
  const node = stack.use(spawnOn(runtime, "tests/fixtures/busy.ts", { env, args }));
  const mesh = stack.use(
    await connect({ registry: `file://${folder}`, broker: "memory", log: SILENT, transport }),
  );
  await until(() => mesh.call("busy", "Busy.Ping").then(() => true, () => false));
  let url = `http://${/127[\d.]+:\d+/.exec(node.stdout + node.stderr)?.[0]}`;
  if (gateway !== undefined) {
    const args = ["api", "--api_address", "127.0.0.1:0", ...gateway];
    [url] = await stack.use(spawnOn(runtime, "toolkit/cli/muon.ts", { env, args })).ready(
      /http:\/\/127[\d.:]+/,
    );
    await until(async () => (await (await fetch(`${url}/ping`)).text()).includes("pong"));
  }
  return Object.assign(stack.move(), { node, mesh, url });
}

/** Calls `send` at a steady rate, whether earlier calls are answered or not. It gets the time since the start, in ms. */
async function sendEvery(
  interval: (at: number) => number,
  send: (at: number) => Promise<unknown>,
): Promise<void> {
  const began = performance.now();
  const sent: Promise<unknown>[] = [];
  for (let at = 0; at < TIMES.end; at += interval(at)) {
    const early = began + at - performance.now();
    if (early > 0) await sleep(early);
    sent.push(send(at));
  }
  await Promise.all(sent);
}

/**
 * Sends a peak, and then a fifth of what the node can handle.
 *
 * @param work Makes a call, and returns how long its handler has held the thread.
 * @param options `holds`: that time as it is planned. `load`: the peak, as a multiple of the node's capacity. `probes`:
 * other calls, which are made ten times a second.
 * @returns Shares from 0 to 1: of the node's time that went to answered calls, of calls that were answered after the peak,
 * and of each probe's calls that were answered during the peak. `errors` has the errors of the peak, and
 * `sent` counts all calls of `work`.
 */
export async function sendPeak(
  work: () => Promise<number>,
  { holds, load, probes }: { holds: number; load: number; probes: Record<string, () => Promise<unknown>> },
) {
  const isMeasured = (at: number) => at >= TIMES.settled && at < TIMES.peakEnd;
  const errors: unknown[] = [];
  const after: boolean[] = [];
  const probed = new Map(Object.keys(probes).map((name) => [name, [] as boolean[]]));
  const began = performance.now();
  let useful = 0;
  let sent = 0;
  await Promise.all([
    sendEvery((at) => at < TIMES.peakEnd ? holds / load : holds * 5, async (at) => {
      sent++;
      try {
        const held = await work();
        if (isMeasured(performance.now() - began)) useful += held;
        if (at >= TIMES.recovered) after.push(true);
      } catch (error) {
        if (isMeasured(at)) errors.push(error);
        if (at >= TIMES.recovered) after.push(false);
      }
    }),
    ...Object.entries(probes).map(([name, probe]) =>
      sendEvery(() => 100, async (at) => {
        const isAnswered = await probe().then(() => true, () => false);
        if (isMeasured(at)) probed.get(name)!.push(isAnswered);
      })
    ),
  ]);
  const share = (results: boolean[]) => results.filter(Boolean).length / results.length;
  return {
    useful: useful / (TIMES.peakEnd - TIMES.settled),
    recovered: share(after),
    probes: Object.fromEntries([...probed].map(([name, results]) => [name, share(results)])),
    errors,
    sent,
  };
}
