/**
 * Queues, which are consumer groups: where a new one begins, and how one is deleted.
 *
 * @module
 */

import type { ReadFrom } from "../../../runtime/broker/broker.ts";
import type { Births } from "./births.ts";
import type { Cluster, Topic } from "./cluster.ts";
import { type Commit, readCommits, withoutStale, writeCommits } from "./commits.ts";
import { kindOf, TIMEOUT, unlessDenied } from "./connections.ts";
import type { GroupOptions } from "./group.ts";
import type { Names, Place } from "./names.ts";
import { isProgress, writeProgress } from "./progress.ts";
import { startOf } from "./read.ts";

/** Errors of a commit from outside a group that has members. */
const HAS_MEMBERS = /^(UNKNOWN_MEMBER_ID|REBALANCE_IN_PROGRESS|ILLEGAL_GENERATION)$/;

/** What the members of a queue need to know of its beginning. */
export type OpenQueue = Pick<GroupOptions, "start" | "deletedIds" | "committed">;

/** The queues of a namespace. */
export class Queues {
  readonly #cluster: Cluster;
  readonly #names: Names;
  readonly #births: Births;

  constructor(cluster: Cluster, names: Names, births: Births) {
    this.#cluster = cluster;
    this.#names = names;
    this.#births = births;
  }

  /** Whether the group of a queue has offsets for its topic. */
  async has(place: Place): Promise<boolean> {
    return (await this.#commitsOf(place)).length > 0;
  }

  /**
   * Creates a queue unless it exists. A group of another client becomes a queue, and keeps its commits.
   *
   * @param from `undefined`: the subscriber has not chosen where a new queue begins.
   */
  async open(place: Place, topic: Topic, from: ReadFrom | undefined): Promise<OpenQueue> {
    const cluster = this.#cluster;
    const deletedIds = await this.#births.deletedIds(place.queue, topic);
    // The first member notes the birth after its commit, so they are read in the opposite order.
    const birth = await this.#births.get(place.queue, topic);
    const commits = await this.#commitsOf(place);
    const hasRun = commits.some(({ metadata }) => isProgress(metadata));
    const isNew = birth === undefined && !hasRun && commits.length < topic.leaders.length;
    // Other clients commit only the partitions that they have read from, so events may wait in the other partitions.
    const isTakeover = isNew && from === undefined && this.#names.isExternal && commits.length > 0;
    const start = (await startOf(cluster, topic, isNew && !isTakeover ? from ?? "new" : "first"))
      .map((offset, index) => Math.max(offset, birth?.offsets[index] ?? 0));
    if (isTakeover) {
      const partitions = [...start.keys()].filter((index) =>
        !commits.some((commit) => commit.index === index)
      );
      cluster.log.warn("the group has no commit for some partitions, which begin at their first record", {
        ...place,
        partitions: partitions.join(", "),
      });
    }
    if (commits.length === 0 && birth?.pending === false) {
      cluster.log.error(
        "the offsets of this queue are gone, because its group was deleted or had no members for too long: it begins " +
          "again with the oldest event that is left, and may repeat some. To begin afresh, delete the queue with muon",
        { ...place },
      );
    }
    const hasCommits = hasRun || await this.#commitStart(place, topic, start) || commits.length > 0;
    const valid = withoutStale(commits, deletedIds);
    const offsets = birth?.offsets ??
      start.map((offset, index) => valid.find((commit) => commit.index === index)?.offset ?? offset);
    let pending = !hasCommits && (birth?.pending ?? true);
    if (!birth?.namesCluster || birth.pending !== pending) {
      await this.#births.put(place.queue, topic, { offsets, pending });
    }
    const committed = (): void => {
      if (!pending) return;
      pending = false;
      // After an outage, the next commit tries again.
      this.#births.put(place.queue, topic, { offsets, pending }).catch(() => pending = true);
    };
    return { start, deletedIds, committed };
  }

  /** Deletes a queue without members. Other topics of its group keep their offsets. */
  async delete(place: Place): Promise<void> {
    const cluster = this.#cluster;
    const { kafka, shared } = cluster;
    const group = this.#names.group(place);
    const [name, redrive] = [this.#names.topic(place.topic), this.#names.redrive(place)];
    await cluster.patiently(async () => {
      const commits = await readCommits(cluster, group);
      const node = await cluster.coordinator(group);
      const doing = `delete the group "${group}"`;
      if (commits.every(({ topic }) => topic === name || topic === redrive)) {
        const { results } = await shared.send(node, (to) => kafka.deleteGroupsV2.api.async(to, [group]));
        shared.check(results[0]!.errorCode, doing, { right: "Delete" });
      } else {
        const partitions = commits.filter(({ topic }) => topic === name).map(({ index }) => ({
          partitionIndex: index,
        }));
        const deleted = await shared.send(
          node,
          (to) => kafka.offsetDeleteV0.api.async(to, group, [{ name, partitions }]),
        );
        for (const { errorCode } of [deleted, ...deleted.topics[0]?.partitions ?? []]) {
          shared.check(errorCode, doing, { right: "Delete" });
        }
      }
    });
    const topic = await cluster.patiently(() => cluster.find(name));
    if (topic !== undefined) await this.#births.delete(place.queue, topic);
    if (await cluster.find(redrive, { fresh: true }).catch(unlessDenied) === undefined) return;
    const { responses } = await cluster.any((to) =>
      kafka.deleteTopicsV5.api.async(to, [{ name: redrive }], TIMEOUT / 2)
    );
    shared.check(responses[0]!.errorCode, `delete the topic "${redrive}"`, { right: "Delete" });
    cluster.forget(redrive);
  }

  async #commitsOf(place: Place): Promise<Commit[]> {
    const commits = await this.#cluster.patiently(() => readCommits(this.#cluster, this.#names.group(place)));
    return commits.filter(({ topic }) => topic === this.#names.topic(place.topic));
  }

  /**
   * Commits the start of the partitions that have no commit. Returns `false` if the group has members: those that get the
   * partitions commit their start then.
   */
  async #commitStart(place: Place, topic: Topic, start: readonly number[]): Promise<boolean> {
    const cluster = this.#cluster;
    const group = this.#names.group(place);
    const metadata = writeProgress(topic.id, []);
    try {
      await cluster.patiently(async () => {
        const node = await cluster.coordinator(group);
        const known = new Set((await this.#commitsOf(place)).map(({ index }) => index));
        const missing = start.map((offset, index) => ({ topic: topic.name, index, offset, metadata }))
          .filter(({ index }) => !known.has(index));
        const outsider = { group, node, connections: cluster.shared, member: "", generation: -1 };
        if (missing.length > 0) await writeCommits(cluster, missing, outsider);
      });
      return true;
    } catch (error) {
      if (HAS_MEMBERS.test(kindOf(error) ?? "")) return false;
      throw error;
    }
  }
}
