/**
 * Preserves the events of a Worker whose services cannot start, until a later deployment handles them.
 *
 * Each event goes back to the queue as a new message, instead of using the queue's own retry. Those retries end at
 * `max_retries`. They would also count as attempts of the subscription, because they look the same as a retry after the
 * handler has crashed.
 *
 * @module
 */

import type { EdgeEnvironment } from "../../core/options.ts";
import { messageOf } from "../../../runtime/base/model/errors.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { redact } from "../../../runtime/base/log/redact.ts";
import { bindingsOf, missingQueueError, OWN_QUEUE_BINDING, type QueueBinding } from "./bindings.ts";
import { eventsObjectClient, storeDeadLetter } from "./stored_events.ts";
import { leaveInQueue, type QueueMessage } from "./mailbox.ts";
import { decodeQueuedEvent, delaySecondsOf, encodeQueuedEvent, sendToQueue } from "./queued_event.ts";
import { retryDelayAfter } from "./retry_delays.ts";
import { ObjectStore } from "./store.ts";

/** How long an event waits for a deployment that can handle it, before it becomes a dead letter, in ms. */
const DEPLOYMENT_WAIT_TIMEOUT = 12 * 3_600_000;

/** The error of a failed start, and what the Worker can still use without its services. */
export interface FailedStart {
  /** The error that made the start fail. */
  readonly error: unknown;
  /** The Worker's bindings. Any of them may be missing. */
  readonly environment: EdgeEnvironment;
  /** Provides the times and ids of dead letters. */
  readonly system: System;
  /** The logger, which gets one line for each batch and each dead letter. */
  readonly log: Logger;
}

/** Postpones the messages of a batch, and dead-letters those that have waited too long. Never rejects. */
export async function postponeBatch(
  messages: readonly QueueMessage[],
  failedStart: FailedStart,
): Promise<void> {
  const { log, error } = failedStart;
  log.error("the Worker cannot start, so its events wait", { events: messages.length, error });
  await Promise.all(
    messages.map((queueMessage) =>
      postponeMessage(queueMessage, failedStart).then(
        () => queueMessage.ack(),
        (reason) => leaveInQueue(queueMessage, reason, log),
      )
    ),
  );
}

async function postponeMessage(
  queueMessage: QueueMessage,
  { error, environment, system, log }: FailedStart,
): Promise<void> {
  const queuedEvent = decodeQueuedEvent(queueMessage.body);
  const { namespace, topic, message: { id }, to: queue, attempt = 1 } = queuedEvent;
  if (await requeueUntilDeployment(queueMessage, environment, system.clock.wall())) return;
  const reason = `the Worker cannot start: ${redact(messageOf(error))}`;
  const kv = new ObjectStore(eventsObjectClient(environment, namespace, log), system.clock);
  await storeDeadLetter(kv, { parcel: queuedEvent, queue, attempts: attempt - 1, reason }, system);
  log.error("event became a dead letter", { topic, queue, id, reason });
}

/**
 * Sends an event to the Worker's queue again, with a growing delay, and returns `true`. If the event has already waited
 * too long, sends nothing and returns `false`.
 *
 * @param now The time in ms since the epoch.
 */
export async function requeueUntilDeployment(
  queueMessage: QueueMessage,
  environment: EdgeEnvironment,
  now: number,
): Promise<boolean> {
  const queuedEvent = decodeQueuedEvent(queueMessage.body);
  // On the first delivery, count the wait from now. The message's timestamp is the time of sending, which a long delay
  // may have followed.
  const firstDelivery = queueMessage.attempts > 1 ? queueMessage.timestamp?.getTime() ?? now : now;
  const { stalled: stalledSince = firstDelivery } = queuedEvent;
  if (now - stalledSince >= DEPLOYMENT_WAIT_TIMEOUT) return false;
  const ownQueue = bindingsOf<QueueBinding>(environment, OWN_QUEUE_BINDING, "send").get(OWN_QUEUE_BINDING);
  if (ownQueue === undefined) throw missingQueueError("An event that must wait");
  await sendToQueue(
    ownQueue,
    encodeQueuedEvent({ ...queuedEvent, stalled: stalledSince }),
    delaySecondsOf(retryDelayAfter(now - stalledSince)),
  );
  return true;
}
