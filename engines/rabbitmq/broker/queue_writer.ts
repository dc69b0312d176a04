/**
 * Stores messages in muon's own queues. If the server refuses, the error says what an operator has to change.
 *
 * @module
 */

import type { Options, Replies } from "amqplib";
import { RefusedMessage } from "../../../runtime/broker/broker.ts";
import { type EngineFailure, failureOf } from "../../../runtime/base/system/server_errors.ts";
import { errorReason, MuonError, withReason } from "../../../runtime/base/model/errors.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { AMQP_REPLY_CODES, type RabbitMq, replyCodeOf } from "../client/rabbitmq.ts";
import type { OutgoingAmqpMessage } from "./message.ts";
import type { ExchangeSender } from "./sender.ts";

/** How long further writes to a queue fail immediately after the queue has refused a message, in ms. */
const REFUSAL_CACHE_TTL = 2_000;

/** How many messages and consumers a queue has. */
export type QueueCounts = Replies.AssertQueue;

/** A queue, and the options with which it is created if it is missing. */
export interface TargetQueue {
  /** The server's name of the queue. */
  readonly queue: string;
  /** The options with which the queue is declared. */
  readonly options: Options.AssertQueue;
}

/** The dependencies of a {@link QueueWriter}. */
export interface QueueWriterOptions {
  /** The connection that creates queues, and owns the exclusive ones. */
  readonly rabbit: RabbitMq;
  /** Sends a message directly to a queue, by the queue's name. */
  readonly direct: ExchangeSender;
  /** The clock for timeouts. */
  readonly clock: Clock;
}

/** Creates queues, and sends messages to them. */
export class QueueWriter {
  readonly #options: QueueWriterOptions;
  readonly #pendingEnsures = new Map<string, Promise<QueueCounts | undefined>>();
  readonly #cachedRefusals = new Map<string, Error>();

  constructor(options: QueueWriterOptions) {
    this.#options = options;
  }

  /**
   * Creates a queue unless it exists. Returns the queue's counts of messages and consumers, or `undefined` if the queue
   * is new.
   */
  ensure(target: TargetQueue): Promise<QueueCounts | undefined> {
    const { queue } = target;
    const pendingEnsure = this.#pendingEnsures.get(queue) ??
      this.#ensureQueue(target).finally(() => this.#pendingEnsures.delete(queue));
    this.#pendingEnsures.set(queue, pendingEnsure);
    return pendingEnsure;
  }

  /**
   * Sends a message to a queue, which is created if it is missing.
   *
   * @throws {RefusedMessage} If the message is too large.
   */
  async store(message: OutgoingAmqpMessage, target: TargetQueue): Promise<void> {
    const { rabbit, direct, clock } = this.#options;
    const { queue } = target;
    if (this.#cachedRefusals.has(queue)) throw this.#cachedRefusals.get(queue);
    try {
      if (await direct.send(queue, message)) return;
      await this.ensure(target);
      if (!await direct.send(queue, message)) throw new Error("it is missing");
    } catch (cause) {
      if (cause instanceof RefusedMessage) throw cause;
      const error = rabbit.error(`store a message in "${queue}"`, cause);
      const advice = adviceFor(failureOf(error), queue);
      if (advice === undefined) throw error;
      const refusal = withAdvice(error, advice);
      this.#cachedRefusals.set(queue, refusal);
      clock.after(REFUSAL_CACHE_TTL, () => this.#cachedRefusals.delete(queue), { background: true });
      throw refusal;
    }
  }

  async #ensureQueue({ queue, options }: TargetQueue): Promise<QueueCounts | undefined> {
    const { rabbit } = this.#options;
    const findQueue = (): Promise<QueueCounts | undefined> =>
      rabbit.find((channel) => channel.checkQueue(queue));
    const queueCounts = await findQueue();
    if (queueCounts !== undefined) return queueCounts;
    try {
      await rabbit.use((channel) => channel.assertQueue(queue, options));
    } catch (error) {
      // Accept a refusal if the queue exists, because another release may have just created it with different options.
      if (replyCodeOf(error) !== AMQP_REPLY_CODES.refused || await findQueue() === undefined) throw error;
    }
    return undefined;
  }
}

function adviceFor(failure: EngineFailure | undefined, queue: string): string | undefined {
  switch (failure) {
    case "denied":
      return `Grant this account "configure" and "read" on "${queue}", and "write" on "amq.default"`;
    case "full":
      return `Make room on the server, or raise max-length and max-length-bytes in the policy of "${queue}"`;
    case "refused":
      return "Raise that limit of the server, the virtual host or the user";
    default:
      return undefined;
  }
}

/** Returns an error whose detail ends with what an operator has to change. */
export function withAdvice(error: MuonError, advice: string): MuonError {
  return withReason(
    new MuonError(error.status, `${error.detail}. ${advice}`, { id: error.id, cause: error }),
    errorReason(error),
  );
}
