/**
 * Lists muon's queues with their consumer counts and backlogs. A shared cluster also has many consumer groups that are
 * not muon's queues.
 *
 * @module
 */

import type { QueueState } from "../../../runtime/broker/broker.ts";
import type { QueueOrigins } from "./queue_origins.ts";
import type { KafkaCluster } from "./cluster.ts";
import { type OffsetCommit, readCommitsAtCoordinator } from "./commits.ts";
import { ignoreAccessDenied, type KafkaNode } from "./connections.ts";
import type { KafkaNames, KafkaQueueId } from "./names.ts";
import { isProgressMetadata, type OffsetRange, readProgress, UNDELIVERED_STATE } from "./progress.ts";
import { fetchPartition } from "./records.ts";

/**
 * How many queues have their state read concurrently. The number is limited because other requests wait behind these
 * requests.
 */
const MAX_CONCURRENT_QUEUES = 8;
/** The maximum number of fetches with which a partition is searched for an event that is due. */
const MAX_AGE_FETCHES = 8;

/** A queue, with the coordinator and the commits of its group. */
interface FoundQueue {
  readonly queueId: KafkaQueueId;
  readonly node: KafkaNode;
  readonly commitsByTopic: ReadonlyMap<string, readonly OffsetCommit[]>;
}

/** Returns the queues that this account may see. */
export function listQueues(
  cluster: KafkaCluster,
  names: KafkaNames,
  origins: QueueOrigins,
): Promise<QueueState[]> {
  return cluster.withRetries(async () => {
    const foundQueues = await findQueues(cluster, names, origins);
    const states: (QueueState | undefined)[] = [];
    while (foundQueues.length > 0) {
      const pendingStates = foundQueues.splice(0, MAX_CONCURRENT_QUEUES).map((queue) =>
        readQueueState(cluster, { ...queue, names, origins }).catch(ignoreAccessDenied)
      );
      states.push(...await Promise.all(pendingStates));
    }
    return states.filter((state) => state !== undefined);
  });
}

async function findQueues(
  cluster: KafkaCluster,
  names: KafkaNames,
  origins: QueueOrigins,
): Promise<FoundQueue[]> {
  const { kafka, readConnections, address: { plainGroups } } = cluster;
  const queuesWithOrigin = new Set(
    plainGroups ? (await origins.list()).map(({ name, queue }) => `${name} ${queue}`) : [],
  );
  const foundQueues: FoundQueue[] = [];
  for (const node of await cluster.nodes()) {
    const listResponse = await readConnections.send(
      node,
      (connection) => kafka.listGroupsV4.api.async(connection, [], []),
    );
    readConnections.check(listResponse.errorCode, "list the groups");
    const groups = listResponse.groups.map(({ groupId }) => groupId).filter((group) =>
      names.mayBeGroup(group)
    );
    for await (const [group, groupCommits] of readCommitsAtCoordinator(cluster, node, groups)) {
      const commitsByTopic = Map.groupBy(groupCommits, ({ topic }) => topic);
      for (const [name, commits] of commitsByTopic) {
        const queueId = names.placeOf(group, name);
        if (queueId === undefined) continue;
        // With plain group names, the name alone does not distinguish a queue from another program's group. So require
        // a stored queue origin or muon's commit metadata.
        const isQueue = !plainGroups || queuesWithOrigin.has(`${name} ${queueId.queue}`) ||
          commits.some(({ metadata }) => isProgressMetadata(metadata));
        if (isQueue) foundQueues.push({ queueId, node, commitsByTopic });
      }
    }
  }
  return foundQueues;
}

/** Returns the metadata of a group's members that read a topic. It is empty during a rebalance. */
export async function describeMembers(
  { kafka, readConnections }: KafkaCluster,
  { node, group, topic }: { readonly node: KafkaNode; readonly group: string; readonly topic: string },
): Promise<Parameters<KafkaCluster["kafka"]["decodeConsumerProtocolSubscription"]>[0][]> {
  const { groups } = await readConnections.send(
    node,
    (connection) => kafka.describeGroupsV5.api.async(connection, [group], false),
  );
  readConnections.check(groups[0]!.errorCode, `describe the group "${group}"`);
  // Also count members without metadata, because Kafka does not report the members' topics during a rebalance.
  return groups[0]!.members.map(({ memberMetadata }) => memberMetadata).filter((metadata) =>
    metadata.length === 0 || kafka.decodeConsumerProtocolSubscription(metadata).topics.includes(topic)
  );
}

async function readQueueState(
  cluster: KafkaCluster,
  { queueId, node, commitsByTopic, names, origins }: FoundQueue & {
    readonly names: KafkaNames;
    readonly origins: QueueOrigins;
  },
): Promise<QueueState> {
  const name = names.topic(queueId.topic);
  const redriveTopic = names.redrive(queueId);
  const members = await describeMembers(cluster, { node, group: names.group(queueId), topic: name });
  const backlogs = [
    ...await backlogOf(cluster, name, commitsByTopic.get(name)!),
    ...await backlogOf(cluster, redriveTopic, commitsByTopic.get(redriveTopic) ?? []).catch(
      ignoreAccessDenied,
    ) ?? [],
  ];
  const oldest = Math.min(...backlogs.map(({ oldest }) => oldest));
  return {
    ...queueId,
    members: members.length,
    waiting: backlogs.reduce((sum, { waiting }) => sum + waiting, 0),
    oldest: oldest === Infinity ? undefined : oldest,
    ...await origins.isPaused(queueId.queue, { name }) && { paused: true },
  };
}

/** Returns, for each partition, the number of waiting events and since when the oldest has been due. */
async function backlogOf(
  cluster: KafkaCluster,
  name: string,
  commits: readonly OffsetCommit[],
): Promise<{ waiting: number; oldest: number }[]> {
  const topic = await cluster.find(name);
  if (topic === undefined) return [];
  const firstOffsets = await cluster.offsets(topic, "first");
  const endOffsets = await cluster.offsets(topic, "end");
  return await Promise.all(endOffsets.map(async (end, index) => {
    // Ignore a commit beyond the partition's end, because the consumer then reads the partition from the beginning
    // again.
    const commit = commits.find((commit) => commit.index === index && commit.offset <= end);
    const ranges = commit === undefined ? [] : readProgress(topic.id, commit.offset, commit.metadata);
    const nextOffset = Math.max(firstOffsets[index]!, commit?.offset ?? 0);
    if (nextOffset >= end) return { waiting: 0, oldest: Infinity };
    const finishedCount = ranges.filter(({ open }) => open === undefined)
      .reduce(
        (sum, { from, to }) => sum + Math.max(0, to - Math.max(from, nextOffset)),
        0,
      );
    const unstarted = { from: ranges.at(-1)?.to ?? nextOffset, to: end, open: UNDELIVERED_STATE };
    const oldest = await oldestDueTimeOf(cluster, { topic, index, next: nextOffset }, [...ranges, unstarted]);
    return { waiting: end - nextOffset - finishedCount, oldest };
  }));
}

/**
 * Returns since when the oldest event of a partition has been due, or `Infinity`. A retry is due from its time, and the
 * later events with its key are not due.
 */
async function oldestDueTimeOf(
  cluster: KafkaCluster,
  cursor: Parameters<typeof fetchPartition>[1],
  ranges: readonly OffsetRange[],
): Promise<number> {
  const blockedKeys = new Set<string | undefined>();
  let oldest = Infinity;
  for (let { next } = cursor, fetchCount = 0; fetchCount < MAX_AGE_FETCHES; fetchCount++) {
    const nextRange = ranges.find(({ from, to, open }) => open !== undefined && to > Math.max(from, next));
    if (nextRange === undefined) break;
    const fetched = await fetchPartition(cluster, { ...cursor, next: Math.max(next, nextRange.from) });
    for (const { offset, key, time } of fetched.records) {
      const state = ranges.find(({ to }) => offset < to)?.open;
      if (state === undefined || (key !== undefined && blockedKeys.has(key))) continue;
      if (state.due === 0 && state.attempts <= Number(state.interrupted)) return Math.min(oldest, time);
      if (state.due > 0 && state.due <= cluster.clock.wall()) {
        oldest = Math.min(oldest, Math.max(time, state.due));
      }
      blockedKeys.add(key);
    }
    next = fetched.next;
  }
  return oldest;
}
