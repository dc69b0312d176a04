/**
 * Measures how soon this process notices what another one does in a store.
 *
 *   load.ts sqlite|redis|postgres
 */
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { lock } from "../../os/mod.ts";
import { spawnOn } from "../../tests/processes.ts";
import { currentRuntime } from "../../tools/runtimes.ts";
import { bucket, meshOn } from "../buckets/store.ts";
import { measure, percentiles, settings } from "../load.ts";

const TTL = 1_000;
const { calls, directory, address } = settings();
const url = { sqlite: `sqlite:${directory}/kv.db`, redis: `redis://${address}` }[process.argv[2]!] ??
  `postgres://${address}`;
const leader = (await meshOn(url)).use(lock("leader"));
const changes = (await bucket(url)).watch("1")[Symbol.asyncIterator]();
await changes.next();
const holder = spawnOn(currentRuntime(), "bench/locks/holder.ts", { args: [url, String(TTL)] });
const responses = holder.lines();

function ask(line: string): Promise<unknown> {
  holder.write(`${line}\n`);
  return responses.next();
}

/** Returns the time from a request to the other process until its effect here, in ms. */
async function delay(line: string, effect: Promise<unknown>): Promise<number> {
  await sleep(20);
  const began = performance.now();
  await Promise.all([ask(line), effect]);
  return performance.now() - began;
}

await measure(async () => {
  const [seen, handed] = [new Float64Array(calls), new Float64Array(calls)];
  for (let n = 0; n < calls; n++) {
    await ask("acquire");
    seen[n] = await delay("set", changes.next());
    const waiting = leader.acquire();
    handed[n] = await delay("release", waiting);
    await (await waiting).release();
  }
  // The worst case: the whole time to live is left.
  await ask("acquire");
  holder.signal("SIGKILL");
  const killed = performance.now();
  await leader.acquire();
  return {
    change: percentiles(seen).p50,
    handover: percentiles(handed).p50,
    takeover: performance.now() - killed - TTL,
  };
});
