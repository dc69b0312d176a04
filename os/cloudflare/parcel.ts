/**
 * An event as a message of Cloudflare Queues.
 * Source: {@link https://developers.cloudflare.com/queues/platform/limits/ | limits of Queues}.
 *
 * @module
 */

import { type Message, RefusedMessage } from "../../runtime/broker/broker.ts";
import { messageOf, MuonError } from "../../runtime/model/errors.ts";
import { checkFormat } from "../../runtime/model/stored_format.ts";
import { isBytes } from "../../runtime/util/bytes.ts";
import type { QueueBinding } from "./bindings.ts";
import { decode, encode } from "./link.ts";

/** Most bytes of an event with its headers. A message has 128,000; the rest is for the name of a subscription. */
export const MAX_EVENT = 126_000;
/** The longest delay of a message, in seconds. */
export const MAX_DELAY = 86_400;

/** An event on its way. */
export interface Parcel {
  /** The namespace of its publisher. */
  readonly namespace?: string | undefined;
  /** Its topic. */
  readonly topic: string;
  /** The event. */
  readonly message: Message;
  /** The subscription that it is for. @default {all of the Worker that gets it} */
  readonly to?: string | undefined;
  /** Number of its next delivery. @default {1} */
  readonly attempt?: number | undefined;
  /** When to deliver it, in ms since the epoch, if that is beyond the longest delay. @default {when it arrives} */
  readonly due?: number | undefined;
  /** Since when it waits for a deployment that can handle it, in ms since the epoch. @default {it does not} */
  readonly stalled?: number | undefined;
}

/** Encodes a parcel. */
export function pack(parcel: Parcel): Uint8Array {
  return encode({ muon: 1, ...parcel });
}

/**
 * Encodes a new event.
 *
 * @throws {RefusedMessage} If it is too large.
 */
export function packNew(parcel: Parcel): Uint8Array {
  const bytes = pack(parcel);
  if (bytes.length <= MAX_EVENT) return bytes;
  throw new RefusedMessage(
    `the event for "${parcel.topic}" has ${bytes.length} bytes with its headers, and Cloudflare Queues take at most ` +
      `${MAX_EVENT}: store the data, and publish its key`,
  );
}

/**
 * Decodes the body of a message. Returns `undefined` if it is no parcel.
 *
 * @throws {MuonError} If a later version of muon has written it.
 */
export function unpack(body: unknown): Parcel | undefined {
  let found: Parcel & { readonly muon?: number };
  try {
    found = Object(body instanceof ArrayBuffer || isBytes(body) ? decode(body) : undefined);
  } catch {
    return undefined;
  }
  const { muon, ...parcel } = found;
  checkFormat("a message of the queue", muon);
  return muon === 1 && typeof parcel.topic === "string" && isBytes(parcel.message?.body) ? parcel : undefined;
}

/**
 * Decodes the body of a message that a Worker has received.
 *
 * @throws {MuonError} If it is no parcel, or a later version of muon has written it.
 */
export function parcelOf(body: unknown): Parcel {
  const parcel = unpack(body);
  if (parcel !== undefined) return parcel;
  const text =
    "The message is no event of muon. If this Worker consumes other queues, export a queue() of your " +
    "own, and pass only the batches of muon's queue to app.queue";
  throw new MuonError("failed_precondition", text, { id: "muon.broker" });
}

/** Converts a delay in ms to the seconds that a queue takes. */
export function secondsOf(delay: number): number {
  return Math.max(0, Math.min(MAX_DELAY, Math.ceil(delay / 1_000)));
}

/**
 * Sends a message.
 *
 * @throws {MuonError} `unavailable`, also if the queue is full or gets too many messages.
 */
export async function send(queue: QueueBinding, bytes: Uint8Array, delaySeconds = 0): Promise<void> {
  try {
    // workerd takes the buffer away from its sender.
    await queue.send(bytes.slice(), { contentType: "bytes", delaySeconds });
  } catch (cause) {
    const text = `Cloudflare Queues have not taken an event: ${messageOf(cause)}`;
    throw new MuonError("unavailable", text, { id: "muon.broker", cause });
  }
}
