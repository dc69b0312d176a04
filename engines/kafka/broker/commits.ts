/**
 * The offsets that a consumer group has committed.
 *
 * @module
 */

import type { offsetFetchV8 } from "@platformatic/kafka";
import type { Cluster } from "./cluster.ts";
import { type Connections, type Node, unlessDenied } from "./connections.ts";
import { isProgress } from "./progress.ts";

/** For how many groups one request asks. */
const GROUPS = 200;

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
  const response = await shared.send(
    await cluster.coordinator(group),
    (to) => kafka.offsetFetchV7.api.async(to, [{ groupId: group, topics: null }], true),
  );
  return commitsIn(cluster, { ...response, groupId: group });
}

/** Yields the commits of many groups that one node coordinates, without the groups that this account may not see. */
export async function* readCommitsAt(
  cluster: Cluster,
  node: Node,
  groups: readonly string[],
): AsyncGenerator<readonly [group: string, commits: Commit[]], void> {
  for (let from = 0; from < groups.length; from += GROUPS) {
    const asked = groups.slice(from, from + GROUPS).map((groupId) => ({
      groupId,
      memberEpoch: -1,
      topics: null as null,
    }));
    const response = await cluster.reading.send(
      node,
      (to) => cluster.kafka.offsetFetchV8.api.async(to, asked, false),
    );
    for (const group of response.groups) {
      try {
        yield [group.groupId, commitsIn(cluster, group)];
      } catch (error) {
        unlessDenied(error);
      }
    }
  }
}

/**
 * Leaves out the commits for deleted topics. Kafka deletes commits with their topic, but a member that has not noticed
 * the deletion may commit to the next topic of that name. All other commits count, also those of other clients.
 */
export function withoutStale(commits: readonly Commit[], deletedIds: readonly string[]): Commit[] {
  return commits.filter(({ metadata }) => !deletedIds.some((id) => isProgress(metadata, id)));
}

function commitsIn(
  { shared }: Cluster,
  { groupId, errorCode, topics }: offsetFetchV8.OffsetFetchResponseGroup,
): Commit[] {
  const doing = `read the offsets of the group "${groupId}"`;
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
