/**
 * The keys of the `redis` broker, and how it calls its scripts. `scripts.ts` says what each key holds.
 *
 * @module
 */

import type { RedisLink } from "../../engine/redis.ts";

/** The dead letters. */
export const DEAD = "muon:dead";
/** All topics. */
export const TOPICS = "muon:topics";
/** The last deleted event of each topic. */
export const DELETED = "muon:deleted";

/** For what is repeated or expires by itself: a service that stops does not wait long for a server that is away. */
export const BRIEF = { patience: 1_000 } as const;

/** A value in a reply. */
export type Reply = Uint8Array | number | null | readonly Reply[];

/** Returns a key. Names may contain the separator. */
export function keyOf(kind: string, ...names: readonly string[]): string {
  return ["muon", kind, ...names.map((name) => encodeURIComponent(name.toWellFormed()))].join(":");
}

/** Returns the keys of a consumer group, in the order that the scripts expect. */
export function groupKeys(topic: string, group: string): string[] {
  const own = ["members", "due", "busy", "blocked", "interrupted"].map((kind) => keyOf(kind, topic, group));
  return [keyOf("events", topic), ...own];
}

/** Time of publication, in ms since the epoch: the first part of a position. */
export function timeOf(position: string): number {
  return Number(position.slice(0, position.indexOf("-")));
}

/** Runs a script. Texts in its reply are bytes. */
export type Call = (
  script: string,
  args: readonly unknown[],
  options?: { readonly signal?: AbortSignal | undefined; readonly patience?: number },
) => Promise<Reply>;

/** Returns the function that runs scripts on a connection. */
export function callerOf(link: RedisLink): Call {
  type Scripts = Readonly<Record<string, (...args: readonly unknown[]) => Promise<Reply>>>;
  return (script, args, options) =>
    link.run((client) => (client as unknown as Scripts)[`${script}Buffer`]!(...args), options);
}
