/**
 * Publishes events for a queue without members, and then handles them: first a tenth, then all.
 *
 *   backlog.ts <broker>
 */
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { createService, SILENT } from "../../mod.ts";
import { EVENT, TOPIC } from "../events/events.ts";
import { loop, measure, settings, usage } from "../load.ts";

const { address, calls, inflight } = settings();
const options = {
  registry: "memory",
  transport: "memory",
  broker: `${process.argv[2]}://${address}`,
  log: SILENT,
};
const publisher = createService({ ...options, name: "publisher" });

async function drain(events: number): Promise<void> {
  let handled = 0;
  await using service = createService({ ...options, name: "bench" })
    .subscribe(TOPIC, () => void handled++, { queue: "bench", durable: false });
  await service.start();
  while (handled < events) await sleep(10);
}

/** Returns the most memory that the process had, in bytes. */
async function peakWith(events: number): Promise<number> {
  let peak = usage().memory;
  const timer = setInterval(() => peak = Math.max(peak, usage().memory), 100);
  await loop(async () => void await publisher.publish(TOPIC, EVENT), events, { inflight });
  await drain(events);
  clearInterval(timer);
  return peak;
}

await publisher.start();
await drain(0);
const tenth = await peakWith(Math.ceil(calls / 10));
await measure(async () => ({ tenth, whole: await peakWith(calls) }));
