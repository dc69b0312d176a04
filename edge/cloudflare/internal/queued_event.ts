/**
 * Encodes an event as a message of Cloudflare Queues, and sends it. Source:
 * {@link https://developers.cloudflare.com/queues/platform/limits/ | limits of Queues}.
 *
 * @module
 */

import { type Message, RefusedMessage } from "../../../runtime/broker/broker.ts";
import { messageOf, MuonError } from "../../../runtime/base/model/errors.ts";
import { checkFormat } from "../../../runtime/base/model/stored_format.ts";
import { isBytes } from "../../../runtime/base/util/bytes.ts";
import type { QueueBinding } from "./bindings.ts";
import { decodeCbor, encodeCbor } from "./object_client.ts";

/**
 * The maximum size of an event with its headers, in bytes. A queue message may have 128,000 bytes, and the remainder is
 * reserved for the name of a subscription.
 */
export const MAX_QUEUED_EVENT_BYTES = 126_000;
/** The longest delay that Cloudflare Queues allow for a message, in seconds. */
export const MAX_QUEUE_DELAY_SECONDS = 86_400;

/** The content of a queue message: an event, with its destination and its delivery state. */
export interface QueuedEvent {
  /** The namespace of the publisher. */
  readonly namespace?: string | undefined;
  /** The topic of the event. */
  readonly topic: string;
  /** The event. */
  readonly message: Message;
  /** The name of the subscription that the event is addressed to. @default {all subscriptions of the receiving Worker} */
  readonly to?: string | undefined;
  /** The attempt number of the next delivery. @default {1} */
  readonly attempt?: number | undefined;
  /**
   * When to deliver the event, in ms since the epoch. Set only if that is further away than the longest delay of a
   * queue. @default {on arrival}
   */
  readonly due?: number | undefined;
  /**
   * When the event began to wait for a deployment that can handle it, in ms since the epoch.
   * @default {the event is not waiting}
   */
  readonly stalled?: number | undefined;
}

/** Encodes an event as the body of a queue message. */
export function encodeQueuedEvent(queuedEvent: QueuedEvent): Uint8Array {
  return encodeCbor({ muon: 1, ...queuedEvent });
}

/**
 * Encodes a newly published event, and checks its size.
 *
 * @throws {RefusedMessage} If the event is too large.
 */
export function encodeNewEvent(queuedEvent: QueuedEvent): Uint8Array {
  const bytes = encodeQueuedEvent(queuedEvent);
  if (bytes.length <= MAX_QUEUED_EVENT_BYTES) return bytes;
  throw new RefusedMessage(
    `the event for "${queuedEvent.topic}" has ${bytes.length} bytes with its headers, and Cloudflare Queues take at most ` +
      `${MAX_QUEUED_EVENT_BYTES}: store the data, and publish its key`,
  );
}

/**
 * Decodes the body of a queue message. Returns `undefined` if the body is not an event of muon.
 *
 * @throws {MuonError} If a later version of muon has written the message.
 */
export function tryDecodeQueuedEvent(body: unknown): QueuedEvent | undefined {
  let decodedEvent: QueuedEvent & { readonly muon?: number };
  try {
    decodedEvent = Object(body instanceof ArrayBuffer || isBytes(body) ? decodeCbor(body) : undefined);
  } catch {
    return undefined;
  }
  const { muon: formatVersion, ...queuedEvent } = decodedEvent;
  checkFormat("a message of the queue", formatVersion);
  return formatVersion === 1 && typeof queuedEvent.topic === "string" && isBytes(queuedEvent.message?.body)
    ? queuedEvent
    : undefined;
}

/**
 * Decodes the body of a message that a Worker has received, which must be an event of muon.
 *
 * @throws {MuonError} If the body is not an event of muon, or a later version of muon has written it.
 */
export function decodeQueuedEvent(body: unknown): QueuedEvent {
  const queuedEvent = tryDecodeQueuedEvent(body);
  if (queuedEvent !== undefined) return queuedEvent;
  const errorMessage =
    "The message is no event of muon. If this Worker consumes other queues, export a queue() of your " +
    "own, and pass only the batches of muon's queue to app.queue";
  throw new MuonError("failed_precondition", errorMessage, { id: "muon.broker" });
}

/** Converts a delay in ms to whole seconds, within the range that a queue accepts. */
export function delaySecondsOf(delay: number): number {
  return Math.max(0, Math.min(MAX_QUEUE_DELAY_SECONDS, Math.ceil(delay / 1_000)));
}

/**
 * Sends a message to a queue.
 *
 * @throws {MuonError} `unavailable`, for any failure. That includes a queue that is full or gets too many messages.
 */
export async function sendToQueue(queue: QueueBinding, bytes: Uint8Array, delaySeconds = 0): Promise<void> {
  try {
    // Send a copy, because workerd detaches the buffer that it is given.
    await queue.send(bytes.slice(), { contentType: "bytes", delaySeconds });
  } catch (cause) {
    const text = `Cloudflare Queues have not taken an event: ${messageOf(cause)}`;
    throw new MuonError("unavailable", text, { id: "muon.broker", cause });
  }
}
