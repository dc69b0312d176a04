/**
 * Finds or creates the KV bucket of the store `nats`, and checks that it can keep a store's promises.
 *
 * @module
 */

import type { StreamConfig } from "@nats-io/jetstream";
import type { ServerInfo } from "@nats-io/transport-node";
import { CODES, type JetStreamApi } from "../client/jetstream.ts";
import type { Nats } from "../client/nats.ts";

/** Marks a bucket that has never had format 1, unless an older process is the first to write. */
const DESCRIPTION = "muon's store, created for format 2";
/** The first version whose replicas apply only one of two conditional writes: nats-server's issue 4320. */
const REPLICATES = "2.9.21";
/** A version that counts the whole size of a message before it accepts it. 2.10.0 does not. */
const COUNTS = "2.10.7";

/** Settings that void the store's promises. */
const WARNINGS:
  readonly (readonly [(config: StreamConfig, server: Partial<ServerInfo>) => boolean, string])[] = [
    [
      ({ num_replicas }, { cluster }) => Boolean(cluster) && num_replicas === 1,
      `the NATS bucket has one replica, and is lost with its server: on NATS ${REPLICATES} or later, run "nats stream edit --replicas 3"`,
    ],
    [({ storage }) => storage === "memory", "the NATS bucket is in memory, and is lost with its servers"],
    [
      ({ max_age, discard, max_bytes, max_msgs }) =>
        max_age > 0 || discard === "old" && Math.max(max_bytes, max_msgs) > 0,
      "NATS deletes old entries of the bucket: remove its maximum age, and set its discard policy to new",
    ],
    [
      ({ max_bytes }, server) => max_bytes > 0 && !isAtLeast(server, COUNTS),
      `this version of NATS deletes old entries when the bucket is full: update it to ${COUNTS} or later`,
    ],
  ];

/** Options of {@link openBucket}. */
export interface BucketOptions {
  /** The connection. */
  readonly nats: Nats;
  /** JetStream on it. */
  readonly api: JetStreamApi;
  /** Number of replicas of a new bucket. @default {3 on a cluster that can have them, else 1} */
  readonly replicas?: number | undefined;
}

/**
 * Opens a bucket. One that exists is never changed.
 *
 * @returns Whether a release with format 2 has created it, and the settings with which entries can be lost.
 * @throws {MuonError} `failed_precondition`, if it has replicas on a server that loses their updates.
 */
export async function openBucket(
  name: string,
  { nats, api, replicas }: BucketOptions,
): Promise<{ readonly isNew: boolean; readonly warnings: readonly string[] }> {
  const server = nats.connection.info ?? {} as Partial<ServerInfo>;
  const replicates = isAtLeast(server, REPLICATES);
  const check = (count = 1): void => {
    if (count <= 1 || replicates) return;
    const reason =
      `version ${server.version} loses updates in a bucket with replicas. Update it to ${REPLICATES} or later`;
    throw api.error("refused", reason);
  };
  const find = async (expected: number[]) =>
    (await api.call<{ config: StreamConfig }>(`STREAM.INFO.KV_${name}`, { expected })).config;
  let config = await find([CODES.noStream]);
  if (config === undefined) {
    check(replicas);
    await api.addStream({
      name: `KV_${name}`,
      description: DESCRIPTION,
      subjects: [`$KV.${name}.>`],
      storage: "file",
      discard: "new",
      max_msgs_per_subject: 1,
      allow_rollup_hdrs: true,
      // With direct reads, a replica may return an old value.
      allow_direct: false,
      num_replicas: replicas ?? (replicates ? undefined : 1),
    });
    config = (await find([]))!;
  }
  check(config.num_replicas);
  const warnings = WARNINGS.filter(([applies]) => applies(config, server)).map(([, message]) => message);
  return { isNew: config.description === DESCRIPTION, warnings };
}

function isAtLeast({ version }: Partial<ServerInfo>, least: string): boolean {
  return version === undefined || version.localeCompare(least, "en", { numeric: true }) >= 0;
}
