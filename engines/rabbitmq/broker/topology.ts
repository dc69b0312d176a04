/**
 * The exchange, and the kinds of queues. Those that exist are used as they are.
 *
 * @module
 */

import type { Options } from "amqplib";
import type { EnvelopeRule } from "../../../runtime/broker/native.ts";
import { messageOf } from "../../../runtime/model/errors.ts";
import type { Entropy } from "../../../runtime/system/entropy.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import type { Platform } from "../../../runtime/system/platform.ts";
import { codeOf, CODES, type RabbitMq } from "../client/rabbitmq.ts";
import type { Management } from "./management.ts";
import type { Names } from "./names.ts";
import type { QueueWriter, QueueWriterOptions } from "./queue_writer.ts";

/** What the parts of a broker share. */
export interface Site extends QueueWriterOptions {
  /** The connection for all but publishing, which a server that is low on memory blocks. */
  readonly rabbit: RabbitMq;
  /** The connection for publishing. */
  readonly publishing: RabbitMq;
  /** Creates muon's queues, and stores messages in them. */
  readonly writer: QueueWriter;
  /** The management API, if the address names it. */
  readonly management: Management | undefined;
  /** Largest size of a decompressed body, in bytes. */
  readonly maxMessage: number;
  /** Which bodies are read as Go Micro's envelope. */
  readonly envelope?: EnvelopeRule | undefined;
  /** Whether a queue's dead letters are rejected, so that the server passes them to the queue's own exchange. @default {false} */
  readonly rejects?: boolean;
  /** Whether an operator creates and binds the queues that have a name. @default {false} */
  readonly leavesBindings?: boolean;
  /** The names on the server. */
  readonly names: Names;
  /** The end of the turn. */
  readonly platform: Pick<Platform, "endOfTurn">;
  /** Source of ids. */
  readonly entropy: Entropy;
  /** Log. */
  readonly log: Logger;
}

/** Go Micro's exchange. Its services cannot use it if it is durable, unless an option says so. */
const GO_MICRO = "micro";

/** The longest waits in the retry queues, in ms. A message expires only at the head, so delays must be alike. */
export const STEPS: readonly number[] = Array.from({ length: 25 }, (_, i) => 2 ** (i + 7));

/** Returns the step of the retry queue for a delay. */
export function stepOf(delay: number): number {
  return STEPS.find((step) => step >= delay) ?? STEPS.at(-1)!;
}

/** A queue that can be read without counting deliveries. */
export const CLASSIC: Options.AssertQueue = { durable: true, arguments: { "x-queue-type": "classic" } };

/** Returns the options of a replicated queue that moves the messages which it gives up to another, and loses none. */
export function quorum(next: string): Options.AssertQueue {
  return {
    durable: true,
    deadLetterExchange: "",
    deadLetterRoutingKey: next,
    arguments: {
      "x-queue-type": "quorum",
      "x-dead-letter-strategy": "at-least-once",
      "x-overflow": "reject-publish",
    },
  };
}

/** Returns the options of a queue that ends with its connection. */
export function exclusive(next: string): Options.AssertQueue {
  return { ...CLASSIC, durable: false, exclusive: true, deadLetterExchange: "", deadLetterRoutingKey: next };
}

/** Creates the exchange of events, unless it exists. `again`: it has existed before. */
export async function ensureExchange(
  { rabbit, names: { exchange, isExternal }, log }: Omit<Site, "direct">,
  { again = true }: { readonly again?: boolean } = {},
): Promise<void> {
  if (await rabbit.find((channel) => channel.checkExchange(exchange))) return;
  if (isExternal) {
    throw rabbit.error(
      `use the exchange "${exchange}"`,
      "it does not exist: ask its owner to create it",
      "refused",
    );
  }
  if (again) {
    log.error("the exchange was deleted: each queue misses events until a member binds it again", {
      exchange,
    });
  }
  const durable = exchange !== GO_MICRO;
  await rabbit.use((channel) => channel.assertExchange(exchange, "topic", { durable }));
  if (durable) return;
  log.warn(
    "the exchange was created as Go Micro does, not durable: after a restart of RabbitMQ, a queue misses events until " +
      "a member is back",
    { exchange },
  );
}

/** Whether the exchange of events is known to be of the type `direct`. */
export async function isDirectExchange({ rabbit, names: { exchange }, management }: Site): Promise<boolean> {
  try {
    await rabbit.use((channel) =>
      channel.assertExchange(exchange, "topic", { durable: exchange !== GO_MICRO })
    );
    return false;
  } catch (error) {
    if (isDenied(error)) return await management?.exchangeType(exchange).catch(() => {}) === "direct";
    // AMQP tells the type nowhere else, and has one code for all differences.
    return /inequivalent arg 'type'.*current is 'direct'/.test(messageOf(error));
  }
}

/** Whether the account lacks the right for a request. */
export function isDenied(error: unknown): boolean {
  return codeOf(error) === CODES.denied || codeOf(Object(error).cause) === CODES.denied;
}
