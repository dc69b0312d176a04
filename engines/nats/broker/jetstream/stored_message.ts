/**
 * Events as JetStream stores them: in Go Micro's JSON, so that its subscribers read them, too.
 *
 * @module
 */

import type { Msg } from "@nats-io/transport-node";
import type { Message } from "../../../../runtime/broker/broker.ts";
import { encodeMessage } from "../../../../runtime/broker/envelope.ts";
import { occurrenceOf, withOccurrence } from "../../../../runtime/broker/event_identity.ts";
import { readExternal, readMessage } from "../message.ts";

/** Room for the headers of NATS, which count toward the size of a message, in bytes. */
export const HEADERS = 512;

/** A stored event. */
export interface StoredContent {
  /** The message. */
  readonly message: Message;
  /** Number of deliveries before it was stored again. */
  readonly before: number;
}

/** Encodes an event. `before`: number of deliveries that it has had. */
export function encodeStored(topic: string, { message, before }: StoredContent): Uint8Array {
  return encodeMessage(topic, message, { attempt: before + 1, tried: [] });
}

/**
 * Reads a stored event.
 *
 * @param id Id of the event if its publisher gave it none.
 * @param nanos When the server stored it, in ns since the epoch. A stream that is created again repeats `id`.
 * @throws {MuonError} `invalid_argument`, if it cannot be read.
 */
export function readStored(
  stored: Pick<Msg, "subject" | "data" | "headers">,
  id: string,
  nanos?: bigint | string,
): StoredContent {
  const { message, history } = readMessage(stored);
  const before = history.attempt - 1;
  if (message.id !== "") return { message, before };
  const named = { ...message, id };
  if (nanos === undefined) return { message: named, before };
  return { message: withOccurrence(named, occurrenceOf(msOf(nanos), String(nanos))), before };
}

/** As {@link readStored}, for a message in the stream of an external topic. It never throws. */
export function readStoredExternal(
  stored: Pick<Msg, "subject" | "data" | "headers">,
  id: string,
  nanos: bigint | string,
): StoredContent {
  const time = msOf(nanos);
  return {
    message: readExternal(stored, { id, time, occurrence: occurrenceOf(time, String(nanos)) }),
    before: 0,
  };
}

function msOf(nanos: bigint | string): number {
  return Number(BigInt(nanos) / 1_000_000n);
}
