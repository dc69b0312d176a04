/**
 * Defines the exchange and the kinds of queues that muon creates. Existing exchanges and queues are used unchanged.
 *
 * @module
 */

import type { Options } from "amqplib";
import type { EnvelopeRule } from "../../../runtime/broker/native.ts";
import { messageOf } from "../../../runtime/base/model/errors.ts";
import type { Entropy } from "../../../runtime/base/system/entropy.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { Platform } from "../../../runtime/base/system/platform.ts";
import { AMQP_REPLY_CODES, type RabbitMq, replyCodeOf } from "../client/rabbitmq.ts";
import type { RabbitManagementApi } from "./management.ts";
import type { RabbitNames } from "./names.ts";
import type { QueueWriter, QueueWriterOptions } from "./queue_writer.ts";

/** The connections, settings and helpers that all components of a RabbitMQ broker share. */
export interface RabbitBrokerContext extends QueueWriterOptions {
  /**
   * The connection for everything except publishing. It is separate because a server that is low on memory blocks
   * connections that publish.
   */
  readonly rabbit: RabbitMq;
  /** The connection for publishing. */
  readonly publishing: RabbitMq;
  /** Creates muon's queues, and stores messages in them. */
  readonly writer: QueueWriter;
  /** The client for the management API, if the address has `?management=`. */
  readonly management: RabbitManagementApi | undefined;
  /** The maximum size of a decompressed body, in bytes. */
  readonly maxMessage: number;
  /** The rule that decides which message bodies are decoded as a Go Micro envelope. */
  readonly envelope?: EnvelopeRule | undefined;
  /**
   * Whether muon rejects a failed message instead of storing a dead letter, so that the server passes the message to
   * the queue's own dead letter exchange. @default {false}
   */
  readonly rejects?: boolean;
  /**
   * Whether an operator, and not muon, creates and binds the named queues. `undefined` if the address of an external
   * topic does not say so.
   */
  readonly leavesBindings: boolean | undefined;
  /** Builds the names of exchanges and queues on the server. */
  readonly names: RabbitNames;
  /** Runs a callback at the end of the current tick of the event loop. */
  readonly platform: Pick<Platform, "endOfTurn">;
  /** The source of random ids. */
  readonly entropy: Entropy;
  /** The logger for warnings and errors. */
  readonly log: Logger;
}

/**
 * The name of Go Micro's exchange. Go Micro services cannot use this exchange if it is durable, unless they set an
 * option for that.
 */
const GO_MICRO_EXCHANGE = "micro";

/**
 * The maximum delay of each retry queue, in ms. A message expires only at the head of its queue, so the messages in one
 * queue must have similar delays.
 */
export const RETRY_QUEUE_DELAYS: readonly number[] = Array.from({ length: 25 }, (_, i) => 2 ** (i + 7));

/** Returns the maximum delay of the retry queue in which a retry with this delay waits. */
export function retryQueueDelayOf(delay: number): number {
  return RETRY_QUEUE_DELAYS.find((step) => step >= delay) ?? RETRY_QUEUE_DELAYS.at(-1)!;
}

/** The options of a classic queue, which can be read without counting deliveries. */
export const CLASSIC_QUEUE_OPTIONS: Options.AssertQueue = {
  durable: true,
  arguments: { "x-queue-type": "classic" },
};

/**
 * Returns the options of a replicated queue that dead-letters its messages to the queue `deadLetterQueue` without
 * losing any.
 */
export function quorumQueueOptions(deadLetterQueue: string): Options.AssertQueue {
  return {
    durable: true,
    deadLetterExchange: "",
    deadLetterRoutingKey: deadLetterQueue,
    arguments: {
      "x-queue-type": "quorum",
      "x-dead-letter-strategy": "at-least-once",
      "x-overflow": "reject-publish",
    },
  };
}

/** Returns the options of an exclusive queue, which is deleted when its connection ends. */
export function exclusiveQueueOptions(deadLetterQueue: string): Options.AssertQueue {
  return {
    ...CLASSIC_QUEUE_OPTIONS,
    durable: false,
    exclusive: true,
    deadLetterExchange: "",
    deadLetterRoutingKey: deadLetterQueue,
  };
}

/**
 * Creates the exchange for events unless it exists. `again` means that the exchange has existed before, so its absence
 * is logged as an error.
 */
export async function ensureExchange(
  { rabbit, names: { exchange, isExternal }, log }: Omit<RabbitBrokerContext, "direct">,
  { again: hasExistedBefore = true }: { readonly again?: boolean } = {},
): Promise<void> {
  if (await rabbit.find((channel) => channel.checkExchange(exchange))) return;
  if (isExternal) {
    throw rabbit.error(
      `use the exchange "${exchange}"`,
      "it does not exist: ask its owner to create it",
      "refused",
    );
  }
  if (hasExistedBefore) {
    log.error("the exchange was deleted: each queue misses events until a member binds it again", {
      exchange,
    });
  }
  const isDurable = exchange !== GO_MICRO_EXCHANGE;
  await rabbit.use((channel) => channel.assertExchange(exchange, "topic", { durable: isDurable }));
  if (isDurable) return;
  log.warn(
    "the exchange was created as Go Micro does, not durable: after a restart of RabbitMQ, a queue misses events until " +
      "a member is back",
    { exchange },
  );
}

/** Whether the exchange for events is known to have the type `direct`. */
export async function isDirectExchange(
  { rabbit, names: { exchange }, management }: RabbitBrokerContext,
): Promise<boolean> {
  try {
    await rabbit.use((channel) =>
      channel.assertExchange(exchange, "topic", { durable: exchange !== GO_MICRO_EXCHANGE })
    );
    return false;
  } catch (error) {
    if (isDenied(error)) return await management?.exchangeType(exchange).catch(() => {}) === "direct";
    // Read the type from the error message, because AMQP reveals it nowhere else and has one error code for all
    // differences.
    return /inequivalent arg 'type'.*current is 'direct'/.test(messageOf(error));
  }
}

/** Whether an error means that the account lacks the permission for a request. */
export function isDenied(error: unknown): boolean {
  return replyCodeOf(error) === AMQP_REPLY_CODES.denied ||
    replyCodeOf(Object(error).cause) === AMQP_REPLY_CODES.denied;
}
