/**
 * The broker `cloudflare`. Each Worker consumes one queue, and an event goes to every queue that its publisher has a
 * binding for. There it becomes one message for each subscription, so that they fail and retry apart.
 *
 * A retry is a new message. Cloudflare's own retries end at `max_retries`, and then it deletes the message.
 *
 * @module
 */

import type { BrokerAbilities, Message } from "../../runtime/broker/broker.ts";
import type { JoinOptions, QueueDriver } from "../../runtime/broker/driver.ts";
import { FairLoop } from "../../runtime/broker/fair_loop.ts";
import type { Member, Reserved } from "../../runtime/broker/member.ts";
import type { EdgeEnvironment } from "../../runtime/edge/options.ts";
import { uuid } from "../../runtime/system/entropy.ts";
import type { Logger } from "../../runtime/system/log.ts";
import type { System } from "../../runtime/system/platform.ts";
import { untilAborted } from "../../runtime/util/async.ts";
import type { Kv } from "../store/kv.ts";
import { missingQueue, type OutgoingMessage, OWN_QUEUE, type QueueBinding, queuesOf } from "./bindings.ts";
import { waitForDeployment } from "./failed_start.ts";
import { eventsLink, LaterEvents, Letters } from "./kept_events.ts";
import { type Arrival, leaveInQueue, type Mailbox, type QueueMessage, type Slot } from "./mailbox.ts";
import { MAX_DELAY, MAX_EVENT, pack, packNew, type Parcel, parcelOf, secondsOf, send } from "./parcel.ts";
import { pauseAfter, SHORTEST_PAUSE } from "./pauses.ts";
import { ObjectStore } from "./store.ts";
import { logRefusal, sendEach } from "./unsent.ts";

/** What the broker can do. Queues keep no order. */
export const ABILITIES: BrokerAbilities = {
  durable: true,
  ack: true,
  replay: false,
  ordered: false,
  delay: true,
  postpone: true,
  wildcard: false,
  schedule: true,
  maxEvent: MAX_EVENT,
};

/** Options of {@link QueuesDriver}. */
export interface QueuesOptions {
  /** The bindings. */
  readonly environment: EdgeEnvironment;
  /** The subscriptions of this Worker. */
  readonly mailbox: Mailbox;
  /** Keeps its events apart from those of other namespaces. */
  readonly namespace: string | undefined;
  /** Clock and ids. */
  readonly system: System;
  /** Log. */
  readonly log: Logger;
}

/** A driver for Cloudflare Queues. */
export class QueuesDriver implements QueueDriver {
  readonly name = "cloudflare";
  readonly can = ABILITIES;
  readonly namespace: string | undefined;
  readonly schedule: LaterEvents;
  readonly letters: Letters;
  readonly #options: QueuesOptions;
  readonly #loop: FairLoop;
  readonly #queues: ReadonlyMap<string, QueueBinding>;

  /** @throws {MuonError} `failed_precondition`, if the Worker has no queue. */
  constructor(options: QueuesOptions) {
    const { environment, namespace, system, log } = this.#options = options;
    const queues = queuesOf(environment);
    if (queues.size === 0) throw missingQueue("An event");
    this.namespace = namespace;
    this.#loop = new FairLoop(system.platform);
    this.#queues = queues;
    const kv = (): Kv => new ObjectStore(eventsLink(environment, namespace, log), system.clock);
    this.schedule = new LaterEvents(kv, namespace, system.clock);
    this.letters = new Letters(kv, system, async (parcel) => {
      const slots = this.#slotsOf(parcel);
      await Promise.all(slots.map((slot) => this.#post(slot, parcel)));
      return slots.length > 0;
    });
  }

  async publish(
    topic: string,
    message: Message,
    { signal }: { signal?: AbortSignal | undefined },
  ): Promise<number> {
    const parcel = { namespace: this.namespace, topic, message };
    const body = packNew(parcel);
    const others = [...this.#queues.keys()].filter((binding) => binding !== OWN_QUEUE);
    const messages = [
      ...this.#slotsOf(parcel).map((slot) => this.#messageFor(slot, parcel)),
      ...others.map((binding) => ({ binding, body })),
    ];
    if (messages.length === 0) await this.#loop.next();
    await untilAborted(this.#sendAll(messages), signal);
    return messages.length;
  }

  join(topic: string, { queue }: JoinOptions): Promise<Member> {
    const { mailbox, system } = this.#options;
    const slot = mailbox.open(topic, queue ?? uuid(system.entropy));
    return Promise.resolve({
      take: async (count, signal) =>
        (await slot.take(count, signal)).map((one) => this.#reserved(one, slot, queue)),
      retire: () => Promise.resolve(slot.close()),
      leave: async () => {
        if (queue !== undefined) return;
        mailbox.remove(slot);
        await Promise.all(
          slot.waiting.splice(0).map((one) => this.#orphan(one.carrier, one.parcel).finally(one.settled)),
        );
      },
    });
  }

  /** Passes the messages of a batch to the subscriptions. Resolves when each is acknowledged or left in the queue. */
  async receive(messages: readonly QueueMessage[]): Promise<void> {
    const { log } = this.#options;
    await Promise.all(
      messages.map((carrier) => this.#receive(carrier).catch((error) => leaveInQueue(carrier, error, log))),
    );
  }

  [Symbol.asyncDispose](): Promise<void> {
    return Promise.resolve();
  }

  async #receive(carrier: QueueMessage): Promise<void> {
    const { mailbox, system: { clock } } = this.#options;
    const parcel = parcelOf(carrier.body);
    if (parcel.namespace !== this.namespace) {
      if (mailbox.of(parcel.topic).length > 0) {
        const { topic, namespace = "none" } = parcel;
        this.#options.log.warn("an event of another namespace is dropped", { topic, namespace });
      }
      return carrier.ack();
    }
    const { to, due = 0, attempt = 1 } = parcel;
    const slots = this.#slotsOf(parcel);
    if (slots.length === 0 && to !== undefined) return await this.#awaitSubscription(carrier, parcel);
    // An event of a topic to which this Worker does not subscribe has no slot, and is dropped here.
    if (slots.length !== 1 || due > clock.wall()) {
      await Promise.all(slots.map((slot) => this.#post(slot, parcel, due - clock.wall())));
      return carrier.ack();
    }
    // Cloudflare repeats a message if the Worker has crashed.
    const arrived = { ...parcel, to: slots[0]!.name, attempt: attempt + carrier.attempts - 1 };
    await new Promise<void>((settled) => slots[0]!.add({ parcel: arrived, carrier, settled }));
  }

  #reserved({ parcel, carrier, settled }: Arrival, slot: Slot, queue: string | undefined): Reserved {
    const { topic, message, attempt } = parcel;
    const done = (): void => {
      carrier.ack();
      settled();
    };
    const again = (next: number, delay: number): Promise<void> =>
      this.#post(slot, { ...parcel, attempt: next }, delay).then(done, (error) => {
        this.#options.log.warn("an event is left to the retries of the queue", {
          topic,
          id: message.id,
          error,
        });
        const pause = pauseAfter(SHORTEST_PAUSE * 2 ** (carrier.attempts - 1));
        carrier.retry({ delaySeconds: secondsOf(Math.max(delay, pause)) });
        settled();
      });
    return {
      topic,
      message,
      attempt,
      done,
      retry: (delay) => again(attempt + 1, delay),
      postpone: (delay) => again(attempt, delay),
      release: ({ begun }) => begun && queue === undefined ? done() : again(attempt + Number(begun), 0),
      giveUp: (reason, attempts = attempt) =>
        this.letters.add({ parcel, queue, attempts, reason }).then(done),
    };
  }

  /** Returns the subscriptions of this Worker that a parcel is for. */
  #slotsOf({ topic, to }: Parcel): readonly Slot[] {
    const { mailbox } = this.#options;
    return to === undefined
      ? mailbox.of(topic)
      : [mailbox.find(topic, to)].filter((slot) => slot !== undefined);
  }

  /** Sends the messages of one event. If only some are refused, a Durable Object sends those later. */
  async #sendAll(messages: readonly OutgoingMessage[]): Promise<void> {
    const { environment, namespace, log } = this.#options;
    const refusals = await sendEach(messages, this.#queues);
    if (refusals.length === 0) return;
    const { error } = refusals[0]!;
    if (refusals.length === messages.length) throw error;
    try {
      await eventsLink(environment, namespace, log)("resend", refusals.map(({ message }) => message));
    } catch {
      // A Worker that only publishes needs no Durable Objects, so the queue's error is the one to report.
      throw error;
    }
    for (const refusal of refusals) logRefusal(log, refusal);
  }

  /** Sends a parcel to one subscription of this Worker, after `delay` ms. */
  async #post(slot: Slot, parcel: Parcel, delay = 0): Promise<void> {
    const { binding, body } = this.#messageFor(slot, parcel, delay);
    await send(this.#queues.get(binding)!, body, secondsOf(delay));
  }

  /** Addresses a parcel to one subscription of this Worker, which expects it from now on. */
  #messageFor(slot: Slot, { stalled: _, ...parcel }: Parcel, delay = 0): OutgoingMessage {
    if (!this.#queues.has(OWN_QUEUE)) throw missingQueue(`The subscription to "${slot.topic}"`);
    const due = delay > MAX_DELAY * 1_000 ? this.#options.system.clock.wall() + delay : undefined;
    if (delay <= 0) slot.underway++;
    return { binding: OWN_QUEUE, body: pack({ ...parcel, to: slot.name, due }) };
  }

  /** During a rollout, the publisher may have a subscription that this version of the Worker lacks. */
  async #awaitSubscription(carrier: QueueMessage, parcel: Parcel): Promise<void> {
    const { environment, system: { clock }, log } = this.#options;
    if (!await waitForDeployment(carrier, environment, clock.wall())) {
      return await this.#orphan(carrier, parcel);
    }
    const { topic, message: { id }, to: queue, stalled } = parcel;
    if (stalled === undefined) {
      log.warn("an event waits for a version that has its subscription", { topic, queue, id });
    }
    carrier.ack();
  }

  async #orphan(carrier: QueueMessage, parcel: Parcel): Promise<void> {
    const reason =
      "its subscription is closed: this Worker does not have it any more, or MUON_QUEUE is the queue of another";
    const { topic, message: { id }, to: queue, attempt = 1 } = parcel;
    await this.letters.add({ parcel, queue, attempts: attempt - 1, reason });
    this.#options.log.error("event became a dead letter", { topic, queue, id, reason });
    carrier.ack();
  }
}
