/**
 * Keeps the events of a Worker whose services cannot start, until a later deployment handles them.
 *
 * Each event goes back to the queue as a new message. A retry of the queue would end at `max_retries`, and would count as
 * an attempt of the subscription, because it cannot be told from a retry after a crash of the handler.
 *
 * @module
 */

import type { EdgeEnvironment } from "../../runtime/edge/options.ts";
import { messageOf } from "../../runtime/model/errors.ts";
import type { Logger } from "../../runtime/system/log.ts";
import type { System } from "../../runtime/system/platform.ts";
import { redactError } from "../../runtime/system/redact.ts";
import { bindingsOf, missingQueue, OWN_QUEUE, type QueueBinding } from "./bindings.ts";
import { addLetter, eventsLink } from "./kept_events.ts";
import { leaveInQueue, type QueueMessage } from "./mailbox.ts";
import { pack, parcelOf, secondsOf, send } from "./parcel.ts";
import { pauseAfter } from "./pauses.ts";
import { ObjectStore } from "./store.ts";

/** How long an event waits for a deployment that can handle it, before it becomes a dead letter, in ms. */
const PATIENCE = 12 * 3_600_000;

/** What is known after a start has failed. */
export interface FailedStart {
  /** Why it has failed. */
  readonly error: unknown;
  /** The bindings, of which any may be missing. */
  readonly environment: EdgeEnvironment;
  /** Gives dead letters their times and ids. */
  readonly system: System;
  /** Gets a line for each batch and each dead letter. */
  readonly log: Logger;
}

/** Delays the messages of a batch, or stores them as dead letters. It never rejects. */
export async function postponeBatch(messages: readonly QueueMessage[], start: FailedStart): Promise<void> {
  const { log, error } = start;
  log.error("the Worker cannot start, so its events wait", { events: messages.length, error });
  await Promise.all(
    messages.map((carrier) =>
      postpone(carrier, start).then(() => carrier.ack(), (reason) => leaveInQueue(carrier, reason, log))
    ),
  );
}

async function postpone(
  carrier: QueueMessage,
  { error, environment, system, log }: FailedStart,
): Promise<void> {
  const parcel = parcelOf(carrier.body);
  const { namespace, topic, message: { id }, to: queue, attempt = 1 } = parcel;
  if (await waitForDeployment(carrier, environment, system.clock.wall())) return;
  const reason = `the Worker cannot start: ${redactError(messageOf(error))}`;
  const kv = new ObjectStore(eventsLink(environment, namespace, log), system.clock);
  await addLetter(kv, { parcel, queue, attempts: attempt - 1, reason }, system);
  log.error("event became a dead letter", { topic, queue, id, reason });
}

/**
 * Sends an event to the Worker's queue again, with a growing delay. Returns `false` instead if the event has waited long enough.
 *
 * @param now The time in ms since the epoch.
 */
export async function waitForDeployment(
  carrier: QueueMessage,
  environment: EdgeEnvironment,
  now: number,
): Promise<boolean> {
  const parcel = parcelOf(carrier.body);
  // The time of a message that comes for the first time may lie before a long delay.
  const firstDelivery = carrier.attempts > 1 ? carrier.timestamp?.getTime() ?? now : now;
  const { stalled = firstDelivery } = parcel;
  if (now - stalled >= PATIENCE) return false;
  const own = bindingsOf<QueueBinding>(environment, OWN_QUEUE, "send").get(OWN_QUEUE);
  if (own === undefined) throw missingQueue("An event that must wait");
  await send(own, pack({ ...parcel, stalled }), secondsOf(pauseAfter(now - stalled)));
  return true;
}
