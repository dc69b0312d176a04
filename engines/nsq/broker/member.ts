/**
 * The consumer of a subscription on NSQ.
 *
 * @module
 */

import type { DeadLetter } from "../../../runtime/broker/broker.ts";
import { ChangeNotifier, type Member, type Reserved } from "../../../runtime/broker/create_broker.ts";
import { type EnvelopeRule, readNative } from "../../../runtime/broker/native.ts";
import { plainBytes } from "../../../runtime/base/util/bytes.ts";
import type { NsqConnection, NsqConnectOptions, NsqMessage } from "./connection.ts";
import { NsqReaders, type NsqReadersOptions } from "./readers.ts";

/** The longest time that `take` waits for a message before the connections are checked again, in ms. */
const TAKE_TIMEOUT = 1_000;
/**
 * A channel counts as empty after this long without a message, in ms. nsqd does not report to its clients that a
 * channel is empty.
 */
const QUIET_PERIOD = 200;
/** The maximum number of remaining events that become dead letters when a subscription without a queue ends. */
const MAX_DEAD_LETTERS_ON_CLOSE = 1_000;

/** Options of {@link NsqConsumer}. */
export interface NsqConsumerOptions extends Omit<NsqReadersOptions, "receive" | "countSetAsideMessages"> {
  /** muon's names of the topic and the queue. */
  readonly topicAndQueue: Pick<DeadLetter, "topic" | "queue">;
  /** The rule that decides which message bodies are decoded as a Go Micro envelope. */
  readonly envelope?: EnvelopeRule | undefined;
  /** Stores a dead letter. */
  readonly storeDeadLetter: (deadLetter: Omit<DeadLetter, "time">) => Promise<void>;
}

/** A reserved message whose reservation can be extended. */
interface HeldMessage extends Reserved {
  /** Extends the reservation. */
  readonly touch: () => void;
}

/** The latest delivery of a message, and the connection that delivered it. */
interface LatestDelivery {
  raw: NsqMessage;
  from: NsqConnection;
}

/** A consumer that receives the messages of a channel from all nsqd servers. */
export class NsqConsumer implements Member<HeldMessage> {
  readonly lease: number;
  readonly retiresFromQueue = true;
  readonly #connectOptions: NsqConnectOptions;
  readonly #options: NsqConsumerOptions;
  readonly #readers: NsqReaders;
  readonly #changeNotifier: ChangeNotifier;
  readonly #readyMessages: HeldMessage[] = [];
  /** The latest delivery of each message whose dead letter was refused, by the message's position. */
  readonly #refusedDeliveries = new Map<string, LatestDelivery>();
  #signal: AbortSignal | undefined;
  /**
   * When the consumer began to drain, in ms since the epoch. Messages published after that time are discarded. For a
   * consumer with a queue it is `Infinity`, so that nothing is discarded.
   */
  #drainStartedAt: number | undefined;
  /** Whether `take` has found the channel empty since the consumer began to drain. */
  #isChannelEmpty = false;
  #droppedCount = 0;

  constructor(connectOptions: NsqConnectOptions, options: NsqConsumerOptions) {
    this.lease = options.lease;
    this.#connectOptions = connectOptions;
    this.#options = options;
    this.#changeNotifier = new ChangeNotifier(connectOptions.clock, TAKE_TIMEOUT);
    this.#readers = new NsqReaders(connectOptions, {
      ...options,
      receive: (message, from) => this.#receiveMessage(message, from),
      countSetAsideMessages: (connection) =>
        [...this.#refusedDeliveries.values()].filter(({ from }) => from === connection).length,
    });
  }

  /** Connects to the nsqd servers, which creates the channel. */
  start(): Promise<void> {
    return this.#readers.start();
  }

  async take(count: number, signal: AbortSignal): Promise<readonly HeldMessage[]> {
    if (this.#signal !== signal) signal.addEventListener("abort", () => this.#stop(), { once: true });
    this.#signal = signal;
    if (this.#readyMessages.length === 0) {
      const isDraining = this.#drainStartedAt !== undefined;
      this.#throwIfNotReceiving();
      await this.#changeNotifier.after(this.#changeNotifier.count, {
        signal,
        within: isDraining ? QUIET_PERIOD : TAKE_TIMEOUT,
      });
      this.#isChannelEmpty = isDraining && this.#readyMessages.length === 0 && !signal.aborted;
    }
    return signal.aborted ? [] : this.#readyMessages.splice(0, count);
  }

  renew(held: readonly HeldMessage[]): void {
    for (const { touch } of [...held, ...this.#readyMessages]) touch();
    this.#throwIfNotReceiving();
  }

  retire(): Promise<void> {
    const hasQueue = this.#options.topicAndQueue.queue !== undefined;
    if (hasQueue) this.#readers.setConcurrency(0);
    this.#drainStartedAt = hasQueue ? Infinity : this.#connectOptions.clock.wall();
    this.#changeNotifier.wake();
    return Promise.resolve();
  }

  async leave(): Promise<number> {
    try {
      if (this.#options.topicAndQueue.queue === undefined && !this.#isChannelEmpty) {
        await this.#deadLetterRemaining();
      }
    } finally {
      await this.#readers.close();
    }
    return this.#droppedCount;
  }

  /**
   * Turns the remaining messages of an ephemeral channel into dead letters, because nsqd deletes such a channel with
   * its messages.
   */
  async #deadLetterRemaining(): Promise<void> {
    this.#drainStartedAt ??= this.#connectOptions.clock.wall();
    this.#readers.setConcurrency(MAX_DEAD_LETTERS_ON_CLOSE);
    for (
      let previousCount = -1;
      previousCount < this.#readyMessages.length && this.#readyMessages.length < MAX_DEAD_LETTERS_ON_CLOSE;
    ) {
      previousCount = this.#readyMessages.length;
      await this.#changeNotifier.after(this.#changeNotifier.count, { within: QUIET_PERIOD });
    }
    await Promise.all(this.#readyMessages.splice(0).map((held) => held.release({ begun: false })));
  }

  #stop(): void {
    this.#readers.setConcurrency(0);
    if (this.#options.topicAndQueue.queue === undefined) return;
    for (const heldMessage of this.#readyMessages.splice(0)) void heldMessage.release({ begun: false });
  }

  #throwIfNotReceiving(): void {
    const { problem } = this.#readers;
    if (problem !== undefined) throw problem;
  }

  #receiveMessage(raw: NsqMessage, from: NsqConnection): void {
    const refusedDelivery = this.#refusedDeliveries.size === 0
      ? undefined
      : this.#refusedDeliveries.get(positionOf(raw));
    if (refusedDelivery !== undefined) {
      // The message was redelivered because its reservation has reached --max-msg-timeout. Only update its delivery,
      // because handling it again would create a second dead letter.
      Object.assign(refusedDelivery, { raw, from });
      return this.#readers.setConcurrency();
    }
    if (this.#drainStartedAt !== undefined && Number(raw.timestamp / 1_000_000n) > this.#drainStartedAt) {
      return raw.finish();
    }
    if (this.#signal?.aborted && this.#options.topicAndQueue.queue !== undefined) {
      return raw.requeue(0, false);
    }
    this.#readyMessages.push(this.#createReservation(raw, from));
    this.#changeNotifier.wake();
  }

  /**
   * Creates the reservation of a delivered message. Only the connection that has delivered a message can acknowledge
   * it. If that connection is lost, nsqd redelivers the message.
   */
  #createReservation(raw: NsqMessage, from: NsqConnection): HeldMessage {
    const { topicAndQueue, storeDeadLetter, envelope } = this.#options;
    const { attempts } = raw;
    const position = positionOf(raw);
    const message = readNative(topicAndQueue.topic, {
      header: {},
      body: plainBytes(raw.body),
      id: position,
      envelope,
    });
    const latestDelivery: LatestDelivery = { raw, from };
    const settle = (respond: (raw: NsqMessage) => void): void => {
      if (this.#refusedDeliveries.delete(position)) this.#readers.setConcurrency();
      if (latestDelivery.from.ended === undefined) respond(latestDelivery.raw);
    };
    const finishMessage = (): void => settle((raw) => raw.finish());
    const requeueMessage = (delay: number): void => settle((raw) => raw.requeue(Math.ceil(delay), false));
    const setAside = (error: unknown): never => {
      if (!this.#refusedDeliveries.has(position)) {
        this.#refusedDeliveries.set(position, latestDelivery);
        this.#readers.setConcurrency();
      }
      throw error;
    };
    return {
      topic: topicAndQueue.topic,
      message,
      attempt: attempts,
      position,
      touch: () => void (latestDelivery.from.ended ?? latestDelivery.raw.touch()),
      done: finishMessage,
      retry: requeueMessage,
      giveUp: (reason, attemptsMade = attempts) =>
        storeDeadLetter({ ...topicAndQueue, message, attempts: attemptsMade, reason }).then(
          finishMessage,
          setAside,
        ),
      release: async ({ begun }) => {
        if (topicAndQueue.queue !== undefined || !this.#signal?.aborted) return requeueMessage(0);
        const deadLetter = {
          ...topicAndQueue,
          message,
          attempts: attempts - 1,
          reason: "its subscription was closed",
        };
        if (begun || !await storeDeadLetter(deadLetter).then(() => true, () => false)) this.#droppedCount++;
        finishMessage();
      },
    };
  }
}

function positionOf({ id, timestamp }: NsqMessage): string {
  return `${id}-${timestamp}`;
}
