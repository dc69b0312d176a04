/**
 * The consumer of a Pub/Sub subscription. A retry normally waits on the server: its delay becomes the acknowledgement
 * deadline of the message. A message with a key waits in this process instead, because the server would also redeliver
 * all later messages with that key. A retry also waits in this process if its delay exceeds the longest possible
 * deadline.
 *
 * @module
 */

import {
  ChangeNotifier,
  type InternalMember,
  type Reserved,
  RetryShare,
} from "../../../runtime/broker/create_broker.ts";
import type { EnvelopeRule } from "../../../runtime/broker/native.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { Platform } from "../../../runtime/base/system/platform.ts";
import { type HeldMessage, HeldMessages } from "./held_messages.ts";
import { messageOfDelivery, type PubSubDeadLetters } from "./dead_letters.ts";
import {
  GRPC_CODES,
  ignoreGrpcCodes,
  publishTimeOf,
  PUBSUB_CALL_TIMEOUT,
  type PubSubApi,
  type PulledMessage,
} from "./api.ts";
import { LongPull } from "./long_pull.ts";

/** The longest acknowledgement deadline that Pub/Sub allows, in seconds. */
const MAX_ACK_DEADLINE_SECONDS = 600;
/** How often the settings of the dead-letter subscription are checked, in ms. Pub/Sub has a small quota for such calls. */
const DEAD_LETTER_CHECK_INTERVAL = 300_000;
/** For how many messages the consumer remembers the attempt number, in case the server does not count attempts. */
const MAX_REMEMBERED_ATTEMPTS = 10_000;

/** Options of {@link PubSubConsumer}. */
export interface PubSubConsumerOptions {
  /** The topic, as the program names it. */
  readonly topic: string;
  /** The name of the queue, or `undefined` for a subscriber without a queue. */
  readonly queue: string | undefined;
  /** The id of the Pub/Sub subscription. */
  readonly id: string;
  /**
   * The id of the redrive subscription, which delivers dead letters that are sent again. That subscription may not
   * exist.
   */
  readonly redrive: string;
  /** How long a message stays reserved, in ms. */
  readonly lease: number;
  /** Creates the subscription again after it was deleted. */
  readonly recreateSubscription: () => Promise<unknown>;
  /** The rule that decides which message bodies are decoded as a Go Micro envelope. */
  readonly envelope?: EnvelopeRule | undefined;
  /** The dead-letter store. */
  readonly letters: PubSubDeadLetters;
  /** Provides the clock, and a callback at the end of the current tick of the event loop. */
  readonly system: { readonly clock: Clock; readonly platform: Pick<Platform, "endOfTurn"> };
  /** The logger for warnings and errors. */
  readonly log: Logger;
}

/** A consumer ({@link Member}) that pulls messages from a Pub/Sub subscription. */
export class PubSubConsumer implements InternalMember {
  readonly lease: number;
  readonly retryShare: RetryShare = new RetryShare(() => this.#changeNotifier.wake());
  readonly #client: PubSubApi;
  readonly #options: PubSubConsumerOptions;
  readonly #heldMessages = new HeldMessages();
  readonly #changeNotifier: ChangeNotifier;
  /** The next attempt number of each message whose retry waits on the server, by message id. */
  readonly #nextAttempts = new Map<string, number>();
  /** The acknowledgements that are collected during the current tick of the event loop, by subscription id. */
  readonly #ackBatches = new Map<string, { readonly ids: string[]; readonly sent: Promise<void> }>();
  /** Cancels the pull that is in progress. */
  readonly #pullController = new AbortController();
  readonly #longPull: LongPull;
  #currentPull: Promise<void> | undefined;
  #pullError: unknown;
  #nextRedrivePollAt = 0;
  #nextDeadLetterCheckAt = 0;
  /**
   * Set by {@link retire}. `time` is when the consumer began to drain, in ms since the epoch. `empty` is whether all
   * messages published before that time have been pulled.
   */
  #drainState: { readonly time: number; empty: boolean } | undefined;
  #watchedSignal: AbortSignal | undefined;
  #hasWarnedOfUncountedAttempts = false;
  #droppedCount = 0;

  constructor(client: PubSubApi, options: PubSubConsumerOptions) {
    this.lease = options.lease;
    this.#client = client;
    this.#options = options;
    this.#changeNotifier = new ChangeNotifier(options.system.clock, PUBSUB_CALL_TIMEOUT);
    this.#longPull = new LongPull(options.system.clock);
  }

  get warnings(): readonly string[] {
    return this.#options.letters.warnings;
  }

  async take(count: number, signal: AbortSignal): Promise<readonly Reserved[]> {
    const { clock } = this.#options.system;
    if (this.#watchedSignal !== signal) {
      (this.#watchedSignal = signal).addEventListener("abort", () => {
        this.#pullController.abort();
        void this.#longPull.cancel();
      });
    }
    for (let hasPulled = false; !signal.aborted;) {
      const seenChangeCount = this.#changeNotifier.count;
      const { items, next: nextDueAt, hadNew } = this.#heldMessages.take(count, clock.now(), this.retryShare);
      if (items.length > 0) {
        // If only retries were ready, pull new messages too. Otherwise new messages could starve, because some retry
        // may always be due.
        if (!hadNew && this.#drainState === undefined && !this.#heldMessages.isFull) {
          this.#currentPull ??= this.#pullMessages(Math.min(count, 1_000));
        }
        return items.map((item) => this.#createReservation(item));
      }
      const pullError = this.#pullError;
      this.#pullError = undefined;
      if (pullError !== undefined) throw pullError;
      if (this.#currentPull === undefined) {
        if (this.#drainState === undefined ? hasPulled : this.#drainState.empty) break;
        if (!this.#heldMessages.isFull) this.#currentPull = this.#pullMessages(Math.min(count, 1_000));
        hasPulled = true;
      }
      await this.#changeNotifier.after(seenChangeCount, { within: nextDueAt - clock.now(), signal });
    }
    return [];
  }

  async renew(): Promise<void> {
    const heldMessages = this.#heldMessages.all();
    await Promise.all(Array.from(Map.groupBy(heldMessages, ({ source }) => source), ([source, items]) => {
      const ids = items.map(({ pulled }) => pulled.ackId);
      return this.#client.settle(
        source,
        ids,
        Math.min(MAX_ACK_DEADLINE_SECONDS, Math.ceil(this.lease / 1_000)),
      );
    }));
  }

  async retire(): Promise<void> {
    this.#drainState ??= { time: this.#options.system.clock.wall(), empty: false };
    await this.#currentPull;
    await this.#longPull.cancel();
  }

  async leave(): Promise<number> {
    const { id, redrive, queue, system: { clock } } = this.#options;
    const client = this.#client;
    this.#pullController.abort();
    await Promise.all([this.#currentPull, this.#longPull.cancel()]);
    if (queue !== undefined) {
      await Promise.all(
        this.#heldMessages.all().map((item) => this.#returnToServer(item, item.due - clock.now())),
      );
      return 0;
    }
    try {
      await this.retire();
      if (!this.#drainState!.empty) this.#holdMessages(id, await client.pullPresent(id, 1_000));
      await Promise.all(
        this.#heldMessages.all().map((item) =>
          this.#deadLetter(item, "its subscription was closed", item.attempt - 1)
        ),
      );
    } finally {
      for (const source of [id, redrive]) {
        await client.call("deleteSubscription", { subscription: client.subscription(source) })
          .catch(ignoreGrpcCodes(GRPC_CODES.missing, ...source === id ? [] : [GRPC_CODES.denied]));
      }
    }
    return this.#droppedCount;
  }

  async #pullMessages(count: number): Promise<void> {
    const { id, redrive, system: { clock } } = this.#options;
    const client = this.#client;
    const { signal } = this.#pullController;
    const drainState = this.#drainState;
    if (clock.now() >= this.#nextDeadLetterCheckAt) {
      this.#nextDeadLetterCheckAt = clock.now() + DEAD_LETTER_CHECK_INTERVAL;
      // Ignore a failure of this check: if the server is unreachable, the pull below reports that.
      this.#options.letters.inspect().catch(() => {});
    }
    try {
      const pullTimeout = Math.max(1_000, Math.min(this.lease, PUBSUB_CALL_TIMEOUT) / 2);
      // Poll the redrive subscription without waiting. Unlike a long pull, this pull also distinguishes an unresponsive
      // server from an empty subscription.
      if (clock.now() >= this.#nextRedrivePollAt) {
        const redrivenMessages = await client.pull(redrive, count, { wait: 0, signal }).catch(
          ignoreGrpcCodes(GRPC_CODES.missing, GRPC_CODES.denied),
        );
        if (redrivenMessages?.length) return void this.#holdMessages(redrive, redrivenMessages);
        this.#nextRedrivePollAt = clock.now() + pullTimeout / 2;
      }
      signal.throwIfAborted();
      if (drainState === undefined) {
        await this.#longPull.wait(
          pullTimeout,
          (options) => this.#receivePulledMessages(client.pull(id, count, options)),
        );
      } else if (await this.#receivePulledMessages(client.pullPresent(id, count)) === 0) {
        drainState.empty = true;
      }
    } catch (error) {
      // Cancel the open long pull, because it may be waiting on a dead connection.
      await this.#longPull.cancel();
      if (!signal.aborted) this.#pullError = error;
    } finally {
      this.#currentPull = undefined;
      this.#changeNotifier.wake();
    }
  }

  /**
   * Waits for a pull and holds its messages. Returns their number, or `undefined` if the subscription was missing and
   * had to be created again.
   */
  async #receivePulledMessages(pull: Promise<readonly PulledMessage[]>): Promise<number | undefined> {
    const { id, topic, queue, recreateSubscription, log } = this.#options;
    const pulledMessages = await pull.catch(ignoreGrpcCodes(GRPC_CODES.missing));
    if (pulledMessages !== undefined) return this.#holdMessages(id, pulledMessages);
    await recreateSubscription();
    log.error("the subscription was deleted with its events, and is created again", { topic, queue });
    return undefined;
  }

  /**
   * Holds pulled messages, except those that were published after the consumer began to drain. Returns how many
   * messages were accepted.
   */
  #holdMessages(source: string, deliveries: readonly PulledMessage[]): number {
    const acceptedMessages = deliveries.filter((pulled) =>
      publishTimeOf(pulled) <= (this.#drainState?.time ?? Infinity)
    );
    this.#heldMessages.add(
      source,
      acceptedMessages,
      ({ deliveryAttempt, message: { messageId } }, isBehindSameKey) => {
        const rememberedAttempt = this.#nextAttempts.get(messageId) ?? 1;
        this.#nextAttempts.delete(messageId);
        return Math.max(rememberedAttempt, isBehindSameKey ? 1 : deliveryAttempt);
      },
    );
    return acceptedMessages.length;
  }

  #createReservation(item: HeldMessage): Reserved {
    const { topic, queue, system: { clock } } = this.#options;
    const { attempt, pulled } = item;
    const holdForRetry = (delay: number): void => {
      Object.assign(item, { taken: false, due: clock.now() + delay });
      this.#changeNotifier.wake();
    };
    return {
      topic,
      message: messageOfDelivery(topic, pulled, this.#options.envelope),
      attempt,
      done: () => this.#acknowledge(item),
      giveUp: (reason, attempts = attempt) => this.#deadLetter(item, reason, attempts),
      retry: (delay) => {
        item.attempt = attempt + 1;
        const waitsLocally = queue === undefined || pulled.message.orderingKey !== "" ||
          delay > MAX_ACK_DEADLINE_SECONDS * 1_000;
        return waitsLocally ? holdForRetry(delay) : this.#returnToServer(item, delay);
      },
      release: ({ begun }) => {
        // Keep holding the message until it is taken again or the consumer disconnects, because returning it to the
        // server would count as an attempt.
        if (!begun || queue !== undefined) return holdForRetry(0);
        this.#heldMessages.delete(item);
        this.#droppedCount++;
      },
    };
  }

  async #returnToServer(item: HeldMessage, delay: number): Promise<void> {
    const { topic, queue, log } = this.#options;
    const { ackId, deliveryAttempt, message: { messageId } } = item.pulled;
    if (deliveryAttempt === 0 && !this.#hasWarnedOfUncountedAttempts) {
      this.#hasWarnedOfUncountedAttempts = true;
      log.warn(
        "Pub/Sub does not count attempts, so each process counts its own: give the subscription a dead letter policy, " +
          "and Pub/Sub's service account the rights for it",
        { topic, queue },
      );
    }
    this.#nextAttempts.set(messageId, item.attempt);
    if (this.#nextAttempts.size > MAX_REMEMBERED_ATTEMPTS) {
      this.#nextAttempts.delete(this.#nextAttempts.keys().next().value!);
    }
    this.#heldMessages.delete(item);
    const ackDeadlineSeconds = Math.min(MAX_ACK_DEADLINE_SECONDS, Math.max(0, Math.ceil(delay / 1_000)));
    await this.#client.settle(item.source, [ackId], ackDeadlineSeconds).catch(
      ignoreGrpcCodes(GRPC_CODES.missing),
    );
  }

  async #deadLetter(item: HeldMessage, reason: string, attempts: number): Promise<void> {
    const { id, topic, queue, letters } = this.#options;
    const message = messageOfDelivery(topic, item.pulled, this.#options.envelope);
    await letters.add(id, { topic, queue, message, attempts, reason });
    await this.#acknowledge(item);
  }

  async #acknowledge(item: HeldMessage): Promise<void> {
    const { source } = item;
    let batch = this.#ackBatches.get(source);
    if (batch === undefined) {
      const ids: string[] = [];
      const whenSent = new Promise<void>((resolve) => this.#options.system.platform.endOfTurn(resolve)).then(
        () => {
          this.#ackBatches.delete(source);
          return this.#client.settle(source, ids).catch(ignoreGrpcCodes(GRPC_CODES.missing));
        },
      );
      this.#ackBatches.set(source, batch = { ids, sent: whenSent });
    }
    batch.ids.push(item.pulled.ackId);
    await batch.sent;
    this.#heldMessages.delete(item);
    // Wake {@link take}, because a consumer that was at its limit of held messages can pull again.
    if (this.#currentPull === undefined) this.#changeNotifier.wake();
    if (item.pulled.message.orderingKey === "") return;
    // After this acknowledgement, the server can deliver the next message with the same key, so a draining consumer
    // must pull again.
    if (this.#drainState !== undefined) this.#drainState.empty = false;
    this.#changeNotifier.wake();
  }
}
