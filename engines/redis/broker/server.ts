/**
 * Checks that a Redis server is suitable for storing events.
 *
 * @module
 */

import type { Redis } from "ioredis";
import type { RedisConnection } from "../client/redis.ts";
import {
  checkDataLoss,
  evictionRisksOf,
  infoOf,
  type RedisContent,
  type RedisDataLossOptions,
} from "../client/settings.ts";
import { messageOf, MuonError } from "../../../runtime/base/model/errors.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { checkFormat } from "../../../runtime/base/model/stored_format.ts";
import { SHORT_RETRY_OPTIONS } from "./keys.ts";

const CONTENT: RedisContent = { description: "events", expires: false };
/** The minimum time between two checks of the eviction policy, in ms. */
const POLICY_CHECK_INTERVAL = 60_000;

/** Tracks the server's eviction policy, which an operator can change while the server runs. */
export class EvictionPolicy {
  /** The warnings about the current policy, which say what an operator has to change. */
  warnings: readonly string[] = [];
  readonly #connection: RedisConnection;
  readonly #clock: Clock;
  #checkedAt = -Infinity;

  constructor(connection: RedisConnection, clock: Clock) {
    this.#connection = connection;
    this.#clock = clock;
  }

  /**
   * Queries the policy in the background, at most once a minute. If the server is unreachable, the warnings stay as
   * they are.
   */
  refresh(): void {
    if (this.#clock.now() - this.#checkedAt < POLICY_CHECK_INTERVAL) return;
    this.#checkedAt = this.#clock.now();
    this.#connection.run((client) => infoOf(client, "memory"), SHORT_RETRY_OPTIONS).then((serverInfo) => {
      this.warnings = evictionRisksOf(serverInfo, CONTENT);
    }, () => {});
  }
}

/**
 * Checks a server after connecting to it.
 *
 * @throws {MuonError} `failed_precondition` if the server is too old, is part of a cluster while the keys have no hash
 *   tag, has events in a newer format, or has a setting with which events can be lost.
 */
export async function checkServer(
  client: Redis,
  { prefix, ...options }: Pick<RedisDataLossOptions, "dataLoss" | "address"> & { readonly prefix: string },
): Promise<void> {
  const serverInfo = await checkDataLoss(client, {
    ...options,
    content: CONTENT,
    dataKey: `${prefix}:topics`,
  });
  const [, version = "", major, minor] = /^redis_version:((\d+)\.(\d+)\S*)/m.exec(serverInfo) ?? [];
  const problemMessage = Number(major) < 6 || (Number(major) === 6 && Number(minor) < 2)
    ? `Redis ${version} is too old for events: it must be 6.2 or later`
    : /^cluster_enabled:1/m.test(serverInfo) && !prefix.startsWith("{")
    ? "This Redis is a node of a cluster: name several of its nodes in the address, or set --namespace"
    : undefined;
  if (problemMessage !== undefined) {
    throw new MuonError("failed_precondition", problemMessage, { id: "muon.broker" });
  }
  checkFormat("the events in Redis", await replyIfAllowed(client.get(`${prefix}:format`)));
}

/**
 * Returns the id that is stored under `key`, and first stores `fresh` there if the key is missing. Returns `undefined`
 * if this user may not read or write the key.
 */
export async function storedIdOf(
  client: Redis,
  { key, fresh }: { readonly key: string; readonly fresh: string },
): Promise<string | undefined> {
  if (await replyIfAllowed(client.get(key)) === null) await replyIfAllowed(client.set(key, fresh, "NX"));
  return await replyIfAllowed(client.get(key)) ?? undefined;
}

/** Returns the reply, or `undefined` if this user lacks the permission for the command. */
function replyIfAllowed<T>(reply: Promise<T>): Promise<T | undefined> {
  return reply.catch((error) => /^NOPERM /.test(messageOf(error)) ? undefined : Promise.reject(error));
}
