/**
 * The offsets that a consumer group has committed.
 *
 * @module
 */

import type { Cluster } from "./cluster.ts";
import type { Connections, Node } from "./connections.ts";

/** The commit of one partition. */
export interface Commit {
  /** Kafka's name of the topic. */
  readonly topic: string;
  /** Number of the partition. */
  readonly index: number;
  /** The oldest offset that is not done. */
  readonly offset: number;
  /** See `progress.ts`. */
  readonly metadata: string;
}

/** Who commits. */
export interface Committer {
  /** The group. */
  readonly group: string;
  /** Its coordinator. */
  readonly node: Node;
  /** The connections to use. */
  readonly connections: Connections;
  /** The member's id. `""`: the group must have no members. */
  readonly member: string;
  /** The generation in which the member has got its partitions. -1: it is no member. */
  readonly generation: number;
}

/** Returns the commits of a group, for all its topics. */
export async function readCommits(cluster: Cluster, group: string): Promise<Commit[]> {
  const { kafka, shared } = cluster;
  const { errorCode, topics } = await shared.send(
    await cluster.coordinator(group),
    (to) => kafka.offsetFetchV7.api.async(to, [{ groupId: group, topics: null }], true),
  );
  const doing = `read the offsets of the group "${group}"`;
  shared.check(errorCode, doing);
  return topics.flatMap(({ name: topic, partitions }) =>
    partitions.map(({ partitionIndex: index, committedOffset, metadata, errorCode }) => {
      shared.check(errorCode, doing);
      return { topic, index, offset: Number(committedOffset), metadata: metadata ?? "" };
    })
  ).filter(({ offset }) => offset >= 0);
}

/** Commits offsets. The server refuses a member that has lost its partitions. */
export async function writeCommits(
  cluster: Cluster,
  commits: readonly Commit[],
  by: Committer,
): Promise<void> {
  const { group, node, connections, member, generation } = by;
  const request = Array.from(Map.groupBy(commits, ({ topic }) => topic), ([name, commits]) => ({
    name,
    partitions: commits.map(({ index, offset, metadata }) => ({
      partitionIndex: index,
      committedOffset: BigInt(offset),
      committedLeaderEpoch: -1,
      committedMetadata: metadata,
    })),
  }));
  const { topics } = await connections.send(
    node,
    (to) => cluster.kafka.offsetCommitV8.api.async(to, group, generation, member, null, request),
  );
  for (const { name, partitions } of topics) {
    for (const { errorCode } of partitions) {
      connections.check(errorCode, `commit offsets of "${name}" for the group "${group}"`);
    }
  }
}
