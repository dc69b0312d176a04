/**
 * Queues, which are consumer groups: where a new one begins, what waits for each, and how one is deleted.
 *
 * @module
 */

import { text, utf8 } from "../../util/bytes.ts";
import type { QueueState, ReadFrom } from "../broker.ts";
import type { Cluster, Topic } from "./cluster.ts";
import { type Commit, readCommits, writeCommits } from "./commits.ts";
import { kindOf, TIMEOUT, unlessDenied } from "./connections.ts";
import type { Names, Place } from "./names.ts";
import { readPosition, writePosition } from "./position.ts";
import { readProgress, writeProgress } from "./progress.ts";
import { startOf } from "./read.ts";
import { fetchOne } from "./records.ts";
import type { Table } from "./table.ts";

/** The queues of a namespace. */
export class Queues {
  readonly #cluster: Cluster;
  readonly #names: Names;
  /** Where each queue began. Kafka forgets the offsets of an idle group, which would then look like a new one. */
  readonly #births: Table;

  constructor(cluster: Cluster, names: Names, births: Table) {
    this.#cluster = cluster;
    this.#names = names;
    this.#births = births;
  }

  /** Whether the group of a queue has offsets for its topic. */
  async has(place: Place): Promise<boolean> {
    const commits = await this.#cluster.patiently(() => readCommits(this.#cluster, this.#names.group(place)));
    return commits.some(({ topic }) => topic === this.#names.topic(place.topic));
  }

  /** Creates a queue unless it exists. Returns where partitions without a commit begin. */
  async open(place: Place, topic: Topic, from: ReadFrom): Promise<number[]> {
    const cluster = this.#cluster;
    if (await this.has(place)) return await startOf(cluster, topic, "first");
    const birth = await this.#births.get(keyOf(place, topic)).catch(unlessDenied);
    // The first member notes the birth after its commit, so look again.
    if (birth !== undefined && await this.has(place)) return await startOf(cluster, topic, "first");
    let start = await startOf(cluster, topic, birth === undefined ? from : "first");
    if (birth !== undefined) {
      const began = readPosition(text(birth.value!), start.length);
      start = start.map((first, index) => Math.max(first, began[index]!));
      cluster.log.error(
        "Kafka has dropped the offsets of this queue, as it does after offsets.retention.minutes without members: " +
          "it begins again with the oldest event that is left, and may repeat some",
        { ...place },
      );
    }
    const group = this.#names.group(place);
    const metadata = writeProgress(topic.id, []);
    const commits = start.map((offset, index) => ({ topic: topic.name, index, offset, metadata }));
    await cluster.patiently(async () => {
      const node = await cluster.coordinator(group);
      await writeCommits(cluster, commits, {
        group,
        node,
        connections: cluster.shared,
        member: "",
        generation: -1,
      });
    }).catch((error) => {
      // The group has members by now. Those that get the partitions commit their start.
      if (!/^(UNKNOWN_MEMBER_ID|REBALANCE_IN_PROGRESS|ILLEGAL_GENERATION)$/.test(kindOf(error) ?? "")) {
        throw error;
      }
    });
    const note = { key: keyOf(place, topic), header: {}, body: utf8(writePosition(start)) };
    if (
      birth === undefined && await this.#births.put(note).then(() => true).catch(unlessDenied) === undefined
    ) {
      cluster.log.warn(
        `the topic "${this.#names.queues}" cannot be written: if Kafka drops the offsets of this queue, it begins as a new one`,
        { ...place },
      );
    }
    return start;
  }

  /** Returns the queues that this account may see. */
  list(): Promise<QueueState[]> {
    const cluster = this.#cluster;
    return cluster.patiently(async () => {
      const groups = new Set<string>();
      for (const node of await cluster.nodes()) {
        const listed = await cluster.shared.send(
          node,
          (to) => cluster.kafka.listGroupsV4.api.async(to, [], []),
        );
        cluster.shared.check(listed.errorCode, "list the groups");
        for (const { groupId } of listed.groups) if (this.#names.mayBeGroup(groupId)) groups.add(groupId);
      }
      const states = await Promise.all(
        Array.from(groups, (group) => this.#statesOf(group).catch(unlessDenied)),
      );
      return states.flatMap((some) => some ?? []);
    });
  }

  /** Deletes a queue without members. Other topics of its group keep their offsets. */
  async delete(place: Place): Promise<void> {
    const cluster = this.#cluster;
    const { kafka, shared } = cluster;
    const group = this.#names.group(place);
    const [name, redrive] = [this.#names.topic(place.topic), this.#names.redrive(place)];
    await cluster.patiently(async () => {
      const topic = await cluster.find(name);
      const key = topic && keyOf(place, topic);
      if (key !== undefined && await this.#births.get(key).catch(unlessDenied) !== undefined) {
        await this.#births.put({ key, header: {}, body: undefined });
      }
      const commits = await readCommits(cluster, group);
      const node = await cluster.coordinator(group);
      const doing = `delete the group "${group}"`;
      if (commits.every(({ topic }) => topic === name || topic === redrive)) {
        const { results } = await shared.send(node, (to) => kafka.deleteGroupsV2.api.async(to, [group]));
        shared.check(results[0]!.errorCode, doing);
      } else {
        const partitions = commits.filter(({ topic }) => topic === name).map(({ index }) => ({
          partitionIndex: index,
        }));
        const deleted = await shared.send(
          node,
          (to) => kafka.offsetDeleteV0.api.async(to, group, [{ name, partitions }]),
        );
        for (const { errorCode } of [deleted, ...deleted.topics[0]?.partitions ?? []]) {
          shared.check(errorCode, doing);
        }
      }
    });
    if (await cluster.find(redrive, { fresh: true }).catch(unlessDenied) === undefined) return;
    const { responses } = await cluster.any((to) =>
      kafka.deleteTopicsV5.api.async(to, [{ name: redrive }], TIMEOUT / 2)
    );
    shared.check(responses[0]!.errorCode, `delete the topic "${redrive}"`);
    cluster.forget(redrive);
  }

  async #statesOf(group: string): Promise<QueueState[]> {
    const cluster = this.#cluster;
    const { kafka, shared } = cluster;
    const byTopic = Map.groupBy(await readCommits(cluster, group), ({ topic }) => topic);
    const places = byTopic.keys().flatMap((name) => [this.#names.placeOf(group, name) ?? []].flat())
      .toArray();
    if (places.length === 0) return [];
    const node = await cluster.coordinator(group);
    const { groups } = await shared.send(node, (to) => kafka.describeGroupsV5.api.async(to, [group], false));
    shared.check(groups[0]!.errorCode, `describe the group "${group}"`);
    // During a rebalance, Kafka does not say what members subscribe to.
    const subscribed = groups[0]!.members.map(({ memberMetadata }) =>
      memberMetadata.length === 0
        ? undefined
        : kafka.decodeConsumerProtocolSubscription(memberMetadata).topics
    );
    return await Promise.all(places.map(async (place) => {
      const [name, redrive] = [this.#names.topic(place.topic), this.#names.redrive(place)];
      const backlogs = [
        ...await this.#backlog(name, byTopic.get(name)!),
        ...await this.#backlog(redrive, byTopic.get(redrive) ?? []).catch(unlessDenied) ?? [],
      ];
      const oldest = Math.min(...backlogs.map(({ oldest }) => oldest));
      return {
        ...place,
        members: subscribed.filter((topics) => topics?.includes(name) ?? true).length,
        waiting: backlogs.reduce((sum, { waiting }) => sum + waiting, 0),
        oldest: oldest === Infinity ? undefined : oldest,
      };
    }));
  }

  /** Returns what waits in each partition. */
  async #backlog(name: string, commits: readonly Commit[]): Promise<{ waiting: number; oldest: number }[]> {
    const cluster = this.#cluster;
    const topic = await cluster.find(name);
    if (topic === undefined) return [];
    const [firsts, ends] = [await cluster.offsets(topic, "first"), await cluster.offsets(topic, "end")];
    return await Promise.all(ends.map(async (end, index) => {
      const commit = commits.find((commit) => commit.index === index);
      const runs = commit && readProgress(topic.id, commit.offset, commit.metadata);
      const next = Math.max(firsts[index]!, runs ? commit!.offset : 0);
      if (next >= end) return { waiting: 0, oldest: Infinity };
      const done = (runs ?? []).filter(({ open }) => open === undefined)
        .reduce((sum, { from, to }) => sum + Math.max(0, to - Math.max(from, next)), 0);
      const { records } = await fetchOne(cluster, { topic, index, next });
      return { waiting: end - next - done, oldest: records[0]?.time ?? Infinity };
    }));
  }
}

function keyOf({ queue }: Place, { name, id }: Topic): string {
  return `${name} ${id} ${queue}`;
}
