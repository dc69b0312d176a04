/**
 * Encodes and decodes events as JetStream stores them. The format is Go Micro's JSON, so that Go Micro's subscribers
 * can read the events too.
 *
 * @module
 */

import type { Msg } from "@nats-io/transport-node";
import type { Message } from "../../../../runtime/broker/broker.ts";
import { encodeMessage } from "../../../../runtime/broker/native.ts";
import { occurrenceOf, withOccurrence } from "../../../../runtime/broker/rules.ts";
import { readExternal, readMessage } from "../message.ts";

/** The bytes that are reserved for NATS headers, which count toward the size of a message. */
export const RESERVED_HEADER_BYTES = 512;

/** A stored event. */
export interface StoredContent {
  /** The message. */
  readonly message: Message;
  /** The number of deliveries that the event had before it was stored again for redelivery. */
  readonly before: number;
}

/** Encodes an event for storage. `before` is the number of deliveries that the event has already had. */
export function encodeStored(topic: string, { message, before }: StoredContent): Uint8Array {
  return encodeMessage(topic, message, { attempt: before + 1, tried: [] });
}

/**
 * Decodes a stored event.
 *
 * @param id The id to use if the publisher gave the event none.
 * @param nanos When the server stored the event, in ns since the epoch. It makes the event unique, because a stream
 *   that is created again repeats `id`.
 * @throws {MuonError} `invalid_argument`, if the event cannot be decoded.
 */
export function readStored(
  stored: Pick<Msg, "subject" | "data" | "headers">,
  id: string,
  nanos?: bigint | string,
): StoredContent {
  const { message, history } = readMessage(stored);
  const previousAttemptCount = history.attempt - 1;
  if (message.id !== "") return { message, before: previousAttemptCount };
  const messageWithId = { ...message, id };
  if (nanos === undefined) return { message: messageWithId, before: previousAttemptCount };
  return {
    message: withOccurrence(messageWithId, occurrenceOf(nanosToMs(nanos), String(nanos))),
    before: previousAttemptCount,
  };
}

/** Like {@link readStored}, but for a message in the stream of an external topic. Never throws. */
export function readStoredExternal(
  stored: Pick<Msg, "subject" | "data" | "headers">,
  id: string,
  nanos: bigint | string,
): StoredContent {
  const time = nanosToMs(nanos);
  return {
    message: readExternal(stored, { id, time, occurrence: occurrenceOf(time, String(nanos)) }),
    before: 0,
  };
}

function nanosToMs(nanos: bigint | string): number {
  return Number(BigInt(nanos) / 1_000_000n);
}
