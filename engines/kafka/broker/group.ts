/**
 * A member of a Kafka consumer group. One loop joins the group, sends heartbeats and commits offsets, one request at a
 * time.
 *
 * A partition moves to another member only while none of its handlers is running, so a rebalance neither interrupts nor
 * repeats an event.
 *
 * @module
 */

import { ChangeNotifier } from "../../../runtime/broker/create_broker.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import type { AssignedPartition } from "./assign.ts";
import { KAFKA_RETRY_TIMEOUT, type KafkaCluster, type KafkaTopic, retryDelayAfter } from "./cluster.ts";
import { readCommits, withoutStaleCommits, writeCommits } from "./commits.ts";
import { isTransientKafkaError, kafkaErrorNameOf, type KafkaNode } from "./connections.ts";
import { OtherClients } from "./other_clients.ts";
import type { PartitionOwner } from "./owner.ts";
import { Partition } from "./partition.ts";
import { isProgressMetadata, isProgressTruncated, readProgress } from "./progress.ts";
import { type GroupMembership, type LateSuccess, leaveGroup, rebalance } from "./rebalance.ts";

/**
 * How long the results of handlers may wait before they are committed, in ms. A commit that is needed anyway during
 * that time includes them.
 */
const COMMIT_LINGER = 20;
/** How long requests may keep failing with transient errors before the subscription reports a problem, in ms. */
export const TRANSIENT_FAILURE_TOLERANCE = 3_000;
/** The delay between attempts to join a group that other clients are using, in ms. */
const OCCUPIED_GROUP_RETRY_DELAY = 1_000;
/**
 * The maximum number of late successes that a member reports in a rebalance. A late success is an event that was
 * handled although the member had lost its partition.
 */
const MAX_LATE_SUCCESSES = 1_024;
/** Matches the errors after which a member must join the group again. */
const REJOIN_ERROR_PATTERN =
  /^(REBALANCE_IN_PROGRESS|ILLEGAL_GENERATION|MEMBER_ID_REQUIRED|UNKNOWN_MEMBER_ID)$/;

/** Options of {@link GroupMember}. */
export interface GroupMemberOptions {
  /** Whether the consumer can read the pause of its queue. The member tells operators so when it joins. */
  readonly obeysPause: boolean;
  /** The name of the consumer group. */
  readonly group: string;
  /**
   * The Kafka topics that the queue reads. The first topic has the events, and the second, if any, has redriven dead
   * letters.
   */
  readonly topics: readonly KafkaTopic[];
  /**
   * The start offset of each partition of the first topic, used if the partition has no commit. Partitions of other
   * topics begin with their oldest event.
   */
  readonly start: readonly number[];
  /** The ids of deleted topics that had the name of the first topic. */
  readonly deletedIds: readonly string[];
  /** Called after each commit. */
  readonly onCommitted: () => void;
  /** The session timeout, in ms. */
  readonly lease: number;
  /** Called when `partitions`, `paused` or `problem` has changed. */
  readonly notify: () => void;
}

/** The {@link PartitionOwner} of a queue's partitions, which gets them by joining a consumer group. */
export class GroupMember implements PartitionOwner {
  partitions: readonly Partition[] = [];
  paused = true;
  problem: Error | undefined;
  readonly #cluster: KafkaCluster;
  readonly #options: GroupMemberOptions;
  readonly #membership: GroupMembership;
  readonly #wakeupNotifier: ChangeNotifier;
  readonly #otherClients: OtherClients;
  readonly #deletedIds: string[];
  /** The interval between heartbeats, in ms. The response to a heartbeat announces a rebalance. */
  readonly #heartbeatInterval: number;
  readonly #stopController = new AbortController();
  readonly #runningLoop: Promise<void>;
  #topics: readonly KafkaTopic[];
  #coordinator: KafkaNode | undefined;
  #generation = -1;
  #mustJoin = true;
  #isDraining = false;
  #hasReportedDraining = false;
  #nextHeartbeatAt = 0;
  /** When the last accepted heartbeat was sent, on the monotonic clock. */
  #lastHeartbeatAt = -Infinity;
  #commitDeadline = Infinity;
  #commitWaiters: PromiseWithResolvers<void>[] = [];
  /**
   * Events that were handled successfully but are not committed yet. If the member loses their partitions, it reports
   * them to the new owners as late successes.
   */
  #uncommittedSuccesses: LateSuccess[] = [];
  #lateSuccesses: LateSuccess[] = [];

  constructor(cluster: KafkaCluster, options: GroupMemberOptions) {
    const { group, lease, topics } = options;
    this.#cluster = cluster;
    this.#options = options;
    this.#topics = topics;
    this.#membership = { group, lease, connections: cluster.connect(), member: "" };
    this.#otherClients = new OtherClients(cluster, this.#membership, topics[0]!.name);
    this.#deletedIds = [...options.deletedIds];
    this.#heartbeatInterval = Math.min(500, lease / 10);
    this.#wakeupNotifier = new ChangeNotifier(cluster.clock, this.#heartbeatInterval);
    this.#runningLoop = this.#run();
    cluster.closed.addEventListener("abort", this.close);
  }

  get isOwnershipCertain(): boolean {
    return !this.#mustJoin && this.#cluster.clock.now() - this.#lastHeartbeatAt < this.#membership.lease / 2;
  }

  get warnings(): readonly string[] {
    return this.#otherClients.warnings;
  }

  /**
   * Resolves when the member has joined the group and has committed the start offsets of new partitions. Also resolves
   * if the member must wait for other clients to leave the group.
   */
  async ready(): Promise<void> {
    const { clock } = this.#cluster;
    for (const deadline = clock.now() + KAFKA_RETRY_TIMEOUT;;) {
      try {
        return await this.save();
      } catch (error) {
        if (!isTransientKafkaError(error) || clock.now() > deadline) throw error;
      }
    }
  }

  update(topics: readonly KafkaTopic[]): void {
    for (const { id } of this.#topics) {
      if (!topics.some((topic) => topic.id === id)) this.#deletedIds.push(id);
    }
    this.#topics = topics;
    this.#mustJoin = true;
    this.#wakeupNotifier.wake();
  }

  save(): Promise<void> {
    const commitWaiter = Promise.withResolvers<void>();
    if (this.#stopController.signal.aborted) return Promise.resolve();
    this.#commitWaiters.push(commitWaiter);
    this.#commitDeadline = 0;
    this.#wakeupNotifier.wake();
    return commitWaiter.promise;
  }

  changed(handled?: { readonly partition: Partition; readonly offset: number }): void {
    if (handled !== undefined) {
      const { partition: { topic, index, lost }, offset } = handled;
      (lost ? this.#lateSuccesses : this.#uncommittedSuccesses).push([topic.id, index, offset]);
    }
    if (this.#commitDeadline !== Infinity) return;
    this.#commitDeadline = this.#cluster.clock.now() + COMMIT_LINGER;
    this.#wakeupNotifier.wake();
  }

  drain(): void {
    this.#isDraining = true;
  }

  async leave(): Promise<void> {
    this.#isDraining = true;
    for (const partition of this.partitions) partition.unclaim();
    try {
      if (this.partitions.some(({ dirty }) => dirty) || this.#uncommittedSuccesses.length > 0) {
        await this.save();
      }
    } finally {
      this.close();
      await this.#runningLoop;
    }
    if (this.#membership.member === "") return;
    await leaveGroup(
      this.#cluster,
      this.#membership,
      this.#coordinator ?? await this.#cluster.coordinator(this.#membership.group),
    );
  }

  /** Stops the member without notifying the server. */
  readonly close = (): void => {
    this.#cluster.closed.removeEventListener("abort", this.close);
    this.#stopController.abort();
    this.#wakeupNotifier.close();
    this.#membership.connections.close();
  };

  async #run(): Promise<void> {
    const { clock } = this.#cluster;
    const { signal } = this.#stopController;
    let [failureCount, failingSince] = [0, 0];
    while (!signal.aborted) {
      const seenWakeupCount = this.#wakeupNotifier.count;
      const waitTime = this.#mustJoin
        ? 0
        : Math.min(this.#nextHeartbeatAt, this.#commitDeadline) - clock.now();
      if (waitTime > 0) {
        await this.#wakeupNotifier.after(seenWakeupCount, { within: waitTime });
        continue;
      }
      try {
        await this.#sendNextRequest(
          this.#coordinator ??= await this.#cluster.coordinator(this.#membership.group),
        );
        failureCount = 0;
        this.problem = undefined;
      } catch (error) {
        if (signal.aborted) break;
        if (REJOIN_ERROR_PATTERN.test(kafkaErrorNameOf(error) ?? "")) {
          if (kafkaErrorNameOf(error) === "UNKNOWN_MEMBER_ID") this.#losePartitions();
          this.#mustJoin = true;
          continue;
        }
        if (failureCount++ === 0) failingSince = clock.now();
        this.#coordinator = undefined;
        this.#nextHeartbeatAt = 0;
        if (!isTransientKafkaError(error) || clock.now() - failingSince > TRANSIENT_FAILURE_TOLERANCE) {
          this.problem = error as Error;
          for (const { reject } of this.#commitWaiters.splice(0)) reject(error);
          this.#options.notify();
        }
        await sleep(clock, retryDelayAfter(failureCount), { signal }).catch(() => {});
      }
    }
    for (const { resolve } of this.#commitWaiters.splice(0)) resolve();
  }

  async #sendNextRequest(node: KafkaNode): Promise<void> {
    const { kafka, clock } = this.#cluster;
    const { group, connections, member } = this.#membership;
    if (this.#mustJoin) return await this.#joinOrWait(node);
    const now = clock.now();
    if (now < this.#nextHeartbeatAt) return await this.#commitOffsets(node);
    const { errorCode } = await connections.send(
      node,
      (connection) => kafka.heartbeatV4.api.async(connection, group, this.#generation, member, null),
    );
    connections.check(errorCode, `stay in the group "${group}"`);
    this.#lastHeartbeatAt = now;
    this.#nextHeartbeatAt = clock.now() + this.#heartbeatInterval;
    this.#mustJoin ||= this.#lateSuccesses.length > 0 || this.#isDraining !== this.#hasReportedDraining ||
      this.partitions.some(({ yielding, taken }) => yielding && taken === 0);
    for (const partition of this.partitions) {
      if (this.#isDraining || !partition.reopen(now)) continue;
      const logFields = { group, partition: partition.index, handlers: partition.taken };
      this.#cluster.log.warn(
        "a partition cannot move while its handlers run, and stays with this member",
        logFields,
      );
      this.#options.notify();
    }
  }

  async #commitOffsets(node: KafkaNode): Promise<void> {
    const dirtyPartitions = this.partitions.filter(({ dirty: dirtyPartitions }) => dirtyPartitions);
    const [waiters, uncommittedSuccesses] = [
      this.#commitWaiters.splice(0),
      this.#uncommittedSuccesses.splice(0),
    ];
    this.#commitDeadline = Infinity;
    const commits = dirtyPartitions.map((partition) => {
      partition.dirty = false;
      return { topic: partition.topic.name, index: partition.index, ...partition.checkpoint() };
    });
    if (commits.some(({ metadata }) => isProgressTruncated(metadata))) {
      this.#cluster.warnOnce(
        `a commit of the group "${this.#membership.group}" has no room for all events that wait: if their partition moves ` +
          "meanwhile, finished events behind them come again",
      );
    }
    try {
      const committer = { ...this.#membership, node, generation: this.#generation };
      if (commits.length > 0) {
        await writeCommits(this.#cluster, commits, committer);
        this.#options.onCommitted();
      }
      for (const { resolve } of waiters) resolve();
    } catch (error) {
      for (const partition of dirtyPartitions) partition.dirty = true;
      this.#commitWaiters = [...waiters, ...this.#commitWaiters];
      this.#uncommittedSuccesses = [...uncommittedSuccesses, ...this.#uncommittedSuccesses];
      this.#commitDeadline = 0;
      throw error;
    }
  }

  async #joinOrWait(node: KafkaNode): Promise<void> {
    if (await this.#otherClients.tryJoin(node, () => this.#joinGroup(node))) return;
    this.#losePartitions();
    for (const { resolve } of this.#commitWaiters.splice(0)) resolve();
    await sleep(this.#cluster.clock, OCCUPIED_GROUP_RETRY_DELAY, { signal: this.#stopController.signal });
  }

  async #joinGroup(node: KafkaNode): Promise<void> {
    this.paused = true;
    for (const partition of this.partitions) partition.unclaim();
    // Ignore a failed commit: the partition then stays with this member, and is committed after the rebalance.
    if (this.partitions.some(({ dirty }) => dirty)) await this.#commitOffsets(node).catch(() => {});
    const topics = this.#topics;
    const busyPartitions = new Set(this.partitions.filter(({ taken, dirty }) => taken > 0 || dirty));
    const claims = topics.map(({ name, id, leaders }) => {
      const ownedPartitions = this.partitions.filter(({ topic }) => topic.id === id);
      const indexesOf = (partitions: Partition[]): number[] => partitions.map(({ index }) => index);
      return {
        topic: name,
        count: leaders.length,
        owned: indexesOf(ownedPartitions),
        busy: indexesOf(ownedPartitions.filter((partition) => busyPartitions.has(partition))),
      };
    });
    const joinRequest = {
      claims,
      draining: this.#isDraining,
      obeysPause: this.#options.obeysPause,
      late: this.#lateSuccesses.slice(-MAX_LATE_SUCCESSES),
    };
    const reportedCount = this.#lateSuccesses.length;
    const { shares, late, generation } = await rebalance(this.#cluster, this.#membership, {
      node,
      application: joinRequest,
    });

    // If this member has missed a generation, it keeps the state of only its busy partitions, because another member
    // may have owned the idle partitions in between.
    const retainedPartitions = this.partitions.filter((partition) =>
      generation === this.#generation + 1 || busyPartitions.has(partition)
    );
    const partitions = await this.#loadPartitions(shares, { topics, retainedPartitions });
    for (const partition of this.partitions) partition.lost = !partitions.includes(partition);
    for (const [id, index, offset] of late) {
      partitions.find((partition) => partition.topic.id === id && partition.index === index)?.settle(offset);
    }
    this.partitions = partitions;
    this.#lateSuccesses.splice(0, reportedCount);
    this.#generation = generation;
    this.#hasReportedDraining = joinRequest.draining;
    this.#mustJoin = this.paused = topics !== this.#topics;
    this.#nextHeartbeatAt = this.#cluster.clock.now() + this.#heartbeatInterval;
    this.#commitDeadline = 0;
    this.#options.notify();
  }

  async #loadPartitions(
    shares: readonly AssignedPartition[],
    { topics, retainedPartitions }: {
      readonly topics: readonly KafkaTopic[];
      readonly retainedPartitions: readonly Partition[];
    },
  ): Promise<Partition[]> {
    const cluster = this.#cluster;
    const { topics: [eventTopic], start } = this.#options;
    const partitions: Partition[] = [];
    // Do not count a current topic as deleted. A topic also appears deleted while a permission is missing, and then
    // comes back with the same id.
    const deletedIds = this.#deletedIds.filter((id) => !topics.some((topic) => topic.id === id));
    let commits;
    for (const { topic: name, index, yielding } of shares) {
      const topic = topics.find((topic) => topic.name === name)!;
      let partition = retainedPartitions.find((candidate) =>
        candidate.topic.id === topic.id && candidate.index === index
      );
      if (partition === undefined) {
        commits ??= withoutStaleCommits(await readCommits(cluster, this.#membership.group), deletedIds);
        const commit = commits.find((candidate) => candidate.topic === name && candidate.index === index);
        const progressRanges = commit && readProgress(topic.id, commit.offset, commit.metadata);
        const nextOffset = commit?.offset ?? (topic.id === eventTopic!.id ? start[index] : 0) ?? 0;
        partition = new Partition({ topic, index, next: nextOffset }, progressRanges);
        partition.dirty = commit === undefined || !isProgressMetadata(commit.metadata, topic.id);
      }
      partitions.push(Object.assign(partition, { yielding }));
    }
    return partitions;
  }

  /** Marks all partitions as lost, because the server has given them to other members. */
  #losePartitions(): void {
    for (const partition of this.partitions) partition.lost = true;
    this.partitions = [];
    this.#lateSuccesses.push(...this.#uncommittedSuccesses.splice(0).slice(-MAX_LATE_SUCCESSES));
    this.#membership.member = "";
    this.#options.notify();
  }
}
