/**
 * Lists the queues with their members and backlog, among the many groups that a shared cluster has.
 *
 * @module
 */

import type { QueueState } from "../../../runtime/broker/broker.ts";
import type { Births } from "./births.ts";
import type { Cluster } from "./cluster.ts";
import { type Commit, readCommitsAt } from "./commits.ts";
import { type Node, unlessDenied } from "./connections.ts";
import type { Names, Place } from "./names.ts";
import { isProgress, readProgress } from "./progress.ts";
import { fetchOne } from "./records.ts";

/** How many queues are counted at the same time. Other requests wait behind theirs. */
const AT_ONCE = 8;

/** A queue, with the coordinator and the commits of its group. */
interface Found {
  readonly place: Place;
  readonly node: Node;
  readonly byTopic: ReadonlyMap<string, readonly Commit[]>;
}

/** Returns the queues that this account may see. */
export function listQueues(cluster: Cluster, names: Names, births: Births): Promise<QueueState[]> {
  return cluster.patiently(async () => {
    const found = await findQueues(cluster, names, births);
    const states: (QueueState | undefined)[] = [];
    while (found.length > 0) {
      const counting = found.splice(0, AT_ONCE).map((queue) =>
        stateOf(cluster, names, queue).catch(unlessDenied)
      );
      states.push(...await Promise.all(counting));
    }
    return states.filter((state) => state !== undefined);
  });
}

async function findQueues(cluster: Cluster, names: Names, births: Births): Promise<Found[]> {
  const { kafka, reading, address: { plainGroups } } = cluster;
  const born = new Set(plainGroups ? (await births.list()).map(({ name, queue }) => `${name} ${queue}`) : []);
  const found: Found[] = [];
  for (const node of await cluster.nodes()) {
    const listed = await reading.send(node, (to) => kafka.listGroupsV4.api.async(to, [], []));
    reading.check(listed.errorCode, "list the groups");
    const groups = listed.groups.map(({ groupId }) => groupId).filter((group) => names.mayBeGroup(group));
    for await (const [group, all] of readCommitsAt(cluster, node, groups)) {
      const byTopic = Map.groupBy(all, ({ topic }) => topic);
      for (const [name, commits] of byTopic) {
        const place = names.placeOf(group, name);
        if (place === undefined) continue;
        // A plain name does not tell a queue from the group of another program.
        const isQueue = !plainGroups || born.has(`${name} ${place.queue}`) ||
          commits.some(({ metadata }) => isProgress(metadata));
        if (isQueue) found.push({ place, node, byTopic });
      }
    }
  }
  return found;
}

async function stateOf(cluster: Cluster, names: Names, { place, node, byTopic }: Found): Promise<QueueState> {
  const { kafka, reading } = cluster;
  const group = names.group(place);
  const name = names.topic(place.topic);
  const redrive = names.redrive(place);
  const { groups } = await reading.send(node, (to) => kafka.describeGroupsV5.api.async(to, [group], false));
  reading.check(groups[0]!.errorCode, `describe the group "${group}"`);
  // During a rebalance, Kafka does not say what members subscribe to.
  const members = groups[0]!.members.filter(({ memberMetadata }) =>
    memberMetadata.length === 0 ||
    kafka.decodeConsumerProtocolSubscription(memberMetadata).topics.includes(name)
  );
  const backlogs = [
    ...await backlogOf(cluster, name, byTopic.get(name)!),
    ...await backlogOf(cluster, redrive, byTopic.get(redrive) ?? []).catch(unlessDenied) ?? [],
  ];
  const oldest = Math.min(...backlogs.map(({ oldest }) => oldest));
  return {
    ...place,
    members: members.length,
    waiting: backlogs.reduce((sum, { waiting }) => sum + waiting, 0),
    oldest: oldest === Infinity ? undefined : oldest,
  };
}

/** Returns what waits in each partition. */
async function backlogOf(
  cluster: Cluster,
  name: string,
  commits: readonly Commit[],
): Promise<{ waiting: number; oldest: number }[]> {
  const topic = await cluster.find(name);
  if (topic === undefined) return [];
  const firsts = await cluster.offsets(topic, "first");
  const ends = await cluster.offsets(topic, "end");
  return await Promise.all(ends.map(async (end, index) => {
    // A commit beyond the end makes its partition begin again.
    const commit = commits.find((commit) => commit.index === index && commit.offset <= end);
    const runs = commit === undefined ? [] : readProgress(topic.id, commit.offset, commit.metadata);
    const next = Math.max(firsts[index]!, commit?.offset ?? 0);
    if (next >= end) return { waiting: 0, oldest: Infinity };
    const done = runs.filter(({ open }) => open === undefined)
      .reduce((sum, { from, to }) => sum + Math.max(0, to - Math.max(from, next)), 0);
    const { records } = await fetchOne(cluster, { topic, index, next });
    return { waiting: end - next - done, oldest: records[0]?.time ?? Infinity };
  }));
}
