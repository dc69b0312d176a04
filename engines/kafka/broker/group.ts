/**
 * A member of a consumer group: it joins, sends heartbeats and commits, one after the other.
 *
 * A partition moves only while none of its handlers runs, so a rebalance interrupts and repeats nothing.
 *
 * @module
 */

import { Changes } from "../../../runtime/broker/changes.ts";
import { sleep } from "../../../runtime/system/clock.ts";
import type { Share } from "./assign.ts";
import { type Cluster, PATIENCE, pauseAfter, type Topic } from "./cluster.ts";
import { readCommits, withoutStale, writeCommits } from "./commits.ts";
import { isPassing, kindOf, type Node } from "./connections.ts";
import { OtherClients } from "./other_clients.ts";
import type { Owner } from "./owner.ts";
import { Partition } from "./partition.ts";
import { isCutOff, isProgress, readProgress } from "./progress.ts";
import { type LateSuccess, leaveGroup, rebalance, type Seat } from "./rebalance.ts";

/** How long results may wait for a commit that is needed anyway, in ms. */
const LINGER = 20;
/** How long requests may fail before that is a problem, in ms. */
export const TOLERANCE = 3_000;
/** Pause between the tries to join a group that other clients use, in ms. */
const OCCUPIED = 1_000;
/** Most late successes that are passed on. */
const LATE = 1_024;
/** Errors that ask a member to join. */
const REJOIN = /^(REBALANCE_IN_PROGRESS|ILLEGAL_GENERATION|MEMBER_ID_REQUIRED|UNKNOWN_MEMBER_ID)$/;

/** Options of {@link GroupMember}. */
export interface GroupOptions {
  /** The group. */
  readonly group: string;
  /** The topics of the queue. The first has its events. */
  readonly topics: readonly Topic[];
  /** Where the partitions of the first topic begin if they have no commit. Others begin with their oldest event. */
  readonly start: readonly number[];
  /** The ids of deleted topics that had the name of the first topic. */
  readonly deletedIds: readonly string[];
  /** Called after each commit. */
  readonly committed: () => void;
  /** The session timeout, in ms. */
  readonly lease: number;
  /** Called when partitions, `paused` or `problem` have changed. */
  readonly notify: () => void;
}

/** The {@link Owner} of a queue's partitions. */
export class GroupMember implements Owner {
  partitions: readonly Partition[] = [];
  paused = true;
  problem: Error | undefined;
  readonly #cluster: Cluster;
  readonly #options: GroupOptions;
  readonly #seat: Seat;
  readonly #work: Changes;
  readonly #others: OtherClients;
  readonly #deletedIds: string[];
  /** Pause between heartbeats, in ms. Their responses announce a rebalance. */
  readonly #pulse: number;
  readonly #stop = new AbortController();
  readonly #loop: Promise<void>;
  #topics: readonly Topic[];
  #node: Node | undefined;
  #generation = -1;
  #mustJoin = true;
  #draining = false;
  #toldDraining = false;
  #nextBeat = 0;
  /** When the last heartbeat that was accepted was sent. */
  #lastBeat = -Infinity;
  #commitBy = Infinity;
  #waiting: PromiseWithResolvers<void>[] = [];
  /** Successes that are not committed. They become late if the partitions are lost. */
  #unsaved: LateSuccess[] = [];
  #late: LateSuccess[] = [];

  constructor(cluster: Cluster, options: GroupOptions) {
    const { group, lease, topics } = options;
    this.#cluster = cluster;
    this.#options = options;
    this.#topics = topics;
    this.#seat = { group, lease, connections: cluster.connect(), member: "" };
    this.#others = new OtherClients(cluster, this.#seat, topics[0]!.name);
    this.#deletedIds = [...options.deletedIds];
    this.#pulse = Math.min(500, lease / 10);
    this.#work = new Changes(cluster.clock, this.#pulse);
    this.#loop = this.#run();
    cluster.closed.addEventListener("abort", this.close);
  }

  get certain(): boolean {
    return !this.#mustJoin && this.#cluster.clock.now() - this.#lastBeat < this.#seat.lease / 2;
  }

  get warnings(): readonly string[] {
    return this.#others.warnings;
  }

  /** Resolves when it has joined and has committed where new partitions begin, or when it waits for other clients. */
  async ready(): Promise<void> {
    const { clock } = this.#cluster;
    for (const until = clock.now() + PATIENCE;;) {
      try {
        return await this.save();
      } catch (error) {
        if (!isPassing(error) || clock.now() > until) throw error;
      }
    }
  }

  update(topics: readonly Topic[]): void {
    for (const { id } of this.#topics) {
      if (!topics.some((topic) => topic.id === id)) this.#deletedIds.push(id);
    }
    this.#topics = topics;
    this.#mustJoin = true;
    this.#work.wake();
  }

  save(): Promise<void> {
    const saved = Promise.withResolvers<void>();
    if (this.#stop.signal.aborted) return Promise.resolve();
    this.#waiting.push(saved);
    this.#commitBy = 0;
    this.#work.wake();
    return saved.promise;
  }

  changed(handled?: { readonly partition: Partition; readonly offset: number }): void {
    if (handled !== undefined) {
      const { partition: { topic, index, lost }, offset } = handled;
      (lost ? this.#late : this.#unsaved).push([topic.id, index, offset]);
    }
    if (this.#commitBy !== Infinity) return;
    this.#commitBy = this.#cluster.clock.now() + LINGER;
    this.#work.wake();
  }

  drain(): void {
    this.#draining = true;
  }

  async leave(): Promise<void> {
    this.#draining = true;
    for (const partition of this.partitions) partition.unclaim();
    try {
      if (this.partitions.some(({ dirty }) => dirty) || this.#unsaved.length > 0) await this.save();
    } finally {
      this.close();
      await this.#loop;
    }
    if (this.#seat.member === "") return;
    await leaveGroup(
      this.#cluster,
      this.#seat,
      this.#node ?? await this.#cluster.coordinator(this.#seat.group),
    );
  }

  /** Stops without a word to the server. */
  readonly close = (): void => {
    this.#cluster.closed.removeEventListener("abort", this.close);
    this.#stop.abort();
    this.#work.close();
    this.#seat.connections.close();
  };

  async #run(): Promise<void> {
    const { clock } = this.#cluster;
    const { signal } = this.#stop;
    let [failed, since] = [0, 0];
    while (!signal.aborted) {
      const seen = this.#work.count;
      const within = this.#mustJoin ? 0 : Math.min(this.#nextBeat, this.#commitBy) - clock.now();
      if (within > 0) {
        await this.#work.after(seen, { within });
        continue;
      }
      try {
        await this.#step(this.#node ??= await this.#cluster.coordinator(this.#seat.group));
        failed = 0;
        this.problem = undefined;
      } catch (error) {
        if (signal.aborted) break;
        if (REJOIN.test(kindOf(error) ?? "")) {
          if (kindOf(error) === "UNKNOWN_MEMBER_ID") this.#lose();
          this.#mustJoin = true;
          continue;
        }
        if (failed++ === 0) since = clock.now();
        this.#node = undefined;
        this.#nextBeat = 0;
        if (!isPassing(error) || clock.now() - since > TOLERANCE) {
          this.problem = error as Error;
          for (const { reject } of this.#waiting.splice(0)) reject(error);
          this.#options.notify();
        }
        await sleep(clock, pauseAfter(failed), { signal }).catch(() => {});
      }
    }
    for (const { resolve } of this.#waiting.splice(0)) resolve();
  }

  async #step(node: Node): Promise<void> {
    const { kafka, clock } = this.#cluster;
    const { group, connections, member } = this.#seat;
    if (this.#mustJoin) return await this.#joinOrWait(node);
    const now = clock.now();
    if (now < this.#nextBeat) return await this.#commit(node);
    const { errorCode } = await connections.send(
      node,
      (to) => kafka.heartbeatV4.api.async(to, group, this.#generation, member, null),
    );
    connections.check(errorCode, `stay in the group "${group}"`);
    this.#lastBeat = now;
    this.#nextBeat = clock.now() + this.#pulse;
    this.#mustJoin ||= this.#late.length > 0 || this.#draining !== this.#toldDraining ||
      this.partitions.some(({ yielding, taken }) => yielding && taken === 0);
    for (const partition of this.partitions) {
      if (this.#draining || !partition.reopen(now)) continue;
      const about = { group, partition: partition.index, handlers: partition.taken };
      this.#cluster.log.warn(
        "a partition cannot move while its handlers run, and stays with this member",
        about,
      );
      this.#options.notify();
    }
  }

  async #commit(node: Node): Promise<void> {
    const dirty = this.partitions.filter(({ dirty }) => dirty);
    const [waiting, unsaved] = [this.#waiting.splice(0), this.#unsaved.splice(0)];
    this.#commitBy = Infinity;
    const commits = dirty.map((partition) => {
      partition.dirty = false;
      return { topic: partition.topic.name, index: partition.index, ...partition.checkpoint() };
    });
    if (commits.some(({ metadata }) => isCutOff(metadata))) {
      this.#cluster.warnOnce(
        `a commit of the group "${this.#seat.group}" has no room for all events that wait: if their partition moves ` +
          "meanwhile, finished events behind them come again",
      );
    }
    try {
      const by = { ...this.#seat, node, generation: this.#generation };
      if (commits.length > 0) {
        await writeCommits(this.#cluster, commits, by);
        this.#options.committed();
      }
      for (const { resolve } of waiting) resolve();
    } catch (error) {
      for (const partition of dirty) partition.dirty = true;
      this.#waiting = [...waiting, ...this.#waiting];
      this.#unsaved = [...unsaved, ...this.#unsaved];
      this.#commitBy = 0;
      throw error;
    }
  }

  async #joinOrWait(node: Node): Promise<void> {
    if (await this.#others.tryJoin(node, () => this.#join(node))) return;
    this.#lose();
    for (const { resolve } of this.#waiting.splice(0)) resolve();
    await sleep(this.#cluster.clock, OCCUPIED, { signal: this.#stop.signal });
  }

  async #join(node: Node): Promise<void> {
    this.paused = true;
    for (const partition of this.partitions) partition.unclaim();
    // A partition that cannot be committed now stays with this member, and is committed after the rebalance.
    if (this.partitions.some(({ dirty }) => dirty)) await this.#commit(node).catch(() => {});
    const topics = this.#topics;
    const busy = new Set(this.partitions.filter(({ taken, dirty }) => taken > 0 || dirty));
    const claims = topics.map(({ name, id, leaders }) => {
      const own = this.partitions.filter(({ topic }) => topic.id === id);
      const indexes = (partitions: Partition[]): number[] => partitions.map(({ index }) => index);
      return {
        topic: name,
        count: leaders.length,
        owned: indexes(own),
        busy: indexes(own.filter((p) => busy.has(p))),
      };
    });
    const application = { claims, draining: this.#draining, late: this.#late.slice(-LATE) };
    const told = this.#late.length;
    const { shares, late, generation } = await rebalance(this.#cluster, this.#seat, { node, application });

    // In a generation that this member has missed, another may have had its idle partitions.
    const kept = this.partitions.filter((partition) =>
      generation === this.#generation + 1 || busy.has(partition)
    );
    const partitions = await this.#load(shares, { topics, kept });
    for (const partition of this.partitions) partition.lost = !partitions.includes(partition);
    for (const [id, index, offset] of late) {
      partitions.find((partition) => partition.topic.id === id && partition.index === index)?.settle(offset);
    }
    this.partitions = partitions;
    this.#late.splice(0, told);
    this.#generation = generation;
    this.#toldDraining = application.draining;
    this.#mustJoin = this.paused = topics !== this.#topics;
    this.#nextBeat = this.#cluster.clock.now() + this.#pulse;
    this.#commitBy = 0;
    this.#options.notify();
  }

  async #load(
    shares: readonly Share[],
    { topics, kept }: { readonly topics: readonly Topic[]; readonly kept: readonly Partition[] },
  ): Promise<Partition[]> {
    const cluster = this.#cluster;
    const { topics: [first], start } = this.#options;
    const partitions: Partition[] = [];
    // A topic also seems deleted while a right is missing, and then comes back with its id.
    const deletedIds = this.#deletedIds.filter((id) => !topics.some((topic) => topic.id === id));
    let commits;
    for (const { topic: name, index, yielding } of shares) {
      const topic = topics.find((topic) => topic.name === name)!;
      let partition = kept.find((one) => one.topic.id === topic.id && one.index === index);
      if (partition === undefined) {
        commits ??= withoutStale(await readCommits(cluster, this.#seat.group), deletedIds);
        const commit = commits.find((one) => one.topic === name && one.index === index);
        const runs = commit && readProgress(topic.id, commit.offset, commit.metadata);
        const next = commit?.offset ?? (topic.id === first!.id ? start[index] : 0) ?? 0;
        partition = new Partition({ topic, index, next }, runs);
        partition.dirty = commit === undefined || !isProgress(commit.metadata, topic.id);
      }
      partitions.push(Object.assign(partition, { yielding }));
    }
    return partitions;
  }

  /** The server has given the partitions to others. */
  #lose(): void {
    for (const partition of this.partitions) partition.lost = true;
    this.partitions = [];
    this.#late.push(...this.#unsaved.splice(0).slice(-LATE));
    this.#seat.member = "";
    this.#options.notify();
  }
}
