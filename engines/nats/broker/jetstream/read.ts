/**
 * Reads the messages of a stream.
 *
 * @module
 */

import type { ConsumeOptions, Consumer, ConsumerConfig, ConsumerMessages, JsMsg } from "@nats-io/jetstream";
import type { ReadFrom, ReadOptions } from "../../../../runtime/model/event.ts";
import type { JetStreamApi } from "../../client/jetstream.ts";
import type { Nats } from "../../client/nats.ts";
import { PULL_BYTES } from "./limits.ts";
import { type JetStream, NANOS } from "./streams.ts";

/** How many messages the package requests together with a number of bytes. */
const PACKAGE_BATCH = 100;
/** After how long the server deletes the consumer of a reader that is gone, in ms. */
const ABANDONED = 300_000;

/** Returns the messages of a stream, oldest first. `subject`: only those with this subject. */
export async function* readStream(
  { nats, api, jetstream }: {
    readonly nats: Nats;
    readonly api: JetStreamApi;
    readonly jetstream: JetStream;
  },
  stream: string,
  { from = "first", follow = false, signal, subject }: ReadOptions & { readonly subject?: string },
): AsyncGenerator<JsMsg, void> {
  const consumer = await addReader(jetstream, stream, { from, subject }).catch((error) => {
    throw api.explain(`read the stream "${stream}"`, error);
  });
  let messages: ConsumerMessages | undefined;
  const stop = (): void => void messages?.close();
  try {
    const { num_pending, config } = await consumer.info(true);
    if (signal?.aborted || (num_pending === 0 && !follow)) return;
    messages = await consumer.consume(readAhead(config, nats));
    signal?.addEventListener("abort", stop, { once: true });
    for await (const message of messages) {
      if (signal?.aborted) return;
      yield message;
      if (!follow && message.info.pending === 0) return;
    }
  } finally {
    signal?.removeEventListener("abort", stop);
    await messages?.close();
    await consumer.delete().catch(() => {}); // The server deletes it after a while.
  }
}

async function addReader(
  { client, manager }: JetStream,
  stream: string,
  { from, subject }: { readonly from: ReadFrom; readonly subject: string | undefined },
): Promise<Consumer> {
  const { consumer_limits } = (await manager.streams.info(stream)).config;
  return await client.consumers.get(stream, {
    ...startOf(from),
    ...(subject === undefined ? {} : { filter_subjects: subject }),
    inactive_threshold: Math.min(ABANDONED, (consumer_limits?.inactive_threshold || Infinity) / NANOS),
  });
}

/** Returns how much to fetch in advance. The package takes a number of bytes or of messages, but not both. */
function readAhead({ max_batch }: ConsumerConfig, nats: Nats): ConsumeOptions {
  const largest = nats.connection.info?.max_payload ?? PULL_BYTES;
  if (!max_batch || max_batch >= PACKAGE_BATCH) return { max_bytes: PULL_BYTES + largest };
  return { max_messages: Math.min(max_batch, Math.ceil(PULL_BYTES / largest)) };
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
