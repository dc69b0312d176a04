/**
 * Resends the messages that one queue has refused while other queues accepted the same event. They wait in a Durable
 * Object, under `muon.events.unsent/BINDING/TIME/UUID`. Publishing the whole event again would duplicate it for all
 * other subscribers.
 *
 * @module
 */

import { uuid } from "../../../runtime/base/system/entropy.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { type KvEntry, MAX_CODE_POINT } from "../../../os/store/kv.ts";
import type { OutgoingMessage, QueueBinding } from "./bindings.ts";
import type { ObjectSql } from "./object_sql.ts";
import { sendToQueue } from "./queued_event.ts";
import { MIN_RETRY_DELAY, retryDelayAfter } from "./retry_delays.ts";

const UNSENT_PREFIX = "muon.events.unsent/";
/** The maximum number of messages that one alarm sends to one queue. */
const MAX_MESSAGES_PER_ALARM = 100;

/** A message that its queue has refused. */
export interface RefusedQueueMessage {
  /** The message, with the binding of its queue. */
  readonly message: OutgoingMessage;
  /** The error with which sending failed. */
  readonly error: unknown;
}

/** Sends messages to their queues, and returns those that were refused. */
export async function sendToQueues(
  messages: readonly OutgoingMessage[],
  queues: ReadonlyMap<string, QueueBinding>,
): Promise<readonly RefusedQueueMessage[]> {
  const refusals: RefusedQueueMessage[] = [];
  await Promise.all(messages.map(async (message) => {
    try {
      const queue = queues.get(message.binding);
      if (queue === undefined) throw new Error(`The Worker has no binding ${message.binding}`);
      await sendToQueue(queue, message.body);
    } catch (error) {
      refusals.push({ message, error });
    }
  }));
  return refusals;
}

/** Logs that a queue has refused a message, and that the message will be resent. */
export function logRefusal(log: Logger, { message, error }: RefusedQueueMessage): void {
  log.warn("a queue has refused an event, and gets it later", { binding: message.binding, error });
}

/** Stores and resends the unsent messages. Runs inside their Durable Object. Times are in ms since the epoch. */
export class UnsentMessages {
  readonly #sql: ObjectSql;
  readonly #system: System;
  readonly #log: Logger;
  /** The earliest time of the next attempt, by binding. It is needed because the alarm also runs for other reasons. */
  readonly #retryAt = new Map<string, number>();

  constructor(sql: ObjectSql, system: System, log: Logger) {
    this.#sql = sql;
    this.#system = system;
    this.#log = log;
  }

  /** Stores messages that were refused just now. Returns when to call {@link UnsentMessages.resend}. */
  store(messages: readonly OutgoingMessage[]): number {
    const { clock, entropy } = this.#system;
    const now = Math.floor(clock.wall());
    this.#sql.commit(
      messages.map(({ binding, body }) => (
        { key: `${UNSENT_PREFIX}${binding}/${now}/${uuid(entropy)}`, value: body }
      )),
    );
    for (const { binding } of messages) {
      if (!this.#retryAt.has(binding)) this.#retryAt.set(binding, now + MIN_RETRY_DELAY);
    }
    return Math.min(...messages.map(({ binding }) => this.#retryAt.get(binding)!));
  }

  /** Sends a batch to each queue whose retry delay has passed. Returns when to call this method again. */
  async resend(queues: ReadonlyMap<string, QueueBinding>): Promise<number> {
    let nextAttemptAt = Infinity;
    for (let entry = this.#firstEntry(UNSENT_PREFIX); entry !== undefined;) {
      const binding = entry.key.split("/")[1]!;
      nextAttemptAt = Math.min(nextAttemptAt, await this.#resendTo(binding, queues));
      entry = this.#firstEntry(UNSENT_PREFIX, `${UNSENT_PREFIX}${binding}/${MAX_CODE_POINT}`);
    }
    return nextAttemptAt;
  }

  async #resendTo(binding: string, queues: ReadonlyMap<string, QueueBinding>): Promise<number> {
    const { clock } = this.#system;
    const pausedUntil = this.#retryAt.get(binding) ?? 0;
    if (clock.wall() < pausedUntil) return pausedUntil;
    this.#retryAt.delete(binding);
    for (let count = 0; count < MAX_MESSAGES_PER_ALARM; count++) {
      const entry = this.#firstEntry(`${UNSENT_PREFIX}${binding}/`);
      if (entry === undefined) return Infinity;
      const [refusal] = await sendToQueues([{ binding, body: entry.value }], queues);
      if (refusal !== undefined) {
        logRefusal(this.#log, refusal);
        // Use the shortest delay if the queue has just accepted messages: it is only busy, and not broken.
        const failingFor = count > 0 ? 0 : clock.wall() - Number(entry.key.split("/")[2]);
        const retryAt = clock.wall() + retryDelayAfter(failingFor);
        this.#retryAt.set(binding, retryAt);
        return retryAt;
      }
      this.#sql.commit([{ key: entry.key, value: null }]);
    }
    return clock.wall();
  }

  #firstEntry(prefix: string, after?: string): KvEntry | undefined {
    return this.#sql.list({ prefix, after, limit: 1 }).entries[0];
  }
}
