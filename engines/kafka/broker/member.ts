/**
 * The consumer of a subscription on Kafka. An event that awaits a retry stays in its partition, so that the events of a
 * key stay in order.
 *
 * @module
 */

import { type DeadLetter, RefusedMessage } from "../../../runtime/broker/broker.ts";
import {
  ChangeNotifier,
  type InternalMember,
  type Reserved,
  RetryShare,
} from "../../../runtime/broker/create_broker.ts";
import { sleep, type Timer } from "../../../runtime/base/system/clock.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import type { KafkaCluster, KafkaTopic } from "./cluster.ts";
import { isRefusal } from "./connections.ts";
import { PartitionFetcher } from "./feed.ts";
import type { PartitionOwner } from "./owner.ts";
import type { Partition, PartitionEntry } from "./partition.ts";
import { PAUSE_CHECK_INTERVAL, type PauseFlag } from "./pause.ts";
import { messageOfRecord } from "./records.ts";

/** The maximum time between two polls for new partitions and topics, in ms. */
const MAX_TOPIC_POLL_INTERVAL = 5_000;
/** The settings of the topics are checked once in this many polls for new partitions and topics. */
const POLLS_PER_SETTINGS_CHECK = 6;
/** How long a stopping consumer may keep handling older events that newer events have overtaken, in ms. */
const CATCH_UP_TIMEOUT = 3_000;

/** Options of {@link KafkaConsumer}. */
export interface KafkaConsumerOptions {
  /** The topic, as the program names it. */
  readonly topic: string;
  /** The name of the queue, or `undefined` for a subscriber without a queue. */
  readonly queue: string | undefined;
  /** The session timeout, in ms. */
  readonly lease: number;
  /** The Kafka topics that the consumer reads at first. */
  readonly topics: readonly KafkaTopic[];
  /** Fetches the current metadata of the consumer's topics from the server. */
  readonly pollTopics: () => Promise<readonly KafkaTopic[]>;
  /** Returns a warning for each topic setting that an operator has to change. */
  readonly check: () => Promise<readonly string[]>;
  /** Creates the owner of the consumer's partitions. The owner calls `notify` when the partitions change. */
  readonly createOwner: (notify: () => void) => PartitionOwner;
  /** Whether an operator has paused the queue. @default {the consumer cannot be paused} */
  readonly pause?: PauseFlag | undefined;
  /** Stores a dead letter. `source` identifies the event, and is the same for each of its deliveries. */
  readonly storeDeadLetter: (source: string, deadLetter: DeadLetter) => Promise<void>;
}

/** A consumer ({@link Member}) that reads Kafka partitions. */
export class KafkaConsumer implements InternalMember {
  readonly lease: number;
  /**
   * True if groups are named only after their queue. A client other than muon may take over such a group, and would
   * repeat all events after the oldest unfinished event. So the consumer finishes its older events before it stops.
   */
  readonly retiresFromQueue: boolean;
  readonly retryShare: RetryShare = new RetryShare(() => this.#changeNotifier.wake());
  readonly #cluster: KafkaCluster;
  readonly #options: KafkaConsumerOptions;
  readonly #changeNotifier: ChangeNotifier;
  readonly #partitionOwner: PartitionOwner;
  readonly #fetcher: PartitionFetcher;
  #topics: readonly KafkaTopic[];
  #partitions: readonly Partition[] = [];
  /**
   * The timer of the next poll for topics. It is `undefined` while a poll is in progress, and after the consumer has
   * closed.
   */
  #pollTimer: Timer | undefined;
  /** Set by {@link retire}: for each partition, the offset before which events may still begin. */
  #drainEndOffsets: Map<Partition, number> | undefined;
  #catchUpTimer: Timer | undefined;
  #settingWarnings: readonly string[] = [];
  #pollCount = 0;
  #wasDeadLetterRefused = false;
  #wasDeadLetterTooLarge = false;
  #watchedSignal: AbortSignal | undefined;
  #isClosed = false;
  #roundRobinCursor = 0;

  constructor(cluster: KafkaCluster, options: KafkaConsumerOptions) {
    const { topic, queue, lease, topics } = options;
    this.lease = lease;
    this.retiresFromQueue = cluster.address.plainGroups;
    this.#cluster = cluster;
    this.#options = options;
    this.#topics = topics;
    this.#changeNotifier = new ChangeNotifier(cluster.clock, 1_000);
    this.#partitionOwner = options.createOwner(() => this.#onOwnerChanged());
    this.#fetcher = new PartitionFetcher(cluster, {
      partitions: () => this.#partitionOwner.partitions,
      notify: () => {
        if (this.#partitionOwner.partitions.some(({ dirty }) => dirty)) this.#partitionOwner.changed();
        this.#changeNotifier.wake();
      },
      replaced: () => void this.#pollTopics(),
      about: { topic, queue },
    });
    this.#scheduleTopicPoll();
    cluster.closed.addEventListener("abort", this.#close);
  }

  get warnings(): readonly string[] {
    const stuckWarnings = this.#partitionOwner.partitions.some(({ stuck: stuckWarnings }) => stuckWarnings)
      ? ["a partition stands still, because too many of its events wait for dead letters that Kafka refuses"]
      : [];
    return [...this.#partitionOwner.warnings, ...this.#settingWarnings, ...stuckWarnings];
  }

  /**
   * Checks the settings of the consumer's topics, and updates `warnings`. Errors are ignored, because the fetch loop
   * reports an unreachable server.
   */
  async check(): Promise<void> {
    this.#settingWarnings = await this.#options.check().catch(() => this.#settingWarnings);
  }

  async take(count: number, signal: AbortSignal): Promise<readonly Reserved[]> {
    const { clock } = this.#cluster;
    const partitionOwner = this.#partitionOwner;
    if (this.#watchedSignal !== signal) {
      (this.#watchedSignal = signal).addEventListener("abort", () => partitionOwner.drain());
    }
    const { pause } = this.#options;
    if (pause?.isSet) {
      if (this.#drainEndOffsets !== undefined) return [];
      await sleep(clock, PAUSE_CHECK_INTERVAL / 4, { signal }).then(() => pause.refresh(), () => {});
      return [];
    }
    for (let hasWaited = false; !signal.aborted; hasWaited = true) {
      const seenChangeCount = this.#changeNotifier.count;
      const pickedEntries = partitionOwner.paused ? [] : this.#takeReadyEntries(count);
      if (pickedEntries.length > 0) {
        const pendingRefresh = pause?.refresh();
        const reservations = await this.#reserveEntries(pickedEntries, signal);
        if (pendingRefresh !== undefined) await pendingRefresh;
        if (!pause?.isSet) return reservations;
        for (const reservation of reservations) void reservation.release({ begun: false });
        return [];
      }
      const problem = partitionOwner.problem ?? this.#fetcher.problem;
      if (problem !== undefined) throw problem;
      const endOffsets = this.#drainEndOffsets;
      const hasEventsToDrain = (partition: Partition): boolean => {
        const endOffset = endOffsets!.get(partition) ?? 0;
        return partitionOwner.paused
          ? partition.countBefore(endOffset) > 0
          : partition.hungry && partition.next < endOffset;
      };
      if (endOffsets === undefined ? hasWaited : !partitionOwner.partitions.some(hasEventsToDrain)) break;
      const openPartitions = partitionOwner.paused
        ? []
        : partitionOwner.partitions.filter(({ closed }) => !closed);
      await this.#changeNotifier.after(seenChangeCount, {
        within: Math.min(...openPartitions.map(({ due }) => due)) - clock.wall(),
        signal,
      });
    }
    return [];
  }

  /**
   * Only throws the partition owner's problem, if it has one. There is nothing to renew, because the group's heartbeats
   * keep the partitions assigned.
   */
  renew(): void {
    if (this.#partitionOwner.problem !== undefined) throw this.#partitionOwner.problem;
  }

  async retire(): Promise<void> {
    const partitionOwner = this.#partitionOwner;
    if (this.#options.queue === undefined) {
      const endOffsets = await this.#cluster.offsets(this.#topics[0]!, "end");
      this.#drainEndOffsets = new Map(
        partitionOwner.partitions.map((partition) => [partition, endOffsets[partition.index] ?? 0]),
      );
    } else if (this.#drainEndOffsets === undefined) {
      this.#drainEndOffsets = new Map(
        partitionOwner.partitions.map((partition) => [partition, partition.begunUntilOffset]),
      );
      this.#catchUpTimer = this.#cluster.clock.after(CATCH_UP_TIMEOUT, () => {
        this.#drainEndOffsets!.clear();
        partitionOwner.drain();
        this.#changeNotifier.wake();
      });
    }
    this.#changeNotifier.wake();
  }

  async leave(): Promise<number> {
    const { partitions } = this.#partitionOwner;
    this.#close();
    await this.#partitionOwner.leave();
    if (this.#options.queue !== undefined) return 0;
    return partitions.reduce(
      (sum, partition) =>
        sum + partition.countBefore(this.#drainEndOffsets?.get(partition) ?? partition.next),
      0,
    );
  }

  readonly #close = (): void => {
    this.#cluster.closed.removeEventListener("abort", this.#close);
    this.#isClosed = true;
    this.#catchUpTimer?.cancel();
    this.#pollTimer?.cancel();
    this.#pollTimer = undefined;
    this.#fetcher.close();
  };

  /** Takes up to `count` ready events from the partitions, in round-robin order. */
  #takeReadyEntries(count: number): (readonly [Partition, PartitionEntry])[] {
    const now = this.#cluster.clock.wall();
    const openPartitions = this.#partitionOwner.partitions.filter(({ closed }) => !closed);
    const fullPartitions = openPartitions.filter(({ hungry }) => !hungry);
    const pickedEntries: (readonly [Partition, PartitionEntry])[] = [];
    let retryCapacity = this.retryShare.capacity;
    while (pickedEntries.length < count && openPartitions.length > 0) {
      const index = this.#roundRobinCursor++ % openPartitions.length;
      const partition = openPartitions[index]!;
      const end = this.#drainEndOffsets && (this.#drainEndOffsets.get(partition) ?? 0);
      const entry = partition.take(now, end, retryCapacity > 0);
      if (entry === undefined) openPartitions.splice(index, 1);
      else pickedEntries.push([partition, entry]);
      if (entry !== undefined && entry.attempts > 0) retryCapacity--;
    }
    if (fullPartitions.some(({ hungry }) => hungry)) this.#fetcher.wake();
    return pickedEntries;
  }

  /**
   * Commits the attempt counts before the handlers begin, because an event that crashes the process would otherwise be
   * redelivered forever. The commit also proves that this member still owns the partitions. A commit takes several ms,
   * so it also claims the following events, which then need no commit of their own.
   */
  async #reserveEntries(
    pickedEntries: (readonly [Partition, PartitionEntry])[],
    signal: AbortSignal,
  ): Promise<Reserved[]> {
    const areAllClaimed = this.#partitionOwner.isOwnershipCertain &&
      pickedEntries.every(([partition, entry]) => partition.isClaimed(entry));
    const reservations = pickedEntries.map(([partition, entry]) => this.#createReservation(partition, entry));
    if (areAllClaimed) {
      this.#partitionOwner.changed();
      return reservations;
    }
    const claimConfirmations = Array.from(
      new Map(pickedEntries),
      ([partition, last]) => partition.claim(last),
    );
    try {
      await untilAborted(this.#partitionOwner.save(), signal);
      for (const confirmClaim of claimConfirmations) confirmClaim();
      return reservations.filter((_, i) => !pickedEntries[i]![0].lost);
    } catch (error) {
      for (const reservation of reservations) void reservation.release({ begun: false });
      if (signal.aborted) return [];
      throw error;
    }
  }

  #createReservation(partition: Partition, entry: PartitionEntry): Reserved {
    const { topic, queue } = this.#options;
    const { clock, address: { envelope } } = this.#cluster;
    const partitionOwner = this.#partitionOwner;
    const { record, attempts: previousAttempts, interrupted: wasInterrupted } = entry;
    const message = messageOfRecord(topic, partition, record, envelope);
    const attempt = previousAttempts + 1;
    const position = `${partition.topic.id}/${partition.index}/${record.offset}`;
    const countAttempt = (): void => {
      entry.attempts = attempt;
      entry.interrupted = partition.dirty = true;
    };
    const reportOutcome = (isHandled: boolean): void => {
      partitionOwner.changed(isHandled ? { partition, offset: record.offset } : undefined);
      this.#changeNotifier.wake();
    };
    const postponeEntry = (due: number): void => {
      partition.postpone(entry, due);
      reportOutcome(false);
    };
    let isDeadLetterRefused = false;
    if (!wasInterrupted) countAttempt();
    partition.dirty = true;
    return {
      topic,
      message,
      attempt,
      position,
      begin: wasInterrupted ? () => (countAttempt(), partitionOwner.save()) : undefined,
      done: () => {
        partition.finish(entry);
        reportOutcome(true);
        // If the event had been interrupted before, commit its success immediately, because the next interrupted event
        // may crash the process.
        if (wasInterrupted && previousAttempts > 0) return partitionOwner.save();
      },
      retry: (delay) => {
        entry.interrupted = false;
        postponeEntry(clock.wall() + delay);
      },
      postpone: (delay) => {
        entry.attempts = previousAttempts;
        entry.interrupted = false;
        postponeEntry(clock.wall() + delay);
      },
      giveUp: async (reason, attempts = Math.max(1, entry.attempts)) => {
        // If the partition is lost, leave the event to the new owner, unless its dead letter was refused earlier: a
        // refused dead letter must not be reported as stored. The new owner writes the dead letter under the same key.
        if (partition.lost && !isDeadLetterRefused) return;
        try {
          const deadLetter = { topic, queue, message, attempts, reason, time: clock.wall() };
          if (!entry.settled) {
            await this.#storeDeadLetter(position, deadLetter, { wasRefused: isDeadLetterRefused });
          }
        } catch (error) {
          if (!isDeadLetterRefused && (isRefusal(error) || error instanceof RefusedMessage)) {
            isDeadLetterRefused = true;
            // Do not count this attempt. Otherwise the next delivery could store the dead letter without the reason of
            // the failure.
            entry.attempts = previousAttempts;
            partition.refuse(entry);
            reportOutcome(false);
          }
          throw error;
        }
        partition.finish(entry);
        reportOutcome(true);
        await partitionOwner.save();
      },
      release: ({ begun }) => {
        entry.attempts = begun ? attempt : previousAttempts;
        entry.interrupted = wasInterrupted && !begun;
        postponeEntry(0);
      },
    };
  }

  /**
   * Stores a dead letter. The first success after a refusal resumes the events that were postponed because their dead
   * letters were refused.
   */
  async #storeDeadLetter(
    position: string,
    deadLetter: DeadLetter,
    { wasRefused }: { readonly wasRefused: boolean },
  ): Promise<void> {
    try {
      await this.#options.storeDeadLetter(position, deadLetter);
    } catch (error) {
      this.#wasDeadLetterRefused ||= isRefusal(error);
      this.#wasDeadLetterTooLarge ||= error instanceof RefusedMessage;
      throw error;
    }
    // Assume a raised size limit only if this dead letter had been refused before. Storing a small dead letter proves
    // nothing about the limit.
    const isLimitRaised = this.#wasDeadLetterTooLarge && wasRefused;
    if (!this.#wasDeadLetterRefused && !isLimitRaised) return;
    this.#wasDeadLetterTooLarge = false;
    this.#wasDeadLetterRefused = false;
    for (const partition of this.#partitionOwner.partitions) partition.resumeRefused();
  }

  #onOwnerChanged(): void {
    const { partitions } = this.#partitionOwner;
    if (partitions.some((partition) => !this.#partitions.includes(partition))) this.#fetcher.restart();
    else this.#fetcher.wake();
    this.#partitions = partitions;
    this.#changeNotifier.wake();
  }

  #scheduleTopicPoll(): void {
    if (!this.#isClosed) {
      this.#pollTimer = this.#cluster.clock.after(
        Math.min(MAX_TOPIC_POLL_INTERVAL, this.lease),
        () => void this.#pollTopics(),
      );
    }
  }

  async #pollTopics(): Promise<void> {
    if (this.#pollTimer === undefined) return;
    this.#pollTimer.cancel();
    this.#pollTimer = undefined;
    // Ignore errors, because the fetch loop reports an unreachable server.
    const topics = await this.#options.pollTopics().catch(() => this.#topics);
    const fingerprintOf = (topics: readonly KafkaTopic[]): string =>
      topics.map((t) => `${t.id} ${t.leaders.length}`).join();
    if (topics[0]!.id !== this.#topics[0]!.id) {
      const { topic, queue } = this.#options;
      this.#cluster.log.error("the topic was deleted with its events, and is read from its new beginning", {
        topic,
        queue,
      });
    }
    if (fingerprintOf(topics) !== fingerprintOf(this.#topics)) {
      this.#partitionOwner.update(this.#topics = topics);
      this.#onOwnerChanged();
    }
    if (++this.#pollCount % POLLS_PER_SETTINGS_CHECK === 0) void this.check();
    this.#scheduleTopicPoll();
  }
}
