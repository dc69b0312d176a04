/**
 * What the outboxes in SQLite, PostgreSQL and MySQL share, as their relays use them. `rows.ts` describes the rows.
 *
 * @module
 */

import type { ScheduledMessage, ScheduledQuery } from "../../../runtime/broker/scheduled.ts";
import { ANY_BROKER } from "../../../runtime/model/event.ts";
import type { Clock } from "../../../runtime/system/clock.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import type { Platform } from "../../../runtime/system/platform.ts";
import { BrokerAliases, type BrokerNotes, OVERDUE, type OwnBroker } from "../broker_aliases.ts";
import type { EventName } from "../outbox_entries.ts";
import {
  type Backlog,
  BATCH,
  type Found,
  type OutboxEntry,
  type OutboxStore,
  type PageOptions,
  type Relayed,
  type RelaySource,
} from "../outbox_store.ts";
import type { WaitingEvent } from "../waiting_event.ts";
import { advanceTimer, countEvents, findTimers, moveEvents, timeOf } from "./backlog.ts";
import { isLate } from "./borrowed_pool.ts";
import { notedIdsIn } from "./broker_notes.ts";
import type { ClientTrial, TrialSubject } from "./client_trial.ts";
import { LaneFinder } from "./lane_finder.ts";
import { LossDetector } from "./loss_detector.ts";
import { readOverview } from "./overview.ts";
import { LARGEST_PAGE, oldestIn, type PageQuery } from "./pages.ts";
import {
  COMMON_LANE,
  HAS_NAMESPACE,
  IS_UNMARKED,
  laneOf,
  leftMarkOf,
  markOf,
  type Row,
  type Statement,
} from "./rows.ts";
import { SqlSamples } from "./samples.ts";
import { type Expressions, PAGE, type SqlTable, type Update, updateAll } from "./sql_table.ts";
import type { Writer } from "./writer.ts";

/** The pause between two checks of the tables and their rows: `least` ms, and so many times the wait for a connection. */
const INSPECTION = { least: 5_000, times: 20 };

/** The owner of a broker's lease while its lanes are published. No earlier release has this name. */
export const ALL_LANES = "lanes";

/** What an outbox uses of its process. */
export interface SqlOutboxOptions {
  /** The clock of the process. */
  readonly clock: Clock;
  /** Gets losses and warnings about the set-up. */
  readonly log: Logger;
  /** Lets other work run. */
  readonly platform: Pick<Platform, "endOfTurn">;
  /** The namespace of the process. Others may use the same tables. */
  readonly namespace: string | undefined;
  /** Any text that no other process uses. */
  readonly owner: string;
  /** Returns the name of the process's broker. */
  readonly brokerName: () => string;
  /** That broker, if it can have an id. @default {only its name identifies it} */
  readonly broker?: OwnBroker | undefined;
  /** The names of the process's services. */
  readonly services: readonly string[];
  /** Those of these services that write to a lane of their own. @default {none} */
  readonly withLanes?: readonly string[];
  /** Checks the client before its first statement. @default {the client is trusted} */
  readonly trial?: ClientTrial | undefined;
  /** The program's database, which the trial names if it refuses the client. @default {the client has no name} */
  readonly database?: unknown;
  /** Starts a relay for the lane of a service. The relay runs until the outbox closes. */
  readonly startRelay: (lane: RelaySource) => void;
}

/**
 * The leases that a relay needs. Earlier releases publish all events of a broker under the broker's lease. So the relays
 * of the broker's lanes share that lease, under the name {@link ALL_LANES}, and each has a lease of its own lane.
 */
export interface LaneLease {
  /** The name of the lease that only one process has. It begins with `shared` and a space. */
  readonly own: string;
  /** The name of the broker's lease, which ends with the last lease of its lanes. @default {there is none} */
  readonly shared?: string;
}

/** The marks that {@link SqlOutbox.admit} works with. */
export type AdmittedMarks = Readonly<Record<"lane" | "after" | "due", string>>;

/** The common lane of an outbox in SQL. It starts further relays for the lanes of services. */
export abstract class SqlOutbox implements OutboxStore, SqlTable, BrokerNotes {
  readonly namespace: string | undefined;
  readonly sql: Expressions;
  readonly largestPage: number = LARGEST_PAGE;
  /** Must be told of missing tables. */
  protected readonly losses: LossDetector;
  readonly #options: SqlOutboxOptions;
  readonly #ownLanes: readonly string[];
  readonly #finder: LaneFinder;
  readonly #aliases: BrokerAliases;
  /** What wakes each relay, by the id of its lane. */
  readonly #watchers = new Map<string, () => void>();
  #adopted = false;
  /** The last check of the tables, unless something has failed since. */
  #prepared: Promise<void> | undefined;
  /** When the tables were last inspected, on the steady clock. */
  #inspected: number;

  constructor(expressions: Expressions, options: SqlOutboxOptions) {
    const { clock } = options;
    this.namespace = options.namespace;
    this.sql = expressions;
    this.losses = new LossDetector(new SqlSamples(this), options);
    this.#options = options;
    this.#ownLanes = options.withLanes?.map(laneOf) ?? [];
    this.#finder = new LaneFinder(this, {
      clock,
      own: this.#ownLanes,
      onInterest: (lane) => this.#startRelayOf(lane),
    });
    this.#aliases = new BrokerAliases(this, options);
    this.#inspected = clock.now();
  }

  abstract readonly wait: number | undefined;
  /**
   * Returns a writer for one call within a transaction of the program.
   *
   * @throws {TypeError} If the value is no transaction.
   */
  abstract writerIn(transaction: unknown): Writer;
  /** Resolves if the tables exist, and a transaction could add an event. */
  abstract ready(): Promise<void>;
  abstract forget(before: number, signal: AbortSignal): Promise<void>;
  abstract read(statement: Statement): Promise<readonly Row[]>;
  abstract updatePage(update: Update): Promise<number>;
  abstract pause(): Promise<void> | void;
  abstract lastChangeOf(timer: EventName): Promise<string | undefined>;
  abstract noteChangeOf(timer: EventName): Promise<void>;
  abstract noteId(broker: string, id: string): Promise<void>;
  /**
   * Deletes the published rows, and marks the refused rows. Must find a row by its position and its id. After the table was
   * emptied or restored, a new event may have the same position.
   */
  protected abstract remove(relayed: Relayed): Promise<void>;
  /** Takes or renews both leases, the shared lease first. Returns `false` if another process has either. */
  protected abstract take(lease: LaneLease, ms: number): Promise<boolean>;
  /** Ends the own lease, and the shared lease unless another lane is being published. */
  protected abstract free(lease: LaneLease): Promise<void>;
  /** As {@link TrialSubject.echo}. It writes nothing, and runs outside the program's transactions. */
  protected abstract echo(text: string, bytes: Uint8Array): unknown;
  /** Checks the format of the tables, creates those that are missing, and repairs what a restore may leave behind. */
  protected abstract repair(): Promise<void>;
  /**
   * Marks a page of the oldest rows that have no mark, unless an earlier release is publishing them. Returns their number.
   *
   * @param where A condition that only rows without a mark meet.
   */
  protected abstract adopt(where: string): Promise<number>;
  /**
   * Moves a batch of the rows with marks after `after` and up to `due` to the end of `lane`, in the order of the marks.
   * Returns their number.
   */
  protected abstract admit(marks: AdmittedMarks): Promise<number>;

  prepare(): Promise<void> {
    return this.#prepared ??= this.#tryClientAndRepair().then(() => this.losses.found([]), (error) => {
      this.#prepared = undefined;
      throw error;
    });
  }

  async look(broker: string): Promise<Found> {
    const { clock } = this.#options;
    const inspects = clock.now() - this.#inspected >= INSPECTION.least + INSPECTION.times * (this.wait ?? 0);
    return await this.needingTables(async () => {
      if (inspects) {
        this.#inspected = clock.now();
        this.#prepared = undefined;
        await this.prepare();
      }
      await this.#aliases.update({ publishes: true });
      let found = await this.#findLanes(broker);
      if (inspects || this.losses.isOutdated(found.next)) await this.losses.check(broker);
      for (const alias of this.#aliases.names) found = await this.#withAlias(found, alias);
      return found;
    });
  }

  lease(lane: string, ms: number): Promise<boolean> {
    return this.take(this.#leaseOfFound(lane), ms);
  }

  release(lane: string): Promise<void> {
    return this.free(this.#leaseOfFound(lane));
  }

  oldest(lane: string, skip: ReadonlySet<string>, page: PageOptions): Promise<readonly OutboxEntry[]> {
    const own = this.#options.brokerName();
    const broker = lane === ANY_BROKER ? own : lane;
    const aliases = [own, ...this.#aliases.names].filter((name) => name !== broker);
    return this.page({ broker, aliases, lane: lane === own ? COMMON_LANE : lane, skip, ...page });
  }

  notedIds(own: string): Promise<ReadonlyMap<string, string>> {
    return notedIdsIn(this, own);
  }

  settle(relayed: Relayed): Promise<void> {
    return this.remove(relayed);
  }

  watch(changed: () => void): void {
    this.#watchers.set(COMMON_LANE, changed);
  }

  async backlog(): Promise<Backlog> {
    await this.prepare();
    return await countEvents(this);
  }

  async findScheduled(query: ScheduledQuery): Promise<readonly ScheduledMessage[]> {
    await this.prepare();
    return await findTimers(this, query);
  }

  async deliverNow(topic: string, id: string): Promise<boolean> {
    await this.prepare();
    return await advanceTimer(this, { topic, id }, Math.floor(this.#options.clock.wall()));
  }

  async reassign(from: string, to: string): Promise<number> {
    await this.prepare();
    while (from === ANY_BROKER && await this.adopt(IS_UNMARKED) === PAGE) await this.pause();
    const moved = await moveEvents(this, { from, to });
    if (to === ANY_BROKER) await this.#unmark();
    return moved;
  }

  /** Leaves the rows of earlier releases as they were: only such processes may be left. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#watchers.clear();
    if (this.#adopted) await this.#unmark();
  }

  /** Returns the oldest events of a lane. */
  protected page(query: PageQuery): Promise<readonly OutboxEntry[]> {
    return oldestIn(this, query);
  }

  /** Notes that this process has added events to a transaction. Call {@link SqlOutbox.changed} when that may be over. */
  protected expect(events: readonly WaitingEvent[]): void {
    for (const lane of new Set(events.map(({ lane = COMMON_LANE }) => lane))) this.#finder.expect(lane);
  }

  /** Wakes the relays, because an event may have been committed. */
  protected changed(): void {
    for (const wake of this.#watchers.values()) wake();
  }

  /** Runs statements after whose failure the tables must be checked again, because they may be gone. */
  protected async needingTables<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      if (!isLate(error)) this.#prepared = undefined;
      throw error;
    }
  }

  #tryClientAndRepair(): Promise<void> {
    const { trial, database } = this.#options;
    const subject: TrialSubject = {
      database,
      echo: (text, bytes) => this.echo(text, bytes),
      repair: () => this.repair(),
    };
    return trial?.runBeforeRepair(subject) ?? this.repair();
  }

  async #findLanes(broker: string): Promise<Found> {
    const { clock, services } = this.#options;
    // A mark hides a row from earlier releases, and a process in a namespace would not publish it in their place.
    const adoptable = this.namespace === undefined ? IS_UNMARKED : `${IS_UNMARKED} AND ${HAS_NAMESPACE}`;
    let overview = await readOverview(this, { broker, adoptable, services });
    const { hasUnmarked, next, heirs } = overview;
    const [lane, now] = [markOf(broker), Math.floor(clock.wall())];
    let admitted = 0;
    if (hasUnmarked || next <= now || heirs.length > 0) {
      this.#adopted ||= hasUnmarked;
      if (hasUnmarked) await this.adopt(adoptable);
      if (next <= now) {
        admitted = await this.admit({ lane, after: `${lane} until `, due: markOf(broker, now) });
      }
      for (const service of heirs) await this.#takeBack(leftMarkOf({ service, broker }), lane);
      for (const own of [COMMON_LANE, ...this.#ownLanes]) this.#finder.expect(own);
      for (const own of this.#ownLanes) this.#watchers.get(own)?.();
      if (admitted === BATCH) await this.pause();
      overview = await readOverview(this, { broker, adoptable, services });
    }
    const { head, hasShared } = overview;
    await this.#finder.found(broker, head);
    const hasCommon = head !== undefined &&
      (head.lane === COMMON_LANE || await this.#finder.hasEvents(broker, COMMON_LANE));
    // Events for any broker were written without a namespace.
    const takesShared = hasShared && this.namespace === undefined;
    return {
      lanes: [...takesShared ? [ANY_BROKER] : [], ...hasCommon ? [broker] : []],
      next: overview.next,
      hasMoreDue: admitted > 0 && overview.next <= now,
    };
  }

  /** Adds the events under another name of the broker, as one lane. They keep that name, which other processes may use. */
  async #withAlias(found: Found, broker: string): Promise<Found> {
    const { clock, services } = this.#options;
    const { head, next, heirs } = await readOverview(this, { broker, adoptable: "1 = 0", services });
    const [lane, now] = [markOf(broker), Math.floor(clock.wall())];
    const admitted = next <= now - OVERDUE
      ? await this.admit({ lane, after: `${lane} until `, due: markOf(broker, now - OVERDUE) })
      : 0;
    for (const service of heirs) await this.#takeBack(leftMarkOf({ service, broker }), lane);
    const since = head === undefined ? Infinity : await timeOf(this, head.position) ?? -Infinity;
    const isOverdue = admitted > 0 || since <= now - OVERDUE;
    return {
      ...found,
      lanes: isOverdue ? [...found.lanes, broker] : found.lanes,
      next: Math.min(found.next, Math.min(next, isOverdue ? Infinity : since) + OVERDUE),
    };
  }

  /** Returns the rows that another service has left to a service of this process to their lane. */
  #takeBack(leftMark: string, lane: string): Promise<number> {
    const { mark } = this.sql;
    return this.updatePage({
      set: "refused = $1",
      where: `${mark} > $2 AND ${mark} < $3`,
      values: [lane, leftMark, `${leftMark}!`],
    });
  }

  #startRelayOf(lane: string): void {
    if (this.#watchers.has(lane)) return;
    const { brokerName, startRelay } = this.#options;
    this.#watchers.set(lane, () => {});
    const wait = (): number | undefined => this.wait;
    startRelay({
      get wait(): number | undefined {
        return wait();
      },
      largestPage: LARGEST_PAGE,
      prepare: () => this.prepare(),
      look: async (broker) => {
        await this.#aliases.update({ publishes: true });
        return { lanes: await this.#finder.hasEvents(broker, lane) ? [lane] : [], next: Infinity };
      },
      lease: (_, ms) => this.take(this.#leaseOf(lane), ms),
      release: () => this.free(this.#leaseOf(lane)),
      oldest: (_, skip, page) =>
        this.page({ broker: brokerName(), aliases: this.#aliases.names, lane, skip, ...page }),
      settle: (relayed) => {
        if (relayed.published.length > 0) this.#finder.published(lane);
        return this.remove(relayed);
      },
      watch: (changed) => void this.#watchers.set(lane, changed),
    });
  }

  #leaseOf(lane: string): LaneLease {
    const broker = this.#options.brokerName();
    return { shared: broker, own: `${broker} ${lane || "common"}` };
  }

  /** Returns the leases for a lane that {@link SqlOutbox.look} has found. That of an alias excludes all its processes. */
  #leaseOfFound(lane: string): LaneLease {
    const isCommon = lane !== ANY_BROKER && lane === this.#options.brokerName();
    return isCommon ? this.#leaseOf(COMMON_LANE) : { own: lane };
  }

  #unmark(): Promise<number> {
    return updateAll(this, {
      set: "refused = NULL",
      where: `${this.sql.mark} = $1`,
      values: [markOf(ANY_BROKER)],
    });
  }
}
