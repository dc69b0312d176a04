/**
 * Finds or creates the KV bucket of the store `nats`, and checks that the bucket's settings allow the store's
 * guarantees.
 *
 * @module
 */

import { type DataLossCheck } from "../../shared/data_loss.ts";
import type { StreamConfig } from "@nats-io/jetstream";
import type { ServerInfo } from "@nats-io/transport-node";
import { JETSTREAM_CODES, type JetStreamApi } from "../client/jetstream.ts";
import type { Nats } from "../client/nats.ts";

/**
 * The first NATS version whose replicas correctly apply only one of two conflicting conditional writes. See issue 4320
 * of nats-server.
 */
const MIN_VERSION_FOR_REPLICAS = "2.9.21";
/**
 * A NATS version that is known to count the whole size of a message before it accepts the message. Version 2.10.0 does
 * not.
 */
const MIN_VERSION_FOR_SIZE_LIMIT = "2.10.7";

/** Checks for settings that break the store's guarantees, each with its risk. */
const UNSAFE_SETTINGS:
  readonly (readonly [(config: StreamConfig, server: Partial<ServerInfo>) => boolean, string])[] = [
    [
      ({ storage }) => storage === "memory",
      "The NATS bucket is in memory, and is lost with its servers: use file storage",
    ],
    [
      ({ max_age, discard, max_bytes, max_msgs }) =>
        max_age > 0 || discard === "old" && Math.max(max_bytes, max_msgs) > 0,
      "NATS deletes old entries of the bucket: remove its maximum age, and set its discard policy to new",
    ],
    [
      ({ max_bytes }, server) => max_bytes > 0 && !isVersionAtLeast(server, MIN_VERSION_FOR_SIZE_LIMIT),
      `This version of NATS deletes old entries when the bucket is full: update it to ${MIN_VERSION_FOR_SIZE_LIMIT} or later`,
    ],
  ];

const SINGLE_REPLICA_WARNING =
  "the NATS bucket has one replica, and is unavailable while its server is down: " +
  `on NATS ${MIN_VERSION_FOR_REPLICAS} or later, run "nats stream edit --replicas 3"`;

/** Options of {@link openBucket}. */
export interface BucketOptions {
  /** The NATS connection. */
  readonly nats: Nats;
  /** The JetStream API of the connection. */
  readonly api: JetStreamApi;
  /** The number of replicas of a new bucket. @default {3 on a cluster that can have them, else 1} */
  readonly replicas?: number | undefined;
  /** Refuses settings with which entries can be lost. */
  readonly dataLoss: DataLossCheck;
}

/**
 * Opens a bucket, and creates it if it is missing. An existing bucket is never changed.
 *
 * @returns A warning if the bucket has only one replica on a cluster.
 * @throws {MuonError} `failed_precondition`, if the bucket has replicas and the server's version loses updates in such
 *   a bucket, or if a setting loses entries.
 */
export async function openBucket(
  name: string,
  { nats, api, replicas, dataLoss }: BucketOptions,
): Promise<readonly string[]> {
  const serverInfo = nats.connection.info ?? {} as Partial<ServerInfo>;
  const supportsReplicas = isVersionAtLeast(serverInfo, MIN_VERSION_FOR_REPLICAS);
  const checkReplicaCount = (count = 1): void => {
    if (count <= 1 || supportsReplicas) return;
    const reason =
      `version ${serverInfo.version} loses updates in a bucket with replicas. Update it to ${MIN_VERSION_FOR_REPLICAS} or later`;
    throw api.error("refused", reason);
  };
  const fetchConfig = async (expected: number[]) =>
    (await api.call<{ config: StreamConfig }>(`STREAM.INFO.KV_${name}`, { expected })).config;
  let config = await fetchConfig([JETSTREAM_CODES.noStream]);
  if (config === undefined) {
    checkReplicaCount(replicas);
    await api.addStream({
      name: `KV_${name}`,
      subjects: [`$KV.${name}.>`],
      storage: "file",
      discard: "new",
      max_msgs_per_subject: 1,
      allow_rollup_hdrs: true,
      // Turn off direct reads, because with them a replica may return a stale value.
      allow_direct: false,
      num_replicas: replicas ?? (supportsReplicas ? undefined : 1),
    });
    config = (await fetchConfig([]))!;
  }
  checkReplicaCount(config.num_replicas);
  await dataLoss.check({
    settings: UNSAFE_SETTINGS.filter(([applies]) => applies(config, serverInfo)).map(([, risk]) => risk),
  });
  return serverInfo.cluster && config.num_replicas === 1 ? [SINGLE_REPLICA_WARNING] : [];
}

function isVersionAtLeast({ version }: Partial<ServerInfo>, minVersion: string): boolean {
  return version === undefined || version.localeCompare(minVersion, "en", { numeric: true }) >= 0;
}
