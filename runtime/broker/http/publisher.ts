/**
 * The sending half of the `http` broker. A service on the edge has no subscriptions, so it bundles only this half.
 *
 * @module
 */

import { checkTopicName } from "../../base/model/definition.ts";
import { MuonError } from "../../base/model/errors.ts";
import { LIMITS } from "../../base/model/policy.ts";
import { type Logger, SILENT } from "../../base/log/log.ts";
import type { Platform, System } from "../../base/system/platform.ts";
import type { Registry } from "../../registry/registry.ts";
import { type Broker, type Message, type Receipt, RefusedMessage } from "../broker.ts";
import { INBOX_ABILITIES } from "../internal/delivery_policy.ts";
import { encodeMessage } from "../internal/envelope.ts";
import { FairLoop } from "../../base/util/fair_loop.ts";
import { type Handed, type History, type Inbox, NEW, type PassOptions } from "../inbox.ts";
import { Directory } from "./directory.ts";
import { FanOut, groupsOf, type SubscriberGroup, summarizeOutcomes } from "./fan_out.ts";
import { type Posted, Sender } from "./sender.ts";
import { deliveryLimit, type Subscriber } from "./wire.ts";

/** Options of {@link HttpPublisher}. */
export interface HttpPublisherOptions {
  /** Clock, random numbers and ids. With `platform`, a loop that publishes still lets timers and other calls run. */
  readonly system: Pick<System, "clock" | "random" | "entropy"> & {
    readonly platform?: Pick<Platform, "endOfTurn">;
  };
  /** The registry of the subscriptions. The broker does not close it. */
  readonly registry: Registry;
  /** Logs each subscriber that does not respond, and each dead letter. @default {SILENT} */
  readonly log?: Logger;
  /** Sends the requests. Pass your own to trust a private certificate authority. @default {globalThis.fetch} */
  readonly fetch?: typeof globalThis.fetch;
  /** Maximum size of a message body, sent or received, in bytes. @default {4_194_304} */
  readonly maxMessage?: number;
  /** Maximum wait for a subscriber to accept a message, in ms. @default {5000} */
  readonly timeout?: number;
  /** How long `publish` waits for a subscriber that does not respond, in ms. @default {500} */
  readonly patience?: number;
}

/** Minimum time between two warnings about subscribers that do not accept events, in ms. */
const WARNING_INTERVAL = 10_000;

/** Finds the subscribers of a topic, and sends them messages. */
export class HttpPublisher implements Omit<Broker, "subscribe"> {
  readonly name = "http";
  readonly can = INBOX_ABILITIES;
  /** The inboxes of this process, by subscription. They get messages without a request. */
  readonly inboxes = new Map<string, Inbox>();
  /** The subscriptions of this process that accept new messages, by id. */
  readonly subscribers = new Map<string, Subscriber>();
  readonly #options: HttpPublisherOptions;
  readonly #log: Logger;
  readonly #maxMessage: number;
  readonly #directory: Directory;
  readonly #sender: Sender;
  readonly #fanOut: FanOut;
  readonly #fairLoop: FairLoop;
  #nextWarningAt = 0;
  readonly #abortController = new AbortController();
  readonly #groupCache = new WeakMap<readonly Subscriber[], readonly SubscriberGroup[]>();

  constructor(options: HttpPublisherOptions) {
    const { system, registry } = options;
    const timeout = options.timeout ?? 5_000;
    if (!(timeout > 0 && timeout < Infinity)) {
      throw new RangeError(
        `Timeout of the http broker must be above 0 ms and finite: current value is ${timeout}`,
      );
    }
    this.#options = options;
    if (registry.readOnly) {
      const detail =
        `The http broker finds no subscriber in the read-only registry ${registry.name}: set --broker, as to nats`;
      throw new MuonError("unimplemented", detail, { id: "muon.broker" });
    }
    this.#fairLoop = new FairLoop(system.platform);
    this.#log = options.log ?? SILENT;
    this.#maxMessage = options.maxMessage ?? LIMITS.maxMessage;
    this.#directory = new Directory({ registry, system, log: this.#log, timeout });
    this.#sender = new Sender({
      fetch: options.fetch ?? ((input, init) => globalThis.fetch(input, init)),
      clock: system.clock,
      log: this.#log,
      timeout,
      patience: options.patience ?? 500,
    });
    this.#fanOut = new FanOut({ sender: this.#sender, inboxes: this.inboxes, random: system.random });
  }

  /** Whether {@link abort} was called. */
  get closed(): boolean {
    return this.#abortController.signal.aborted;
  }

  async publish(
    topic: string,
    message: Message,
    options: { readonly signal?: AbortSignal | undefined } = {},
  ): Promise<Receipt> {
    checkTopicName(topic);
    const { signal } = options;
    const signals = signal === undefined
      ? [this.#abortController.signal]
      : [this.#abortController.signal, signal];
    signal?.throwIfAborted();
    this.mustBeOpen("publish");
    if (message.body.length > this.#maxMessage) {
      throw new RefusedMessage(
        `the message for "${topic}" has ${message.body.length} bytes: at most ${this.#maxMessage} are sent`,
      );
    }
    const pause = this.#fairLoop.next();
    if (pause !== undefined) await pause;
    let groups = this.#groupsOf(topic, await this.#directory.find(topic, signal));
    if (groups.length === 0) groups = this.#groupsOf(topic, await this.#directory.look(topic, signal));
    if (groups.length === 0) return { id: message.id, accepted: 0 };

    let encodedMessage: Uint8Array | undefined;
    const postedMessage: Posted = { encode: () => encodedMessage ??= this.#encode(topic, message), signals };
    const window = this.#sender.window(postedMessage);
    const outcomes = await this.#fanOut.toAll(groups, {
      message,
      history: NEW,
      posted: postedMessage,
      window,
    });
    const { accepted, refusal } = summarizeOutcomes(topic, outcomes);
    if (refusal !== undefined) {
      // Throw only if no subscriber has accepted the event. Otherwise the caller's retry would send a duplicate to the
      // subscribers that accepted.
      if (accepted === 0) throw refusal;
      this.#warnOfRefusal(topic, refusal);
    }
    return { id: message.id, accepted };
  }

  /**
   * Offers a message that one consumer of a queue has not handled to the other consumers that have not received the
   * message yet.
   */
  async pass(
    { topic, queue }: Subscriber,
    { message, history, signal }: PassOptions & { readonly message: Message },
  ): Promise<Handed> {
    const registered = await this.#directory.find(topic, signal);
    const otherSubscribers = this.#subscribersOf(topic, registered).filter((subscriber) =>
      subscriber.queue === queue && !history.tried.includes(subscriber.id)
    );
    let encodedMessage: Uint8Array | undefined;
    const postedMessage: Posted = {
      encode: () => encodedMessage ??= this.#encode(topic, message, history),
      signals: [signal],
    };
    using window = this.#sender.window(postedMessage);
    const { type } = await this.#fanOut.toOne(otherSubscribers, {
      message,
      history,
      posted: postedMessage,
      window,
    });
    if (type === "gone") return "none";
    if (type !== "accepted") return "busy";
    this.#log.debug("event handed over", { topic, queue, id: message.id, attempt: history.attempt });
    return "taken";
  }

  /** Throws if the broker is closed. */
  mustBeOpen(operation: string): void {
    if (!this.#abortController.signal.aborted) return;
    throw new MuonError("failed_precondition", `The http broker is closed: ${operation} cannot be done`, {
      id: "muon.broker",
    });
  }

  /** Cancels the publications in progress, and refuses further publications. */
  abort(): void {
    this.#abortController.abort(
      new MuonError("canceled", "the http broker was closed", { id: "muon.broker" }),
    );
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.abort();
    return this.#directory[Symbol.asyncDispose]();
  }

  /**
   * Returns the subscriptions to a topic. This process's own subscriptions are included even before the registry
   * reports them.
   */
  #subscribersOf(topic: string, registered: readonly Subscriber[]): readonly Subscriber[] {
    if (this.inboxes.size === 0) return registered;
    const localSubscribers = [...this.subscribers.values()].filter((subscriber) =>
      subscriber.topic === topic
    );
    // The registry still lists subscriptions of this process that are draining. Skip them.
    return [...localSubscribers, ...registered.filter(({ id }) => !this.inboxes.has(id))];
  }

  /**
   * Returns the subscriptions in groups. Groups are cached, as the directory returns the same list until it changes.
   */
  #groupsOf(topic: string, registered: readonly Subscriber[]): readonly SubscriberGroup[] {
    const subscribers = this.#subscribersOf(topic, registered);
    if (
      subscribers.length !== registered.length ||
      subscribers.some((subscriber, at) => subscriber !== registered[at])
    ) {
      return groupsOf(subscribers);
    }
    let groups = this.#groupCache.get(registered);
    if (groups === undefined) this.#groupCache.set(registered, groups = groupsOf(subscribers));
    return groups;
  }

  /** Logs that some subscribers refuse events that other subscribers accept. The warning is rate-limited. */
  #warnOfRefusal(topic: string, { detail }: MuonError): void {
    const now = this.#options.system.clock.now();
    if (now < this.#nextWarningAt) return;
    this.#nextWarningAt = now + WARNING_INTERVAL;
    this.#log.warn("some subscribers did not accept an event", { topic, reason: detail });
  }

  #encode(topic: string, message: Message, history: History = NEW): Uint8Array {
    const encodedMessage = encodeMessage(topic, message, history);
    const limit = deliveryLimit(this.#maxMessage);
    if (encodedMessage.length <= limit) return encodedMessage;
    throw new RefusedMessage(
      `the message for "${topic}" has ${encodedMessage.length} bytes with its headers: at most ${limit} are sent`,
    );
  }
}
