/**
 * Creates and deletes queues, which are Kafka consumer groups, and decides at which offsets a new queue begins.
 *
 * @module
 */

import type { ReadFrom } from "../../../runtime/broker/broker.ts";
import type { QueueOrigins } from "./queue_origins.ts";
import type { KafkaCluster, KafkaTopic } from "./cluster.ts";
import { type OffsetCommit, readCommits, withoutStaleCommits, writeCommits } from "./commits.ts";
import { ignoreAccessDenied, KAFKA_REQUEST_TIMEOUT, kafkaErrorNameOf } from "./connections.ts";
import type { GroupMemberOptions } from "./group.ts";
import type { KafkaNames, KafkaQueueId } from "./names.ts";
import { isProgressMetadata, writeProgress } from "./progress.ts";
import { startOffsetsOf } from "./read.ts";

/** Matches the errors that Kafka returns for a commit from outside a group that has members. */
const GROUP_HAS_MEMBERS_PATTERN = /^(UNKNOWN_MEMBER_ID|REBALANCE_IN_PROGRESS|ILLEGAL_GENERATION)$/;

/** The result of opening a queue: what its group members need to know about where the queue begins. */
export type OpenedQueue = Pick<GroupMemberOptions, "start" | "deletedIds" | "onCommitted">;

/** Creates and deletes the queues of one namespace. */
export class KafkaQueues {
  readonly #cluster: KafkaCluster;
  readonly #names: KafkaNames;
  readonly #queueOrigins: QueueOrigins;

  constructor(cluster: KafkaCluster, names: KafkaNames, origins: QueueOrigins) {
    this.#cluster = cluster;
    this.#names = names;
    this.#queueOrigins = origins;
  }

  /** Whether a queue exists, which means that its group has committed offsets for its topic. */
  async has(queueId: KafkaQueueId): Promise<boolean> {
    return (await this.#commitsOf(queueId)).length > 0;
  }

  /**
   * Creates a queue unless it exists. An existing group of another client becomes a queue, and keeps its commits.
   *
   * @param from Where a new queue begins, or `undefined` if the subscriber has not chosen that.
   */
  async open(queueId: KafkaQueueId, topic: KafkaTopic, from: ReadFrom | undefined): Promise<OpenedQueue> {
    const cluster = this.#cluster;
    const isForeign = this.#names.isExternal && await this.#isOfOtherClient(queueId);
    const deletedIds = await this.#queueOrigins.deletedIds(queueId.queue, topic);
    // Read the queue origin before the commits, because the first member writes them in the opposite order.
    const queueOrigin = await this.#queueOrigins.get(queueId.queue, topic);
    const commits = await this.#commitsOf(queueId);
    const hasMuonCommits = commits.some(({ metadata }) => isProgressMetadata(metadata));
    const isNew = queueOrigin === undefined && !hasMuonCommits && commits.length < topic.leaders.length;
    // When taking over another client's group, begin partitions without a commit at their first event. Other clients
    // commit only the partitions that they have read from, so events may wait in the others.
    const isTakeover = isForeign && isNew && from === undefined;
    const startOffsets =
      (await startOffsetsOf(cluster, topic, isNew && !isTakeover ? from ?? "new" : "first"))
        .map((offset, index) => Math.max(offset, queueOrigin?.offsets[index] ?? 0));
    if (commits.length === 0 && queueOrigin?.pending === false) {
      cluster.log.error(
        "the offsets of this queue are gone, because its group was deleted or had no members for too long: it begins " +
          "again with the oldest event that is left, and may repeat some. To begin afresh, delete the queue with muon",
        { ...queueId },
      );
    }
    const hasCommits = hasMuonCommits || await this.#commitStartOffsets(queueId, topic, startOffsets) ||
      commits.length > 0;
    const validCommits = withoutStaleCommits(commits, deletedIds);
    const offsets = queueOrigin?.offsets ??
      startOffsets.map((offset, index) =>
        validCommits.find((commit) => commit.index === index)?.offset ?? offset
      );
    let isPending = !hasCommits && (queueOrigin?.pending ?? true);
    if (!queueOrigin?.namesCluster || queueOrigin.pending !== isPending) {
      await this.#queueOrigins.put(queueId.queue, topic, { offsets, pending: isPending });
    }
    const onCommitted = (): void => {
      if (!isPending) return;
      isPending = false;
      // If this write fails, as in an outage, the next commit tries it again.
      this.#queueOrigins.put(queueId.queue, topic, { offsets, pending: isPending }).catch(() =>
        isPending = true
      );
    };
    return { start: startOffsets, deletedIds, onCommitted };
  }

  /** Deletes a queue that has no consumers. If its group also reads other topics, their offsets are kept. */
  async delete(queueId: KafkaQueueId): Promise<void> {
    const cluster = this.#cluster;
    const { kafka, sharedConnections } = cluster;
    const group = this.#names.group(queueId);
    const [name, redriveTopic] = [this.#names.topic(queueId.topic), this.#names.redrive(queueId)];
    await cluster.withRetries(async () => {
      const commits = await readCommits(cluster, group);
      const node = await cluster.coordinator(group);
      const actionDescription = `delete the group "${group}"`;
      if (commits.every(({ topic }) => topic === name || topic === redriveTopic)) {
        const { results } = await sharedConnections.send(
          node,
          (connection) => kafka.deleteGroupsV2.api.async(connection, [group]),
        );
        sharedConnections.check(results[0]!.errorCode, actionDescription, { right: "Delete" });
      } else {
        const partitions = commits.filter(({ topic }) => topic === name).map(({ index }) => ({
          partitionIndex: index,
        }));
        const deleteResponse = await sharedConnections.send(
          node,
          (connection) => kafka.offsetDeleteV0.api.async(connection, group, [{ name, partitions }]),
        );
        for (const { errorCode } of [deleteResponse, ...deleteResponse.topics[0]?.partitions ?? []]) {
          sharedConnections.check(errorCode, actionDescription, { right: "Delete" });
        }
      }
    });
    const topic = await cluster.withRetries(() => cluster.find(name));
    if (topic !== undefined) await this.#queueOrigins.delete(queueId.queue, topic);
    if (await cluster.find(redriveTopic, { fresh: true }).catch(ignoreAccessDenied) === undefined) return;
    const { responses } = await cluster.sendToAnyNode((connection) =>
      kafka.deleteTopicsV5.api.async(connection, [{ name: redriveTopic }], KAFKA_REQUEST_TIMEOUT / 2)
    );
    sharedConnections.check(responses[0]!.errorCode, `delete the topic "${redriveTopic}"`, {
      right: "Delete",
    });
    cluster.forget(redriveTopic);
  }

  /**
   * Whether another client has created a group, whichever topics it has commits for. The answer is stored, because muon's
   * commits replace those of the other client, and a further topic of the group may be taken over later.
   */
  async #isOfOtherClient(queueId: KafkaQueueId): Promise<boolean> {
    const cluster = this.#cluster;
    const { kafka, sharedConnections } = cluster;
    const group = this.#names.group(queueId);
    const hasForeignState = await cluster.withRetries(async () => {
      // Ask for the group before its commits. muon creates a group by committing, so a group that exists and then has no
      // commit is another client's.
      const { groups: [description] } = await sharedConnections.send(
        await cluster.coordinator(group),
        (connection) => kafka.describeGroupsV5.api.async(connection, [group], false),
      );
      sharedConnections.check(description!.errorCode, `describe the group "${group}"`);
      const commits = await readCommits(cluster, group);
      return commits.length === 0
        ? description!.groupState !== "Dead"
        : commits.some(({ metadata }) => !isProgressMetadata(metadata));
    });
    if (await this.#queueOrigins.isTakenOver(group)) return true;
    if (hasForeignState) await this.#queueOrigins.recordTakeover(group);
    return hasForeignState;
  }

  async #commitsOf(queueId: KafkaQueueId): Promise<OffsetCommit[]> {
    const commits = await this.#cluster.withRetries(() =>
      readCommits(this.#cluster, this.#names.group(queueId))
    );
    return commits.filter(({ topic }) => topic === this.#names.topic(queueId.topic));
  }

  /**
   * Commits the start offsets of the partitions that have no commit. Returns `false` if the group has members. In that
   * case, each member commits the start offsets of the partitions that it gets.
   */
  async #commitStartOffsets(
    queueId: KafkaQueueId,
    topic: KafkaTopic,
    startOffsets: readonly number[],
  ): Promise<boolean> {
    const cluster = this.#cluster;
    const group = this.#names.group(queueId);
    const metadata = writeProgress(topic.id, []);
    try {
      await cluster.withRetries(async () => {
        const node = await cluster.coordinator(group);
        const committedPartitions = new Set((await this.#commitsOf(queueId)).map(({ index }) => index));
        const missingCommits = startOffsets.map((offset, index) => ({
          topic: topic.name,
          index,
          offset,
          metadata,
        }))
          .filter(({ index }) => !committedPartitions.has(index));
        const nonMemberCommitter = {
          group,
          node,
          connections: cluster.sharedConnections,
          member: "",
          generation: -1,
        };
        if (missingCommits.length > 0) await writeCommits(cluster, missingCommits, nonMemberCommitter);
      });
      return true;
    } catch (error) {
      if (GROUP_HAS_MEMBERS_PATTERN.test(kafkaErrorNameOf(error) ?? "")) return false;
      throw error;
    }
  }
}
