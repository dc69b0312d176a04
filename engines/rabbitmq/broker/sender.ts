/**
 * Publishes to one exchange, and waits for the server's confirmations.
 *
 * @module
 */

import type { ConfirmChannel, Message as AmqpMessage } from "amqplib";
import { RefusedMessage } from "../../../runtime/broker/broker.ts";
import { bufferOf } from "../../../runtime/engine_support/node_streams.ts";
import { messageOf } from "../../../runtime/model/errors.ts";
import { type Clock, sleep } from "../../../runtime/system/clock.ts";
import { codeOf, CODES, failureIn, type RabbitMq, RECONNECT } from "../client/rabbitmq.ts";
import type { Outgoing } from "./message.ts";

/** How long a message waits for a server that confirms neither this message nor an earlier one, in ms. */
const DEADLINE = 10_000;
/** How long the server's limit of size is remembered, in ms. An operator may raise it, but each refusal costs the channel. */
const LIMIT_HOLDS = 60_000;
/** For how long a queue counts as full after it has refused a message, in ms. */
const FULL_HOLDS = 60_000;

/** Options of {@link Sender}. */
export interface SenderOptions {
  /** The exchange. `""` is the one that routes to the queue of that name. */
  readonly exchange: string;
  /** Called before a channel is opened. @default {nothing} */
  readonly prepare?: () => Promise<void>;
  /** Clock. */
  readonly clock: Clock;
}

/** An open channel. */
interface Line {
  readonly channel: ConfirmChannel;
  /** How many messages no queue has taken, by routing key and id. The server returns one before it confirms it. */
  readonly returned: Map<string, number>;
  /** Why the server has closed the channel. */
  refusal?: Error;
}

/** A message until it is confirmed. */
interface Sending {
  readonly key: string;
  readonly message: Outgoing;
  readonly signal: AbortSignal | undefined;
  readonly resolve: (routed: boolean) => void;
  readonly reject: (error: unknown) => void;
  /** Whether the server may have it. */
  sent: boolean;
  late: boolean;
  /** Why no channel could be opened. */
  obstacle?: unknown;
}

/** Sends a message again if its channel ends first, so it may arrive twice. */
export class Sender {
  readonly #rabbit: RabbitMq;
  readonly #options: SenderOptions;
  #line: Line | undefined;
  #opening: Promise<Line> | undefined;
  /** The server's `max_message_size`, which it tells only when a message is larger. */
  #maxBody = { bytes: Infinity, until: 0 };
  /** The number of the last message, and the highest number that was confirmed. */
  #numbered = 0;
  #confirmed = 0;
  #fullUntil = -Infinity;
  #closed = false;

  constructor(rabbit: RabbitMq, options: SenderOptions) {
    this.#rabbit = rabbit;
    this.#options = options;
  }

  /** Whether a queue has refused a message lately. */
  get hasFullQueue(): boolean {
    return this.#options.clock.now() < this.#fullUntil;
  }

  /**
   * Resolves when the server has stored a message, with whether any queue has taken it. Once the signal is aborted, the
   * message is not sent, or sent again.
   *
   * @throws {RefusedMessage} If it is too large.
   */
  send(key: string, message: Outgoing, signal?: AbortSignal): Promise<boolean> {
    return new Promise((resolve, reject) => {
      const { clock } = this.#options;
      const number = ++this.#numbered;
      let confirmed = this.#confirmed;
      const expire = (): void => {
        if (confirmed < this.#confirmed && this.#confirmed < number) {
          confirmed = this.#confirmed;
          timer = clock.after(DEADLINE, expire);
          return;
        }
        sending.late = true;
        const { blocked } = this.#rabbit;
        const why = blocked ? `it is ${blocked}` : sending.obstacle ?? "it does not respond";
        reject(this.#rabbit.error(doing(key), why, sending.sent ? "unknown" : "unreachable"));
      };
      let timer = clock.after(DEADLINE, expire);
      const sending: Sending = {
        key,
        message,
        signal,
        resolve: (routed) => {
          this.#confirmed = Math.max(this.#confirmed, number);
          timer.cancel();
          resolve(routed);
        },
        reject: (error) => (timer.cancel(), reject(error)),
        sent: false,
        late: false,
      };
      this.#try(sending);
    });
  }

  /** Fails messages that wait for a channel. */
  close(): void {
    this.#closed = true;
  }

  #try(sending: Sending): void {
    const { key, message: { body, properties } } = sending;
    const { blocked } = this.#rabbit;
    const line = this.#line;
    if (sending.late) return;
    if (sending.signal?.aborted) return sending.reject(sending.signal.reason);
    if (body.length > this.#maxBody.bytes && this.#options.clock.now() < this.#maxBody.until) {
      return sending.reject(
        new RefusedMessage(
          `the message for "${key}" has ${body.length} bytes, and RabbitMQ accepts at most ${this.#maxBody.bytes}: send ` +
            "less, or raise max_message_size in its configuration",
        ),
      );
    }
    if (blocked) return sending.reject(this.#rabbit.error(doing(key), `it is ${blocked}`, "full"));
    if (line === undefined) return void this.#wait(sending);
    try {
      line.channel.publish(this.#options.exchange, key, bufferOf(body), properties, (error) => {
        // The reason for a closed channel is known only after this callback.
        if (error) void Promise.resolve().then(() => this.#failed(sending, line));
        else sending.resolve(line.returned.size === 0 || !takeReturn(line, key, properties.messageId));
      });
      sending.sent = true;
    } catch (cause) {
      const detail = `the message for "${key}" cannot be sent to RabbitMQ: ${messageOf(cause)}`;
      sending.reject(
        cause instanceof RangeError ? new RefusedMessage(detail) : this.#rabbit.error(doing(key), cause),
      );
    }
  }

  async #wait(sending: Sending): Promise<void> {
    try {
      await (this.#opening ??= this.#open().finally(() => this.#opening = undefined));
    } catch (error) {
      if (this.#closed || failureIn(error) !== "unreachable") {
        return sending.reject(this.#rabbit.error(doing(sending.key), error));
      }
      sending.obstacle = error;
      await sleep(this.#options.clock, RECONNECT);
    }
    this.#try(sending);
  }

  #failed(sending: Sending, line: Line): void {
    const { key } = sending;
    const { refusal } = line;
    if (line === this.#line) {
      this.#fullUntil = this.#options.clock.now() + FULL_HOLDS;
      const others = this.#options.exchange === "" ? "" : ". Other queues may have it";
      const why = `a queue has refused it, as it is full or has no leader${others}`;
      return sending.reject(this.#rabbit.error(doing(key), why, "full"));
    }
    // One message closes the channel for all. The others are sent again.
    const max = /larger than (?:configured )?max size (\d+)/.exec(refusal?.message ?? "")?.[1];
    const topic = /access to topic '(.*)' in exchange/.exec(refusal?.message ?? "")?.[1];
    if (max !== undefined) {
      this.#maxBody = { bytes: Number(max), until: this.#options.clock.now() + LIMIT_HOLDS };
    } else if (refusal !== undefined && codeOf(refusal) !== CODES.missing && (topic ?? key) === key) {
      return sending.reject(this.#rabbit.error(doing(key), refusal));
    }
    this.#try(sending);
  }

  async #open(): Promise<Line> {
    await this.#options.prepare?.();
    const line: Line = { channel: await this.#rabbit.confirmChannel(), returned: new Map() };
    line.channel.on("return", ({ fields, properties }: AmqpMessage) => {
      const name = `${fields.routingKey} ${properties.messageId}`;
      line.returned.set(name, (line.returned.get(name) ?? 0) + 1);
    }).on("error", (error: Error) => line.refusal = error).on("close", () => this.#line = undefined);
    return this.#line = line;
  }
}

function takeReturn({ returned }: Line, key: string, id: string | undefined): boolean {
  const name = `${key} ${id}`;
  const count = returned.get(name);
  if (count === undefined) return false;
  if (count === 1) returned.delete(name);
  else returned.set(name, count - 1);
  return true;
}

function doing(key: string): string {
  return `take the message for "${key}"`;
}
