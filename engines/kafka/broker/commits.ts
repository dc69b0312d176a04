/**
 * Reads and writes the committed offsets of consumer groups.
 *
 * @module
 */

import type { offsetFetchV8 } from "@platformatic/kafka/apis";
import type { KafkaCluster } from "./cluster.ts";
import { ignoreAccessDenied, type KafkaConnections, type KafkaNode } from "./connections.ts";
import { isProgressMetadata } from "./progress.ts";

/** The maximum number of groups whose offsets are fetched in one request. */
const MAX_GROUPS_PER_REQUEST = 200;

/** The committed offset of one partition. */
export interface OffsetCommit {
  /** Kafka's name of the topic. */
  readonly topic: string;
  /** The index of the partition. */
  readonly index: number;
  /** The offset of the oldest event that has not been handled completely. */
  readonly offset: number;
  /** The commit's metadata, in which muon records its progress after `offset`. `progress.ts` describes the format. */
  readonly metadata: string;
}

/** The identity and the connections with which offsets are committed. */
export interface Committer {
  /** The name of the consumer group. */
  readonly group: string;
  /** The node that coordinates the group. */
  readonly node: KafkaNode;
  /** The connections to use. */
  readonly connections: KafkaConnections;
  /**
   * The id of the committing group member. `""` commits from outside the group, which works only if the group has no
   * members.
   */
  readonly member: string;
  /** The group generation in which the member got its partitions, or -1 for a commit from outside the group. */
  readonly generation: number;
}

/** Returns the commits of a group, for all its topics. */
export async function readCommits(cluster: KafkaCluster, group: string): Promise<OffsetCommit[]> {
  const { kafka, sharedConnections } = cluster;
  const response = await sharedConnections.send(
    await cluster.coordinator(group),
    (connection) => kafka.offsetFetchV7.api.async(connection, [{ groupId: group, topics: null }], true),
  );
  return commitsOfResponse(cluster, { ...response, groupId: group });
}

/**
 * Yields the commits of many groups that have the same coordinator node. Skips the groups that this account may not
 * see.
 */
export async function* readCommitsAtCoordinator(
  cluster: KafkaCluster,
  node: KafkaNode,
  groups: readonly string[],
): AsyncGenerator<readonly [group: string, commits: OffsetCommit[]], void> {
  for (let batchStart = 0; batchStart < groups.length; batchStart += MAX_GROUPS_PER_REQUEST) {
    const requestedGroups = groups.slice(batchStart, batchStart + MAX_GROUPS_PER_REQUEST).map((groupId) => ({
      groupId,
      memberEpoch: -1,
      topics: null as null,
    }));
    const response = await cluster.readConnections.send(
      node,
      (connection) => cluster.kafka.offsetFetchV8.api.async(connection, requestedGroups, false),
    );
    for (const group of response.groups) {
      try {
        yield [group.groupId, commitsOfResponse(cluster, group)];
      } catch (error) {
        ignoreAccessDenied(error);
      }
    }
  }
}

/**
 * Filters out the commits that were made for deleted topics. Kafka deletes commits with their topic, but a member that
 * has not noticed the deletion may commit to a new topic of the same name. All other commits are kept, including those
 * of other clients.
 */
export function withoutStaleCommits(
  commits: readonly OffsetCommit[],
  deletedIds: readonly string[],
): OffsetCommit[] {
  return commits.filter(({ metadata }) => !deletedIds.some((id) => isProgressMetadata(metadata, id)));
}

function commitsOfResponse(
  { sharedConnections }: KafkaCluster,
  { groupId, errorCode, topics }: offsetFetchV8.OffsetFetchResponseGroup,
): OffsetCommit[] {
  const actionDescription = `read the offsets of the group "${groupId}"`;
  sharedConnections.check(errorCode, actionDescription);
  return topics.flatMap(({ name: topic, partitions }) =>
    partitions.map(({ partitionIndex: index, committedOffset, metadata, errorCode }) => {
      sharedConnections.check(errorCode, actionDescription);
      return { topic, index, offset: Number(committedOffset), metadata: metadata ?? "" };
    })
  ).filter(({ offset }) => offset >= 0);
}

/** Commits offsets. The server rejects the commit of a member that has lost its partitions. */
export async function writeCommits(
  cluster: KafkaCluster,
  commits: readonly OffsetCommit[],
  committer: Committer,
): Promise<void> {
  const { group, node, connections, member, generation } = committer;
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
    (connection) =>
      cluster.kafka.offsetCommitV8.api.async(connection, group, generation, member, null, request),
  );
  for (const { name, partitions } of topics) {
    for (const { errorCode } of partitions) {
      connections.check(errorCode, `commit offsets of "${name}" for the group "${group}"`);
    }
  }
}
