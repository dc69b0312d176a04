/**
 * A subscription on Kafka. Retries wait in its partitions, so that the order of a key holds.
 *
 * @module
 */

import { type DeadLetter, RefusedMessage } from "../../../runtime/broker/broker.ts";
import { Changes } from "../../../runtime/broker/changes.ts";
import type { Member, Reserved } from "../../../runtime/broker/member.ts";
import type { Timer } from "../../../runtime/system/clock.ts";
import { untilAborted } from "../../../runtime/util/async.ts";
import type { Cluster, Topic } from "./cluster.ts";
import { isRefusal } from "./connections.ts";
import { Feed } from "./feed.ts";
import type { Owner } from "./owner.ts";
import type { Entry, Partition } from "./partition.ts";
import { messageFrom } from "./records.ts";

/** Longest time between two looks for new partitions and topics, in ms. */
const LOOK = 5_000;
/** Every so many looks also check the settings of the topics. */
const LOOKS_PER_CHECK = 6;
/** How long a member that stops may go on with the events that later ones have overtaken, in ms. */
const CATCH_UP = 3_000;

/** Options of {@link KafkaMember}. */
export interface MemberOptions {
  /** The topic, as the program names it. */
  readonly topic: string;
  /** The queue. */
  readonly queue: string | undefined;
  /** The session timeout, in ms. */
  readonly lease: number;
  /** Kafka's topics that it reads at first. */
  readonly topics: readonly Topic[];
  /** Asks the server for them again. */
  readonly look: () => Promise<readonly Topic[]>;
  /** Returns the settings of topics that an operator has to change. */
  readonly check: () => Promise<readonly string[]>;
  /** Creates the owner of its partitions, which calls `notify` when they change. */
  readonly own: (notify: () => void) => Owner;
  /** Stores a dead letter. `source` is the same for each delivery of an event. */
  readonly bury: (source: string, letter: DeadLetter) => Promise<void>;
}

/** A {@link Member} that reads partitions. */
export class KafkaMember implements Member {
  readonly lease: number;
  /** Another client may follow in a plain group, and would repeat all events after the oldest one that is not done. */
  readonly retiresFromQueue: boolean;
  readonly #cluster: Cluster;
  readonly #options: MemberOptions;
  readonly #changes: Changes;
  readonly #owner: Owner;
  readonly #feed: Feed;
  #topics: readonly Topic[];
  #partitions: readonly Partition[] = [];
  /** The timer of the next look. `undefined`: one is under way, or it has left. */
  #timer: Timer | undefined;
  /** Once it has retired, the offsets before which events may still begin. */
  #ends: Map<Partition, number> | undefined;
  #catchUp: Timer | undefined;
  #risks: readonly string[] = [];
  #looks = 0;
  #lettersRefused = false;
  #lettersTooLarge = false;
  #watched: AbortSignal | undefined;
  #closed = false;
  #turn = 0;

  constructor(cluster: Cluster, options: MemberOptions) {
    const { topic, queue, lease, topics } = options;
    this.lease = lease;
    this.retiresFromQueue = cluster.address.plainGroups;
    this.#cluster = cluster;
    this.#options = options;
    this.#topics = topics;
    this.#changes = new Changes(cluster.clock, 1_000);
    this.#owner = options.own(() => this.#ownerChanged());
    this.#feed = new Feed(cluster, {
      partitions: () => this.#owner.partitions,
      notify: () => {
        if (this.#owner.partitions.some(({ dirty }) => dirty)) this.#owner.changed();
        this.#changes.wake();
      },
      replaced: () => void this.#look(),
      about: { topic, queue },
    });
    this.#lookLater();
    cluster.closed.addEventListener("abort", this.#close);
  }

  get warnings(): readonly string[] {
    const stuck = this.#owner.partitions.some(({ stuck }) => stuck)
      ? ["a partition stands still, because too many of its events wait for dead letters that Kafka refuses"]
      : [];
    return [...this.#owner.warnings, ...this.#risks, ...stuck];
  }

  /** Checks the settings of its topics, for `warnings`. The feed reports a server that is away. */
  async check(): Promise<void> {
    this.#risks = await this.#options.check().catch(() => this.#risks);
  }

  async take(count: number, signal: AbortSignal): Promise<readonly Reserved[]> {
    const { clock } = this.#cluster;
    const owner = this.#owner;
    if (this.#watched !== signal) (this.#watched = signal).addEventListener("abort", () => owner.drain());
    for (let waited = false; !signal.aborted; waited = true) {
      const seen = this.#changes.count;
      const picked = owner.paused ? [] : this.#pick(count);
      if (picked.length > 0) return await this.#reserve(picked, signal);
      const problem = owner.problem ?? this.#feed.problem;
      if (problem !== undefined) throw problem;
      const ends = this.#ends;
      const behind = (partition: Partition): boolean => {
        const end = ends!.get(partition) ?? 0;
        return owner.paused ? partition.countBefore(end) > 0 : partition.hungry && partition.next < end;
      };
      if (ends === undefined ? waited : !owner.partitions.some(behind)) break;
      const open = owner.paused ? [] : owner.partitions.filter(({ closed }) => !closed);
      await this.#changes.after(seen, {
        within: Math.min(...open.map(({ due }) => due)) - clock.wall(),
        signal,
      });
    }
    return [];
  }

  /** The heartbeats of the group keep the partitions. */
  renew(): void {
    if (this.#owner.problem !== undefined) throw this.#owner.problem;
  }

  async retire(): Promise<void> {
    const owner = this.#owner;
    if (this.#options.queue === undefined) {
      const ends = await this.#cluster.offsets(this.#topics[0]!, "end");
      this.#ends = new Map(owner.partitions.map((partition) => [partition, ends[partition.index] ?? 0]));
    } else if (this.#ends === undefined) {
      this.#ends = new Map(owner.partitions.map((partition) => [partition, partition.begun]));
      this.#catchUp = this.#cluster.clock.after(CATCH_UP, () => {
        this.#ends!.clear();
        owner.drain();
        this.#changes.wake();
      });
    }
    this.#changes.wake();
  }

  async leave(): Promise<number> {
    const { partitions } = this.#owner;
    this.#close();
    await this.#owner.leave();
    if (this.#options.queue !== undefined) return 0;
    return partitions.reduce((sum, one) => sum + one.countBefore(this.#ends?.get(one) ?? one.next), 0);
  }

  readonly #close = (): void => {
    this.#cluster.closed.removeEventListener("abort", this.#close);
    this.#closed = true;
    this.#catchUp?.cancel();
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#feed.close();
  };

  /** Takes from the partitions in turn. */
  #pick(count: number): (readonly [Partition, Entry])[] {
    const now = this.#cluster.clock.wall();
    const open = this.#owner.partitions.filter(({ closed }) => !closed);
    const full = open.filter(({ hungry }) => !hungry);
    const picked: (readonly [Partition, Entry])[] = [];
    while (picked.length < count && open.length > 0) {
      const at = this.#turn++ % open.length;
      const partition = open[at]!;
      const entry = partition.take(now, this.#ends && (this.#ends.get(partition) ?? 0));
      if (entry === undefined) open.splice(at, 1);
      else picked.push([partition, entry]);
    }
    if (full.some(({ hungry }) => hungry)) this.#feed.wake();
    return picked;
  }

  /**
   * Commits the attempts before their handlers begin, or an event that crashes the process would come for ever. The
   * commit also proves that the partitions are still this member's. It takes several ms, so it claims further events.
   */
  async #reserve(picked: (readonly [Partition, Entry])[], signal: AbortSignal): Promise<Reserved[]> {
    const claimed = this.#owner.certain && picked.every(([partition, entry]) => partition.isClaimed(entry));
    const all = picked.map(([partition, entry]) => this.#reservation(partition, entry));
    if (claimed) {
      this.#owner.changed();
      return all;
    }
    const claims = Array.from(new Map(picked), ([partition, last]) => partition.claim(last));
    try {
      await untilAborted(this.#owner.save(), signal);
      for (const stored of claims) stored();
      return all.filter((_, i) => !picked[i]![0].lost);
    } catch (error) {
      for (const reserved of all) void reserved.release({ begun: false });
      if (signal.aborted) return [];
      throw error;
    }
  }

  #reservation(partition: Partition, entry: Entry): Reserved {
    const { topic, queue } = this.#options;
    const { clock, address: { envelope } } = this.#cluster;
    const owner = this.#owner;
    const { record, attempts: before, interrupted: suspect } = entry;
    const message = messageFrom(topic, partition, record, envelope);
    const attempt = before + 1;
    const position = `${partition.topic.id}/${partition.index}/${record.offset}`;
    const count = (): void => {
      entry.attempts = attempt;
      entry.interrupted = partition.dirty = true;
    };
    const ended = (handled: boolean): void => {
      owner.changed(handled ? { partition, offset: record.offset } : undefined);
      this.#changes.wake();
    };
    const postpone = (due: number): void => {
      partition.postpone(entry, due);
      ended(false);
    };
    let refused = false;
    if (!suspect) count();
    partition.dirty = true;
    return {
      topic,
      message,
      attempt,
      position,
      begin: suspect ? () => (count(), owner.save()) : undefined,
      done: () => {
        partition.finish(entry);
        ended(true);
        // The next suspect may crash the process.
        if (suspect && before > 0) return owner.save();
      },
      retry: (delay) => {
        entry.interrupted = false;
        postpone(clock.wall() + delay);
      },
      postpone: (delay) => {
        entry.attempts = before;
        entry.interrupted = false;
        postpone(clock.wall() + delay);
      },
      giveUp: async (reason, attempts = Math.max(1, entry.attempts)) => {
        // A refused letter must not pass for stored when its partition moves. The next owner writes it under the same key.
        if (partition.lost && !refused) return;
        try {
          const letter = { topic, queue, message, attempts, reason, time: clock.wall() };
          if (!entry.settled) await this.#bury(position, letter, { wasRefused: refused });
        } catch (error) {
          if (!refused && (isRefusal(error) || error instanceof RefusedMessage)) {
            refused = true;
            // If the attempt counted, the next delivery could store the letter without its reason.
            entry.attempts = before;
            partition.refuse(entry);
            ended(false);
          }
          throw error;
        }
        partition.finish(entry);
        ended(true);
        await owner.save();
      },
      release: ({ begun }) => {
        entry.attempts = begun ? attempt : before;
        entry.interrupted = suspect && !begun;
        postpone(0);
      },
    };
  }

  /** Stores a dead letter. The first success after a refusal brings back the events that were put off meanwhile. */
  async #bury(
    position: string,
    letter: DeadLetter,
    { wasRefused }: { readonly wasRefused: boolean },
  ): Promise<void> {
    try {
      await this.#options.bury(position, letter);
    } catch (error) {
      this.#lettersRefused ||= isRefusal(error);
      this.#lettersTooLarge ||= error instanceof RefusedMessage;
      throw error;
    }
    // A small letter says nothing about the limit of size.
    const isLimitRaised = this.#lettersTooLarge && wasRefused;
    if (!this.#lettersRefused && !isLimitRaised) return;
    this.#lettersTooLarge = false;
    this.#lettersRefused = false;
    for (const partition of this.#owner.partitions) partition.resumeRefused();
  }

  #ownerChanged(): void {
    const { partitions } = this.#owner;
    if (partitions.some((partition) => !this.#partitions.includes(partition))) this.#feed.restart();
    else this.#feed.wake();
    this.#partitions = partitions;
    this.#changes.wake();
  }

  #lookLater(): void {
    if (!this.#closed) {
      this.#timer = this.#cluster.clock.after(Math.min(LOOK, this.lease), () => void this.#look());
    }
  }

  async #look(): Promise<void> {
    if (this.#timer === undefined) return;
    this.#timer.cancel();
    this.#timer = undefined;
    // The feed reports a server that is away.
    const topics = await this.#options.look().catch(() => this.#topics);
    const shapeOf = (topics: readonly Topic[]): string =>
      topics.map((t) => `${t.id} ${t.leaders.length}`).join();
    if (topics[0]!.id !== this.#topics[0]!.id) {
      const { topic, queue } = this.#options;
      this.#cluster.log.error("the topic was deleted with its events, and is read from its new beginning", {
        topic,
        queue,
      });
    }
    if (shapeOf(topics) !== shapeOf(this.#topics)) {
      this.#owner.update(this.#topics = topics);
      this.#ownerChanged();
    }
    if (++this.#looks % LOOKS_PER_CHECK === 0) void this.check();
    this.#lookLater();
  }
}
