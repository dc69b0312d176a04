/**
 * Builds the keys of the `redis` broker, and calls its scripts. `scripts.ts` says what each key holds.
 *
 * @module
 */

import type { RedisConnection } from "../client/redis.ts";

/**
 * Run options with a short retry timeout, for operations that are repeated anyway or whose state expires by itself. A
 * service that is stopping then does not wait long for an unreachable server.
 */
export const SHORT_RETRY_OPTIONS = { patience: 1_000 } as const;

/** A value in a reply from Redis. */
export type Reply = Uint8Array | number | null | readonly Reply[];

type Scripts = Readonly<Record<string, (...args: readonly unknown[]) => Promise<Reply>>>;

/** The keys of one namespace, and the connection to their server. */
export class Keyspace {
  /** The connection to the server. */
  readonly connection: RedisConnection;
  readonly #prefix: string;

  /** @param prefix The first part of every key, before the first colon. */
  constructor(connection: RedisConnection, prefix: string) {
    this.connection = connection;
    this.#prefix = prefix;
  }

  /** Returns a key. The names are escaped, so they may contain colons. */
  key(kind: string, ...names: readonly string[]): string {
    return [this.#prefix, kind, ...names.map((name) => encodeURIComponent(name.toWellFormed()))].join(":");
  }

  /** Returns the keys of a consumer group, in the order that the scripts expect. */
  groupKeys(topic: string, group: string): string[] {
    const groupKeys = ["members", "due", "busy", "blocked", "interrupted", "notes"].map((kind) =>
      this.key(kind, topic, group)
    );
    return [this.key("events", topic), ...groupKeys];
  }

  /** Runs a script. The strings in its reply are returned as bytes. */
  call(
    script: string,
    args: readonly unknown[],
    options?: Parameters<RedisConnection["run"]>[1],
  ): Promise<Reply> {
    return this.connection.run(
      (client) => (client as unknown as Scripts)[`${script}Buffer`]!(...args),
      options,
    );
  }
}

/** Returns the publication time of an event, in ms since the epoch. It is the first part of the event's position. */
export function timeOfPosition(position: string): number {
  return Number(position.slice(0, position.indexOf("-")));
}

/** @throws {TypeError} If a text is not a position in a stream. */
export function checkPosition(position: string): void {
  if (/^\d{1,16}-\d{1,20}$/.test(position)) return;
  throw new TypeError(
    `"${position}" is not a position of the redis broker: take one from an event that was read`,
  );
}
