/**
 * Reads the messages of a stream.
 *
 * @module
 */

import type { ConsumerConfig, JsMsg } from "@nats-io/jetstream";
import type { ReadFrom, ReadOptions } from "../../model/event.ts";
import type { JetStream } from "./streams.ts";

/** Number of messages that are fetched in advance. */
const AHEAD = 256;

/** Returns the messages of a stream, oldest first. `subject`: only those with this subject. */
export async function* readStream(
  { client }: JetStream,
  stream: string,
  { from = "first", follow = false, signal, subject }: ReadOptions & { readonly subject?: string },
): AsyncGenerator<JsMsg, void> {
  const consumer = await client.consumers.get(stream, {
    ...startOf(from),
    ...(subject === undefined ? {} : { filter_subjects: subject }),
  });
  const { num_pending } = await consumer.info(true);
  if (signal?.aborted || (num_pending === 0 && !follow)) return;
  const messages = await consumer.consume({ max_messages: AHEAD });
  const stop = (): void => void messages.close();
  signal?.addEventListener("abort", stop, { once: true });
  try {
    for await (const message of messages) {
      if (signal?.aborted) return;
      yield message;
      if (!follow && message.info.pending === 0) return;
    }
  } finally {
    signal?.removeEventListener("abort", stop);
    await messages.close();
    await consumer.delete().catch(() => {}); // The server deletes it after a while.
  }
}

/**
 * Returns when a message was stored, in ms since the epoch. The package's own `time` comes from a float, and may be
 * rounded up: reading from that time would skip the message.
 */
export function timeOf({ timestampNanos }: Pick<JsMsg, "timestampNanos">): number {
  return Number(timestampNanos / 1_000_000n);
}

/** Where a consumer starts. */
export function startOf(
  from: ReadFrom = "new",
): Pick<ConsumerConfig, "deliver_policy" | "opt_start_seq" | "opt_start_time"> {
  if (from === "new") return { deliver_policy: "new" };
  if (from === "first") return { deliver_policy: "all" };
  if ("after" in from) return { deliver_policy: "by_start_sequence", opt_start_seq: Number(from.after) + 1 };
  return { deliver_policy: "by_start_time", opt_start_time: new Date(from.time).toISOString() };
}
