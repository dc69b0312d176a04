/**
 * Finds what lets a Redis server lose the data of the store or the broker.
 *
 * @module
 */

import type { Redis } from "ioredis";
import type { DataLossCheck } from "../../shared/data_loss.ts";
import type { RedisAddress } from "./address.ts";
import { isReplyError } from "./errors.ts";

/** What the store or the broker keeps in Redis. */
export interface RedisContent {
  /** Its description in a message, such as `events`. */
  readonly description: string;
  /** Whether some of its keys expire. The `volatile` policies evict only such keys. */
  readonly expires: boolean;
}

/** Options of {@link checkDataLoss}. */
export interface RedisDataLossOptions {
  /** Decides which risks are refused. */
  readonly dataLoss: DataLossCheck;
  /** The address of the connection. */
  readonly address: RedisAddress;
  /** What is at stake. */
  readonly content: RedisContent;
  /** A key that exists once there is such content. */
  readonly dataKey: string;
}

/** Returns the reply of `INFO`, or `""` if the server hides it, by a permission or by removing the command. */
export function infoOf(client: Redis, section = "default"): Promise<string> {
  return client.info(section).catch((error) => isReplyError(error) ? "" : Promise.reject(error));
}

/** Returns a text if the server may evict the content. */
export function evictionRisksOf(serverInfo: string, { description, expires }: RedisContent): string[] {
  const [, policy = "noeviction"] = /^maxmemory_policy:(\S+)/m.exec(serverInfo) ?? [];
  const evicts = expires ? policy !== "noeviction" : policy.startsWith("allkeys");
  // Only a `maxmemory` of 0 rules it out, because a hosted server may have a limit without showing it.
  if (!evicts || /^maxmemory:0\b/m.test(serverInfo)) return [];
  return [
    `Redis may delete ${description} when its memory is full: change maxmemory-policy from ${policy} to noeviction`,
  ];
}

/**
 * Checks a server after connecting to it. Returns the reply of `INFO`.
 *
 * @throws {MuonError} `failed_precondition`, if the server can lose the content.
 */
export async function checkDataLoss(
  client: Redis,
  { dataLoss, address, content, dataKey }: RedisDataLossOptions,
): Promise<string> {
  let serverInfo = await infoOf(client);
  // Judge no server that is loading its data, because it then reports its append-only file as off. Until it has loaded,
  // the ping fails as any command does, and the caller tries again.
  while (/^loading:1/m.test(serverInfo)) serverInfo = await client.ping().then(() => infoOf(client));
  const failoverRisk =
    `Redis has replicas, and a failover can lose confirmed ${content.description}: add wait=1 to ` +
    "the parameters of the address, or wait=0 to do without the replicas' confirmation";
  const failoverRisksOf = (info: string): string[] =>
    address.wait === undefined && /^connected_slaves:[1-9]/m.test(info) ? [failoverRisk] : [];
  // Sentinels in the address are a setting. Whether a server has replicas changes with each failover.
  const namesSentinels = address.masterName !== undefined;
  await dataLoss.check({
    place: address.text,
    settings: [
      .../^aof_enabled:0/m.test(serverInfo)
        ? [`Redis loses confirmed ${content.description} when it ends: start it with --appendonly yes`]
        : [],
      ...evictionRisksOf(serverInfo, content),
      ...namesSentinels && address.wait === undefined ? [failoverRisk] : [],
    ],
    state: namesSentinels || failoverRisksOf(serverInfo).length === 0 ? undefined : {
      hasData: async () => await client.exists(dataKey) === 1,
      read: async () => failoverRisksOf(await infoOf(client, "replication")),
    },
  });
  return serverInfo;
}
