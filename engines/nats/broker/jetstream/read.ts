/**
 * Reads the messages of a stream.
 *
 * @module
 */

import type { ConsumeOptions, Consumer, ConsumerConfig, ConsumerMessages, JsMsg } from "@nats-io/jetstream";
import type { ReadFrom, ReadOptions } from "../../../../runtime/base/model/event.ts";
import type { JetStreamApi } from "../../client/jetstream.ts";
import type { Nats } from "../../client/nats.ts";
import { PULL_BYTES } from "./limits.ts";
import { type JetStream, NANOS_PER_MS } from "./streams.ts";

/** How many messages the package requests at a time when it is given a limit in bytes. */
const PACKAGE_BATCH_SIZE = 100;
/** How long after a reader has disappeared the server deletes its consumer, in ms. */
const ABANDONED_READER_TTL = 300_000;

/** Yields the messages of a stream, oldest first. With `subject`, it yields only the messages that have that subject. */
export async function* readStream(
  { nats, api, jetstream }: {
    readonly nats: Nats;
    readonly api: JetStreamApi;
    readonly jetstream: JetStream;
  },
  stream: string,
  { from = "first", follow = false, signal, subject }: ReadOptions & { readonly subject?: string },
): AsyncGenerator<JsMsg, void> {
  const consumer = await addReaderConsumer(jetstream, stream, { from, subject }).catch((error) => {
    throw api.explain(`read the stream "${stream}"`, error);
  });
  let messages: ConsumerMessages | undefined;
  const stop = (): void => void messages?.close();
  try {
    const { num_pending, config } = await consumer.info(true);
    if (signal?.aborted || (num_pending === 0 && !follow)) return;
    messages = await consumer.consume(prefetchOptionsOf(config, nats));
    signal?.addEventListener("abort", stop, { once: true });
    for await (const message of messages) {
      if (signal?.aborted) return;
      yield message;
      if (!follow && message.info.pending === 0) return;
    }
  } finally {
    signal?.removeEventListener("abort", stop);
    await messages?.close();
    await consumer.delete().catch(() => {}); // If this fails, the server deletes the consumer after a while.
  }
}

async function addReaderConsumer(
  { client, manager }: JetStream,
  stream: string,
  { from, subject }: { readonly from: ReadFrom; readonly subject: string | undefined },
): Promise<Consumer> {
  const { consumer_limits } = (await manager.streams.info(stream)).config;
  return await client.consumers.get(stream, {
    ...deliverPolicyOf(from),
    ...(subject === undefined ? {} : { filter_subjects: subject }),
    inactive_threshold: Math.min(
      ABANDONED_READER_TTL,
      (consumer_limits?.inactive_threshold || Infinity) / NANOS_PER_MS,
    ),
  });
}

/** Returns the options that limit prefetching. The package accepts a limit in bytes or in messages, but not both. */
function prefetchOptionsOf({ max_batch }: ConsumerConfig, nats: Nats): ConsumeOptions {
  const maxPayloadBytes = nats.connection.info?.max_payload ?? PULL_BYTES;
  if (!max_batch || max_batch >= PACKAGE_BATCH_SIZE) return { max_bytes: PULL_BYTES + maxPayloadBytes };
  return { max_messages: Math.min(max_batch, Math.ceil(PULL_BYTES / maxPayloadBytes)) };
}

/**
 * Returns when a message was stored, in ms since the epoch. The package's own `time` is not used, because it comes from
 * a float and may be rounded up: reading from that time would skip the message.
 */
export function storedTimeOf({ timestampNanos }: Pick<JsMsg, "timestampNanos">): number {
  return Number(timestampNanos / 1_000_000n);
}

/** Returns the consumer settings that make a JetStream consumer start at `from`. */
export function deliverPolicyOf(
  from: ReadFrom = "new",
): Pick<ConsumerConfig, "deliver_policy" | "opt_start_seq" | "opt_start_time"> {
  if (from === "new") return { deliver_policy: "new" };
  if (from === "first") return { deliver_policy: "all" };
  if ("after" in from) return { deliver_policy: "by_start_sequence", opt_start_seq: Number(from.after) + 1 };
  return { deliver_policy: "by_start_time", opt_start_time: new Date(from.time).toISOString() };
}
