/** A node's speed as finished runs pile up, and its memory and speed beside ten times as many waiting runs. */
import process from "node:process";
import postgres from "postgres";
import { loop, measure, settings } from "../load.ts";
import { collect } from "../memory/watched.ts";
import { startCounter } from "./counter.ts";

const { address, calls, inflight } = settings();
/** Number of runs over which a rate is measured. */
const WINDOW = Math.ceil(calls / 10);
const url = `postgres://postgres@${address}/postgres`;
const counter = await startCounter(url);
const sql = postgres(url, { max: 1 });
let started = 0;

await rateOf(WINDOW / 2);
await counter.rest("waiting").start(30 * 86_400_000);
await measure(async () => {
  const first = await rateOf(WINDOW);
  const before = memory();
  await rateOf(calls - WINDOW);
  const last = await rateOf(WINDOW);
  await copyWaitingRun(10 * calls);
  return { first, last, beside: await rateOf(WINDOW), memory: memory() - before };
});

/** Each run is parked and found again, so it leaves as many deleted keys as a longer run does. */
async function rateOf(runs: number): Promise<number> {
  const began = performance.now();
  await loop(
    async () => {
      const run = counter.rest(`run-${started++}`);
      await run.start(1);
      await run.result();
    },
    runs,
    { inflight },
  );
  return runs / (performance.now() - began) * 1_000;
}

/** Copies the rows of the waiting run. Starting as many runs would take a quarter of an hour. */
async function copyWaitingRun(copies: number): Promise<void> {
  await sql`INSERT INTO muon_kv (key, value, revision)
    SELECT replace(key, '/waiting', '/waiting-' || n), value, revision FROM muon_kv, generate_series(1, ${copies}) n
    WHERE key LIKE 'muon.flow/%/waiting%' AND value IS NOT NULL`;
  const { state } = await counter.rest(`waiting-${copies}`).status();
  if (state !== "waiting") throw new Error(`a copied run is ${state}`);
}

function memory(): number {
  collect();
  const { heapUsed, external } = process.memoryUsage();
  return heapUsed + external;
}
