/**
 * Publishes to one exchange, and waits for the server's confirmations.
 *
 * @module
 */

import type { ConfirmChannel, Message as AmqpMessage } from "amqplib";
import { RefusedMessage } from "../../../runtime/broker/broker.ts";
import { bufferOf } from "../../shared/node_streams.ts";
import { messageOf } from "../../../runtime/base/model/errors.ts";
import { type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import {
  AMQP_REPLY_CODES,
  classifyAmqpError,
  type RabbitMq,
  RABBITMQ_RECONNECT_DELAY,
  replyCodeOf,
} from "../client/rabbitmq.ts";
import type { OutgoingAmqpMessage } from "./message.ts";

/**
 * How long a message waits for its confirmation, in ms. The wait starts again as long as the server keeps confirming
 * earlier messages.
 */
const CONFIRM_TIMEOUT = 10_000;
/**
 * How long the server's message size limit is remembered, in ms. An operator may raise the limit, but each refused
 * message closes the channel.
 */
const SIZE_LIMIT_TTL = 60_000;
/** How long a queue is assumed to be full after it has refused a message, in ms. */
const FULL_QUEUE_TTL = 60_000;

/** Options of {@link ExchangeSender}. */
export interface ExchangeSenderOptions {
  /**
   * The name of the exchange. `""` is the default exchange, which routes a message to the queue that its routing key
   * names.
   */
  readonly exchange: string;
  /** Called before a channel is opened. @default {nothing} */
  readonly prepare?: () => Promise<void>;
  /** The clock for timeouts. */
  readonly clock: Clock;
}

/** An open confirm channel, with its state. */
interface ChannelState {
  readonly channel: ConfirmChannel;
  /**
   * The number of messages that the server has returned because no queue took them, by routing key and id. The server
   * returns a message before it confirms that message.
   */
  readonly returned: Map<string, number>;
  /** The error with which the server has closed the channel. */
  refusal?: Error;
}

/** A message that waits for the server's confirmation. */
interface PendingSend {
  readonly key: string;
  readonly message: OutgoingAmqpMessage;
  readonly signal: AbortSignal | undefined;
  readonly resolve: (routed: boolean) => void;
  readonly reject: (error: unknown) => void;
  /** Whether the message has been sent, so that the server may have it. */
  sent: boolean;
  hasTimedOut: boolean;
  /** The error that has prevented opening a channel for the message. */
  channelError?: unknown;
}

/**
 * Publishes messages to one exchange. If the channel ends before a message is confirmed, the message is sent again, so
 * it may arrive twice.
 */
export class ExchangeSender {
  readonly #rabbit: RabbitMq;
  readonly #options: ExchangeSenderOptions;
  #channelState: ChannelState | undefined;
  #channelPromise: Promise<ChannelState> | undefined;
  /**
   * The server's `max_message_size`, and until when it is remembered. The server reveals the limit only when a message
   * exceeds it.
   */
  #sizeLimit = { bytes: Infinity, until: 0 };
  /** The sequence number of the last message, and the highest sequence number that was confirmed. */
  #lastSequence = 0;
  #highestConfirmed = 0;
  #fullUntil = -Infinity;
  #isClosed = false;

  constructor(rabbit: RabbitMq, options: ExchangeSenderOptions) {
    this.#rabbit = rabbit;
    this.#options = options;
  }

  /** Whether a queue has recently refused a message. */
  get hasFullQueue(): boolean {
    return this.#options.clock.now() < this.#fullUntil;
  }

  /**
   * Publishes a message. Resolves when the server has stored it, with whether any queue has taken it. Once the signal
   * is aborted, the message is neither sent nor resent.
   *
   * @throws {RefusedMessage} If the message is too large.
   */
  send(key: string, message: OutgoingAmqpMessage, signal?: AbortSignal): Promise<boolean> {
    return new Promise((resolve, reject) => {
      const { clock } = this.#options;
      const sequence = ++this.#lastSequence;
      let confirmedSequenceAtLastCheck = this.#highestConfirmed;
      const onTimeout = (): void => {
        if (confirmedSequenceAtLastCheck < this.#highestConfirmed && this.#highestConfirmed < sequence) {
          confirmedSequenceAtLastCheck = this.#highestConfirmed;
          timer = clock.after(CONFIRM_TIMEOUT, onTimeout);
          return;
        }
        pendingSend.hasTimedOut = true;
        const { blockedReason } = this.#rabbit;
        const reason = blockedReason
          ? `it is ${blockedReason}`
          : pendingSend.channelError ?? "it does not respond";
        reject(this.#rabbit.error(describeSend(key), reason, pendingSend.sent ? "unknown" : "unreachable"));
      };
      let timer = clock.after(CONFIRM_TIMEOUT, onTimeout);
      const pendingSend: PendingSend = {
        key,
        message,
        signal,
        resolve: (routed) => {
          this.#highestConfirmed = Math.max(this.#highestConfirmed, sequence);
          timer.cancel();
          resolve(routed);
        },
        reject: (error) => (timer.cancel(), reject(error)),
        sent: false,
        hasTimedOut: false,
      };
      this.#trySend(pendingSend);
    });
  }

  /** Closes the sender, so that messages that are waiting for a channel fail. */
  close(): void {
    this.#isClosed = true;
  }

  #trySend(pending: PendingSend): void {
    const { key, message: { body, properties } } = pending;
    const { blockedReason } = this.#rabbit;
    const channelState = this.#channelState;
    if (pending.hasTimedOut) return;
    if (pending.signal?.aborted) return pending.reject(pending.signal.reason);
    if (body.length > this.#sizeLimit.bytes && this.#options.clock.now() < this.#sizeLimit.until) {
      return pending.reject(
        new RefusedMessage(
          `the message for "${key}" has ${body.length} bytes, and RabbitMQ accepts at most ${this.#sizeLimit.bytes}: send ` +
            "less, or raise max_message_size in its configuration",
        ),
      );
    }
    if (blockedReason) {
      return pending.reject(this.#rabbit.error(describeSend(key), `it is ${blockedReason}`, "full"));
    }
    if (channelState === undefined) return void this.#openChannelAndRetry(pending);
    try {
      channelState.channel.publish(this.#options.exchange, key, bufferOf(body), properties, (error) => {
        // Handle the failure in a microtask, because the reason for a closed channel is known only after this callback.
        if (error) void Promise.resolve().then(() => this.#onSendFailed(pending, channelState));
        else {pending.resolve(
            channelState.returned.size === 0 || !takeReturn(channelState, key, properties.messageId),
          );}
      });
      pending.sent = true;
    } catch (cause) {
      const detail = `the message for "${key}" cannot be sent to RabbitMQ: ${messageOf(cause)}`;
      pending.reject(
        cause instanceof RangeError
          ? new RefusedMessage(detail)
          : this.#rabbit.error(describeSend(key), cause),
      );
    }
  }

  async #openChannelAndRetry(pending: PendingSend): Promise<void> {
    try {
      await (this.#channelPromise ??= this.#openChannel().finally(() => this.#channelPromise = undefined));
    } catch (error) {
      if (this.#isClosed || classifyAmqpError(error) !== "unreachable") {
        return pending.reject(this.#rabbit.error(describeSend(pending.key), error));
      }
      pending.channelError = error;
      await sleep(this.#options.clock, RABBITMQ_RECONNECT_DELAY);
    }
    this.#trySend(pending);
  }

  #onSendFailed(pending: PendingSend, channelState: ChannelState): void {
    const { key } = pending;
    const { refusal } = channelState;
    if (channelState === this.#channelState) {
      this.#fullUntil = this.#options.clock.now() + FULL_QUEUE_TTL;
      const otherQueuesHint = this.#options.exchange === "" ? "" : ". Other queues may have it";
      const reason = `a queue has refused it, as it is full or has no leader${otherQueuesHint}`;
      return pending.reject(this.#rabbit.error(describeSend(key), reason, "full"));
    }
    // One refused message closes the channel for all pending messages. Fail only the message that caused that, and send
    // the others again.
    const maxMessageSize = /larger than (?:configured )?max size (\d+)/.exec(refusal?.message ?? "")?.[1];
    const topic = /access to topic '(.*)' in exchange/.exec(refusal?.message ?? "")?.[1];
    if (maxMessageSize !== undefined) {
      this.#sizeLimit = { bytes: Number(maxMessageSize), until: this.#options.clock.now() + SIZE_LIMIT_TTL };
    } else if (
      refusal !== undefined && replyCodeOf(refusal) !== AMQP_REPLY_CODES.missing && (topic ?? key) === key
    ) {
      return pending.reject(this.#rabbit.error(describeSend(key), refusal));
    }
    this.#trySend(pending);
  }

  async #openChannel(): Promise<ChannelState> {
    await this.#options.prepare?.();
    const channelState: ChannelState = { channel: await this.#rabbit.confirmChannel(), returned: new Map() };
    channelState.channel.on("return", ({ fields, properties }: AmqpMessage) => {
      const name = `${fields.routingKey} ${properties.messageId}`;
      channelState.returned.set(name, (channelState.returned.get(name) ?? 0) + 1);
    }).on("error", (error: Error) => channelState.refusal = error).on(
      "close",
      () => this.#channelState = undefined,
    );
    return this.#channelState = channelState;
  }
}

function takeReturn({ returned }: ChannelState, key: string, id: string | undefined): boolean {
  const name = `${key} ${id}`;
  const count = returned.get(name);
  if (count === undefined) return false;
  if (count === 1) returned.delete(name);
  else returned.set(name, count - 1);
  return true;
}

function describeSend(key: string): string {
  return `take the message for "${key}"`;
}
