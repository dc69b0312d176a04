/**
 * The broker `cloudflare`. Each Worker consumes one queue, and an event goes to every queue that its publisher has a
 * binding for. In each queue the event becomes one message per subscription, so that subscriptions fail and retry
 * independently.
 *
 * muon retries an event by sending a new message, because Cloudflare deletes a message once its own retries reach
 * `max_retries`.
 *
 * @module
 */

import type { BrokerAbilities, Message } from "../../../runtime/broker/broker.ts";
import type { JoinOptions, QueueDriver } from "../../../runtime/broker/driver.ts";
import { FairLoop } from "../../../runtime/base/util/fair_loop.ts";
import type { Member, Reserved } from "../../../runtime/broker/create_broker.ts";
import type { EdgeEnvironment } from "../../core/options.ts";
import { uuid } from "../../../runtime/base/system/entropy.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import { backoff } from "../../../runtime/base/util/backoff.ts";
import type { Kv } from "../../../os/store/kv.ts";
import {
  missingQueueError,
  type OutgoingMessage,
  OWN_QUEUE_BINDING,
  type QueueBinding,
  queuesOf,
} from "./bindings.ts";
import { requeueUntilDeployment } from "./failed_start.ts";
import { eventsObjectClient, ObjectDeadLetterStore, ObjectDelayedEventStore } from "./stored_events.ts";
import {
  leaveInQueue,
  type Mailbox,
  type QueueMessage,
  type ReceivedQueueMessage,
  type SubscriptionInbox,
} from "./mailbox.ts";
import {
  decodeQueuedEvent,
  delaySecondsOf,
  encodeNewEvent,
  encodeQueuedEvent,
  MAX_QUEUE_DELAY_SECONDS,
  MAX_QUEUED_EVENT_BYTES,
  type QueuedEvent,
  sendToQueue,
} from "./queued_event.ts";
import { MAX_RETRY_DELAY, MIN_RETRY_DELAY } from "./retry_delays.ts";
import { ObjectStore } from "./store.ts";
import { logRefusal, sendToQueues } from "./unsent.ts";

/** The abilities of the broker. Cloudflare Queues do not preserve the order of messages. */
export const QUEUES_ABILITIES: BrokerAbilities = {
  durable: true,
  ack: true,
  replay: false,
  ordered: false,
  delay: true,
  postpone: true,
  wildcard: false,
  schedule: true,
  maxEvent: MAX_QUEUED_EVENT_BYTES,
};

/** Options of {@link QueuesDriver}. */
export interface QueuesOptions {
  /** The Worker's environment, which has the queue bindings. */
  readonly environment: EdgeEnvironment;
  /** The subscriptions of this Worker. */
  readonly mailbox: Mailbox;
  /** The namespace, which separates these events from those of other namespaces. */
  readonly namespace: string | undefined;
  /** Provides the clock and random ids. */
  readonly system: System;
  /** The logger for events that are dropped, delayed or dead-lettered. */
  readonly log: Logger;
}

/** A driver for Cloudflare Queues. */
export class QueuesDriver implements QueueDriver {
  readonly name = "cloudflare";
  readonly can = QUEUES_ABILITIES;
  readonly namespace: string | undefined;
  readonly schedule: ObjectDelayedEventStore;
  readonly letters: ObjectDeadLetterStore;
  readonly #options: QueuesOptions;
  readonly #fairLoop: FairLoop;
  readonly #queuesByBinding: ReadonlyMap<string, QueueBinding>;

  /** @throws {MuonError} `failed_precondition`, if the Worker has no queue. */
  constructor(options: QueuesOptions) {
    const { environment, namespace, system, log } = this.#options = options;
    const queues = queuesOf(environment);
    if (queues.size === 0) throw missingQueueError("An event");
    this.namespace = namespace;
    this.#fairLoop = new FairLoop(system.platform);
    this.#queuesByBinding = queues;
    const kv = (): Kv => new ObjectStore(eventsObjectClient(environment, namespace, log), system.clock);
    this.schedule = new ObjectDelayedEventStore(kv, namespace, system.clock);
    this.letters = new ObjectDeadLetterStore(kv, system, async (queuedEvent) => {
      const inboxes = this.#inboxesFor(queuedEvent);
      await Promise.all(inboxes.map((inbox) => this.#sendToSubscription(inbox, queuedEvent)));
      return inboxes.length > 0;
    });
  }

  async publish(
    topic: string,
    message: Message,
    { signal }: { signal?: AbortSignal | undefined },
  ): Promise<number> {
    const queuedEvent = { namespace: this.namespace, topic, message };
    const body = encodeNewEvent(queuedEvent);
    const otherQueues = [...this.#queuesByBinding.keys()].filter((binding) => binding !== OWN_QUEUE_BINDING);
    const messages = [
      ...this.#inboxesFor(queuedEvent).map((inbox) => this.#messageFor(inbox, queuedEvent)),
      ...otherQueues.map((binding) => ({ binding, body })),
    ];
    if (messages.length === 0) await this.#fairLoop.next();
    await untilAborted(this.#sendAll(messages), signal);
    return messages.length;
  }

  join(topic: string, { queue }: JoinOptions): Promise<Member> {
    const { mailbox, system } = this.#options;
    const inbox = mailbox.open(topic, queue ?? uuid(system.entropy));
    return Promise.resolve({
      take: async (count, signal) =>
        (await inbox.take(count, signal)).map((received) => this.#toReserved(received, inbox, queue)),
      retire: () => Promise.resolve(inbox.close()),
      leave: async () => {
        if (queue !== undefined) return;
        mailbox.remove(inbox);
        await Promise.all(
          inbox.waiting.splice(0).map((received) =>
            this.#deadLetterOrphan(received.queueMessage, received.queuedEvent).finally(received.settled)
          ),
        );
      },
    });
  }

  /**
   * Passes the messages of a batch to the subscriptions. Resolves when each message has been acknowledged or left in
   * the queue.
   */
  async receive(messages: readonly QueueMessage[]): Promise<void> {
    const { log } = this.#options;
    await Promise.all(
      messages.map((queueMessage) =>
        this.#receiveMessage(queueMessage).catch((error) => leaveInQueue(queueMessage, error, log))
      ),
    );
  }

  [Symbol.asyncDispose](): Promise<void> {
    return Promise.resolve();
  }

  async #receiveMessage(queueMessage: QueueMessage): Promise<void> {
    const { mailbox, system: { clock } } = this.#options;
    const queuedEvent = decodeQueuedEvent(queueMessage.body);
    if (queuedEvent.namespace !== this.namespace) {
      if (mailbox.of(queuedEvent.topic).length > 0) {
        const { topic, namespace = "none" } = queuedEvent;
        this.#options.log.warn("an event of another namespace is dropped", { topic, namespace });
      }
      return queueMessage.ack();
    }
    const { to, due = 0, attempt = 1 } = queuedEvent;
    const inboxes = this.#inboxesFor(queuedEvent);
    if (inboxes.length === 0 && to !== undefined) {
      return await this.#waitForSubscription(queueMessage, queuedEvent);
    }
    // Send a new message to each subscription, unless the event is due and has exactly one. An event whose topic has no
    // subscription in this Worker is thereby dropped.
    if (inboxes.length !== 1 || due > clock.wall()) {
      await Promise.all(
        inboxes.map((inbox) => this.#sendToSubscription(inbox, queuedEvent, due - clock.wall())),
      );
      return queueMessage.ack();
    }
    // Count Cloudflare's own redeliveries as attempts: it redelivers a message if the Worker has crashed.
    const addressedEvent = {
      ...queuedEvent,
      to: inboxes[0]!.name,
      attempt: attempt + queueMessage.attempts - 1,
    };
    await new Promise<void>((settled) =>
      inboxes[0]!.add({ queuedEvent: addressedEvent, queueMessage, settled })
    );
  }

  #toReserved(
    { queuedEvent, queueMessage, settled }: ReceivedQueueMessage,
    inbox: SubscriptionInbox,
    queue: string | undefined,
  ): Reserved {
    const { topic, message, attempt } = queuedEvent;
    const acknowledge = (): void => {
      queueMessage.ack();
      settled();
    };
    const redeliver = (nextAttempt: number, delay: number): Promise<void> =>
      this.#sendToSubscription(inbox, { ...queuedEvent, attempt: nextAttempt }, delay).then(
        acknowledge,
        (error) => {
          this.#options.log.warn("an event is left to the retries of the queue", {
            topic,
            id: message.id,
            error,
          });
          const retryDelay = backoff(
            { first: MIN_RETRY_DELAY, longest: MAX_RETRY_DELAY },
            queueMessage.attempts,
          );
          queueMessage.retry({ delaySeconds: delaySecondsOf(Math.max(delay, retryDelay)) });
          settled();
        },
      );
    return {
      topic,
      message,
      attempt,
      done: acknowledge,
      retry: (delay) => redeliver(attempt + 1, delay),
      postpone: (delay) => redeliver(attempt, delay),
      release: ({ begun }) =>
        begun && queue === undefined ? acknowledge() : redeliver(attempt + Number(begun), 0),
      giveUp: (reason, attempts = attempt) =>
        this.letters.add({ parcel: queuedEvent, queue, attempts, reason }).then(acknowledge),
    };
  }

  /** Returns the inboxes of the subscriptions in this Worker that an event is addressed to. */
  #inboxesFor({ topic, to }: QueuedEvent): readonly SubscriptionInbox[] {
    const { mailbox } = this.#options;
    return to === undefined
      ? mailbox.of(topic)
      : [mailbox.find(topic, to)].filter((inbox) => inbox !== undefined);
  }

  /**
   * Sends the messages of one event. If the queues refuse only some of the messages, a Durable Object stores those and
   * resends them later.
   */
  async #sendAll(messages: readonly OutgoingMessage[]): Promise<void> {
    const { environment, namespace, log } = this.#options;
    const refusals = await sendToQueues(messages, this.#queuesByBinding);
    if (refusals.length === 0) return;
    const { error } = refusals[0]!;
    if (refusals.length === messages.length) throw error;
    try {
      await eventsObjectClient(environment, namespace, log)("resend", refusals.map(({ message }) => message));
    } catch {
      // Report the queue's error, and not that of the Durable Object: a Worker that only publishes is not required to
      // have Durable Objects.
      throw error;
    }
    for (const refusal of refusals) logRefusal(log, refusal);
  }

  /** Sends an event to one subscription of this Worker, for delivery after `delay` ms. */
  async #sendToSubscription(inbox: SubscriptionInbox, queuedEvent: QueuedEvent, delay = 0): Promise<void> {
    const { binding, body } = this.#messageFor(inbox, queuedEvent, delay);
    await sendToQueue(this.#queuesByBinding.get(binding)!, body, delaySecondsOf(delay));
  }

  /**
   * Builds the message that addresses an event to one subscription of this Worker. Without a delay, the subscription
   * counts the message as in transit.
   */
  #messageFor(
    inbox: SubscriptionInbox,
    { stalled: _, ...queuedEvent }: QueuedEvent,
    delay = 0,
  ): OutgoingMessage {
    if (!this.#queuesByBinding.has(OWN_QUEUE_BINDING)) {
      throw missingQueueError(`The subscription to "${inbox.topic}"`);
    }
    const dueAt = delay > MAX_QUEUE_DELAY_SECONDS * 1_000
      ? this.#options.system.clock.wall() + delay
      : undefined;
    if (delay <= 0) inbox.inTransitCount++;
    return {
      binding: OWN_QUEUE_BINDING,
      body: encodeQueuedEvent({ ...queuedEvent, to: inbox.name, due: dueAt }),
    };
  }

  /**
   * Postpones an event whose subscription this Worker lacks, and dead-letters it once it has waited too long. During a
   * rollout, the publisher may run a version that already has the subscription.
   */
  async #waitForSubscription(queueMessage: QueueMessage, queuedEvent: QueuedEvent): Promise<void> {
    const { environment, system: { clock }, log } = this.#options;
    if (!await requeueUntilDeployment(queueMessage, environment, clock.wall())) {
      return await this.#deadLetterOrphan(queueMessage, queuedEvent);
    }
    const { topic, message: { id }, to: queue, stalled } = queuedEvent;
    if (stalled === undefined) {
      log.warn("an event waits for a version that has its subscription", { topic, queue, id });
    }
    queueMessage.ack();
  }

  async #deadLetterOrphan(queueMessage: QueueMessage, queuedEvent: QueuedEvent): Promise<void> {
    const reason =
      "its subscription is closed: this Worker does not have it any more, or MUON_QUEUE is the queue of another";
    const { topic, message: { id }, to: queue, attempt = 1 } = queuedEvent;
    await this.letters.add({ parcel: queuedEvent, queue, attempts: attempt - 1, reason });
    this.#options.log.error("event became a dead letter", { topic, queue, id, reason });
    queueMessage.ack();
  }
}
