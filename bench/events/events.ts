/**
 * The event and the load that the questions about stored events share.
 *
 * @module
 */
import { setTimeout as sleep } from "node:timers/promises";
import { loop, measure, settings } from "../load.ts";

/** The topic of all events. */
export const TOPIC = "bench.event";
/** An event of 200 bytes as JSON. */
export const EVENT = { id: "42", text: "x".repeat(179) };

let handled = 0;

/**
 * Counts an event that a subscriber has received.
 *
 * @throws {Error} If it is not {@link EVENT}.
 */
export function handle(event: unknown): void {
  if ((event as typeof EVENT).text !== EVENT.text) throw new Error(`wrong event: ${JSON.stringify(event)}`);
  handled++;
}

/** Publishes events, waits until {@link handle} has counted each once, and measures that. */
export async function publishAndHandle(publish: () => Promise<unknown>): Promise<void> {
  const { calls, inflight } = settings();
  const run = async (events: number) => {
    handled = 0;
    await loop(async () => void await publish(), events, { inflight });
    while (handled < events) await sleep(1);
    if (handled !== events) throw new Error(`${handled} deliveries of ${events} events`);
    return { calls };
  };
  await run(Math.ceil(calls / 4));
  await measure(() => run(calls));
}
