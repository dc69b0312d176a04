/**
 * Measures how long a page of a queue's waiting events takes, with 1,000 and with 100,000 of them. Half are retries, and
 * half are unread.
 *
 *   waiting_events.ts [sqlite] [postgres] [redis]
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { createService, type Queue, SILENT } from "../mod.ts";
import { startServer } from "../tools/servers/server.ts";
import { loop } from "./load.ts";

const DAY = 86_400_000;
const SAMPLES = 101;

/** Returns the median time of a page of 50 events, in ms. */
async function timeOfPage(queue: Queue, after: string | undefined): Promise<string> {
  const times: number[] = [];
  while (times.length < SAMPLES) {
    const startedAt = performance.now();
    await queue.waiting({ after });
    times.push(performance.now() - startedAt);
  }
  return times.sort((a, b) => a - b)[SAMPLES >> 1]!.toFixed(2);
}

async function measure(broker: string, events: number): Promise<string> {
  const topic = `job.${events}`;
  let failedCount = 0;
  await using service = createService({
    name: "bench",
    registry: "memory",
    transport: "memory",
    broker,
    log: SILENT,
  });
  await service.subscribe(topic, () => (failedCount++, { retry: DAY }), { queue: "jobs" }).start();
  const queue = service.queue(topic, "jobs");
  const publishHalf = () =>
    loop(async () => void await service.publish(topic, { to: "ada" }), events / 2, { inflight: 250 });
  await publishHalf();
  while (failedCount < events / 2) await sleep(10);
  await queue.pause();
  await publishHalf();
  let lateCursor: string | undefined;
  for (let page = 0; page < 9; page++) {
    for (let left = events / 10; left > 0; left -= 1_000) {
      lateCursor = (await queue.waiting({ after: lateCursor, limit: Math.min(left, 1_000) })).next;
    }
  }
  return `first page ${await timeOfPage(queue, undefined)} ms, late page ${await timeOfPage(
    queue,
    lateCursor,
  )} ms`;
}

const folder = await mkdtemp(join(tmpdir(), "muon-bench-"));
for (const name of process.argv.length > 2 ? process.argv.slice(2) : ["sqlite", "postgres", "redis"]) {
  await using server = name === "postgres" || name === "redis" ? await startServer(name) : undefined;
  const broker = server?.url ?? `sqlite://${join(folder, "events.db")}`;
  for (const events of [1_000, 100_000]) {
    console.log(`${name}, ${events} events: ${await measure(broker, events)}`);
  }
}
await rm(folder, { recursive: true });
