/**
 * Checks that a Redis server can keep events.
 *
 * @module
 */

import type { Redis } from "ioredis";
import { infoOf, type RedisLink } from "../client/redis.ts";
import { messageOf, MuonError } from "../../../runtime/model/errors.ts";
import type { Clock } from "../../../runtime/system/clock.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import { checkFormat } from "../../../runtime/model/stored_format.ts";
import { BRIEF } from "./keys.ts";

const NOT_PERSISTED = "Redis loses events when it ends: start it with --appendonly yes";
/** How long the result of a look at the eviction policy is used, in ms. */
const FRESH = 60_000;

/** Returns a warning if the server may evict muon's keys. Those have no expiry, so the `volatile` policies spare them. */
function evictionWarnings(info: string): string[] {
  const [, policy] = /^maxmemory_policy:(allkeys\S*)/m.exec(info) ?? [];
  // A hosted server may have a limit and not show it.
  if (policy === undefined || /^maxmemory:0\b/m.test(info)) return [];
  return [
    `Redis may delete events when its memory is full: change maxmemory-policy from ${policy} to noeviction`,
  ];
}

/** Follows the eviction policy, which an operator can change while the server runs. */
export class EvictionPolicy {
  /** What an operator has to change. */
  warnings: readonly string[] = [];
  readonly #link: RedisLink;
  readonly #clock: Clock;
  #lookedAt = -Infinity;

  constructor(link: RedisLink, clock: Clock) {
    this.#link = link;
    this.#clock = clock;
  }

  /** Asks the server in the background, at most once a minute. If the server is away, the warnings stay as they are. */
  refresh(): void {
    if (this.#clock.now() - this.#lookedAt < FRESH) return;
    this.#lookedAt = this.#clock.now();
    this.#link.run((client) => infoOf(client, "memory"), BRIEF).then((info) => {
      this.warnings = evictionWarnings(info);
    }, () => {});
  }
}

/**
 * Checks a server after it was connected. Logs settings with which events can be lost, each once.
 *
 * @throws {MuonError} `failed_precondition`, if the server is too old, is part of a cluster while the keys have no hash tag, or has events of a newer format.
 */
export async function checkServer(
  client: Redis,
  { prefix, log, warned }: { readonly prefix: string; readonly log: Logger; readonly warned: Set<string> },
): Promise<void> {
  const info = await ifAllowed(client.info()) ?? "";
  const [, version = "", major, minor] = /^redis_version:((\d+)\.(\d+)\S*)/m.exec(info) ?? [];
  const problem = Number(major) < 6 || (Number(major) === 6 && Number(minor) < 2)
    ? `Redis ${version} is too old for events: it must be 6.2 or later`
    : /^cluster_enabled:1/m.test(info) && !prefix.startsWith("{")
    ? "This Redis is a node of a cluster: name several of its nodes in the address, or set --namespace"
    : undefined;
  if (problem !== undefined) throw new MuonError("failed_precondition", problem, { id: "muon.broker" });
  checkFormat("the events in Redis", await ifAllowed(client.get(`${prefix}:format`)));
  for (const warning of [.../^aof_enabled:0/m.test(info) ? [NOT_PERSISTED] : [], ...evictionWarnings(info)]) {
    if (!warned.has(warning)) log.warn(warning);
    warned.add(warning);
  }
}

/** Returns the id under a key, which gets `fresh` if it is missing; `undefined` if this user may not read or add it. */
export async function storedIdOf(
  client: Redis,
  { key, fresh }: { readonly key: string; readonly fresh: string },
): Promise<string | undefined> {
  if (await ifAllowed(client.get(key)) === null) await ifAllowed(client.set(key, fresh, "NX"));
  return await ifAllowed(client.get(key)) ?? undefined;
}

/** Returns `undefined` if this user may not ask. */
function ifAllowed<T>(reply: Promise<T>): Promise<T | undefined> {
  return reply.catch((error) => /^NOPERM /.test(messageOf(error)) ? undefined : Promise.reject(error));
}
