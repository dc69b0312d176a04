/**
 * The keys of the `redis` broker, and how it calls its scripts. `scripts.ts` says what each key holds.
 *
 * @module
 */

import type { RedisLink } from "../client/redis.ts";

/** For what is repeated or expires by itself: a service that stops does not wait long for a server that is away. */
export const BRIEF = { patience: 1_000 } as const;

/** A value in a reply. */
export type Reply = Uint8Array | number | null | readonly Reply[];

type Scripts = Readonly<Record<string, (...args: readonly unknown[]) => Promise<Reply>>>;

/** The keys of one namespace, and the connection to their server. */
export class Keyspace {
  /** The connection. */
  readonly link: RedisLink;
  readonly #prefix: string;

  /** @param prefix What all keys begin with, before a colon. */
  constructor(link: RedisLink, prefix: string) {
    this.link = link;
    this.#prefix = prefix;
  }

  /** Returns a key. Names may contain the separator. */
  key(kind: string, ...names: readonly string[]): string {
    return [this.#prefix, kind, ...names.map((name) => encodeURIComponent(name.toWellFormed()))].join(":");
  }

  /** Returns the keys of a consumer group, in the order that the scripts expect. */
  groupKeys(topic: string, group: string): string[] {
    const own = ["members", "due", "busy", "blocked", "interrupted"].map((kind) =>
      this.key(kind, topic, group)
    );
    return [this.key("events", topic), ...own];
  }

  /** Runs a script. Texts in its reply are bytes. */
  call(
    script: string,
    args: readonly unknown[],
    options?: Parameters<RedisLink["run"]>[1],
  ): Promise<Reply> {
    return this.link.run((client) => (client as unknown as Scripts)[`${script}Buffer`]!(...args), options);
  }
}

/** Time of publication, in ms since the epoch: the first part of a position. */
export function timeOf(position: string): number {
  return Number(position.slice(0, position.indexOf("-")));
}
