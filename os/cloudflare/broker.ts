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
import { nameIn } from "../../runtime/system/namespace.ts";
import type { System } from "../../runtime/system/platform.ts";
import { untilAborted } from "../../runtime/util/async.ts";
import { isBytes, utf8 } from "../../runtime/util/bytes.ts";
import type { Kv } from "../store/kv.ts";
import { missingQueue, objectsOf, OWN_QUEUE, type QueueBinding, queuesOf } from "./bindings.ts";
import { LaterEvents, Letters } from "./kept_events.ts";
import { linkTo } from "./link.ts";
import type { Arrival, Mailbox, QueueMessage, Slot } from "./mailbox.ts";
import { MAX_DELAY, pack, packNew, type Parcel, send, unpack } from "./parcel.ts";
import { ObjectStore } from "./store.ts";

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
};

/** How long a message stays in the queue after it could not be passed on, in seconds. */
const PAUSE = 60;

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
  readonly #own: QueueBinding | undefined;
  readonly #others: readonly QueueBinding[];

  /** @throws {MuonError} `failed_precondition`, if the Worker has no queue. */
  constructor(options: QueuesOptions) {
    const { environment, mailbox, namespace, system } = this.#options = options;
    const queues = queuesOf(environment);
    if (queues.size === 0) throw missingQueue("An event");
    this.namespace = namespace;
    this.#loop = new FairLoop(system.platform);
    this.#own = queues.get(OWN_QUEUE);
    this.#others = [...queues].filter(([name]) => name !== OWN_QUEUE).map(([, queue]) => queue);
    const kv = (): Kv =>
      new ObjectStore(
        linkTo(objectsOf(environment, "An event for later"), nameIn(namespace, "events")),
        system.clock,
      );
    this.schedule = new LaterEvents(kv, namespace, system.clock);
    this.letters = new Letters(kv, system, async (parcel) => {
      const slot = mailbox.find(parcel.topic, parcel.to ?? "");
      if (slot !== undefined) await this.#post(slot, parcel);
      return slot !== undefined;
    });
  }

  async publish(
    topic: string,
    message: Message,
    { signal }: { signal?: AbortSignal | undefined },
  ): Promise<number> {
    const parcel = { namespace: this.namespace, topic, message };
    const bytes = packNew(parcel);
    const sent = [
      ...this.#options.mailbox.of(topic).map((slot) => this.#post(slot, parcel)),
      ...this.#others.map((queue) => send(queue, bytes)),
    ];
    if (sent.length === 0) await this.#loop.next();
    return (await untilAborted(Promise.all(sent), signal)).length;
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
    await Promise.all(messages.map((carrier) =>
      this.#receive(carrier).catch((error) => {
        this.#options.log.error("a message stays in the queue", { id: carrier.id, error });
        carrier.retry({ delaySeconds: PAUSE });
      })
    ));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return Promise.resolve();
  }

  async #receive(carrier: QueueMessage): Promise<void> {
    const { mailbox, system: { clock } } = this.#options;
    const parcel = unpack(carrier.body);
    if (parcel === undefined) {
      return await this.#bury(carrier, foreign(carrier), "the message is no event of muon");
    }
    if (parcel.namespace !== this.namespace) {
      if (mailbox.of(parcel.topic).length > 0) {
        const { topic, namespace = "none" } = parcel;
        this.#options.log.warn("an event of another namespace is dropped", { topic, namespace });
      }
      return carrier.ack();
    }
    const { topic, to, due = 0, attempt = 1 } = parcel;
    const slots = to === undefined
      ? mailbox.of(topic)
      : [mailbox.find(topic, to)].filter((slot) => slot !== undefined);
    if (slots.length === 0 && to !== undefined) return await this.#orphan(carrier, parcel);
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
        carrier.retry({ delaySeconds: secondsOf(delay) });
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

  /** Sends a parcel to one subscription of this Worker, after `delay` ms. */
  async #post(slot: Slot, parcel: Parcel, delay = 0): Promise<void> {
    if (this.#own === undefined) throw missingQueue(`The subscription to "${slot.topic}"`);
    const due = delay > MAX_DELAY * 1_000 ? this.#options.system.clock.wall() + delay : undefined;
    if (delay <= 0) slot.underway++;
    await send(this.#own, pack({ ...parcel, to: slot.name, due }), secondsOf(delay));
  }

  #orphan(carrier: QueueMessage, parcel: Parcel): Promise<void> {
    return this.#bury(
      carrier,
      parcel,
      "its subscription is closed: this Worker does not have it any more, or MUON_QUEUE is the queue of another",
    );
  }

  async #bury(carrier: QueueMessage, parcel: Parcel, reason: string): Promise<void> {
    const { topic, message: { id }, to: queue, attempt = 1 } = parcel;
    await this.letters.add({ parcel, queue, attempts: attempt - 1, reason });
    this.#options.log.error("event became a dead letter", { topic, queue, id, reason });
    carrier.ack();
  }
}

function secondsOf(delay: number): number {
  return Math.max(0, Math.min(MAX_DELAY, Math.ceil(delay / 1_000)));
}

/** Returns a parcel with what another producer has sent. */
function foreign({ id, body }: QueueMessage): Parcel {
  const bytes = isBytes(body)
    ? body
    : body instanceof ArrayBuffer
    ? new Uint8Array(body)
    : utf8(JSON.stringify(body) ?? "");
  return { topic: "", message: { id, header: {}, body: bytes } };
}
