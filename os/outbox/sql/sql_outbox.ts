/**
 * The relay-side logic that the outboxes in SQLite, PostgreSQL and MySQL share. `rows.ts` describes the rows, and the
 * "mark" that the column `refused` holds.
 *
 * @module
 */

import type { ScheduledMessage, ScheduledQuery } from "../../../runtime/broker/rules.ts";
import { ANY_BROKER } from "../../../runtime/base/model/event.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { Platform } from "../../../runtime/base/system/platform.ts";
import type { TimerEntry } from "../../../runtime/events/outboxes.ts";
import {
  ALIAS_OVERDUE_AFTER,
  BrokerAliases,
  type BrokerIdStore,
  type OwnBroker,
} from "../internal/broker_aliases.ts";
import type { EventName } from "../outbox_entries.ts";
import {
  type Backlog,
  type BatchOutcome,
  type LookOptions,
  OUTBOX_BATCH_SIZE,
  type OutboxEntry,
  type OutboxPollResult,
  type OutboxStore,
  type PageOptions,
  type RelaySource,
} from "../outbox_store.ts";
import type { WaitingEvent } from "../waiting_event.ts";
import { countEvents, dueSinceOf, findTimers, makeTimerDueNow, moveEvents } from "./backlog.ts";
import { isTimeoutError } from "./borrowed_pool.ts";
import { readBrokerIds } from "./broker_ids.ts";
import type { ClientTrial, TrialSubject } from "./client_trial.ts";
import { LaneFinder } from "./lane_finder.ts";
import { LossDetector } from "./loss_detector.ts";
import { readOverview } from "./overview.ts";
import { MAX_PAGE_SIZE, type PageQuery, readOldestEntries } from "./pages.ts";
import {
  COMMON_LANE,
  HAS_NAMESPACE,
  IS_UNMARKED,
  laneIdOf,
  leftForServiceMarkOf,
  type Row,
  type Statement,
  waitingMarkOf,
} from "./rows.ts";
import { SqlSamples } from "./samples.ts";
import { ROWS_PER_STATEMENT, type RowUpdate, type SqlExpressions, type SqlTable } from "./sql_table.ts";
import { deleteWithdrawals, type EncodeTimer, findTimerEntries } from "./timer_rows.ts";
import type { OutboxWriter } from "./writer.ts";

/**
 * The interval between two checks of the tables and their rows: `least` ms, plus `times` times the current wait for a
 * connection.
 */
const INSPECTION_INTERVAL = { least: 5_000, times: 20 };

/** The owner name in a broker's shared lease while relays publish the broker's lanes. No process has this name. */
export const SHARED_LEASE_OWNER = "lanes";

/** What an SQL outbox needs from its process. */
export interface SqlOutboxOptions {
  /** The clock of the process. */
  readonly clock: Clock;
  /** Logs lost data, and warnings about the set-up. */
  readonly log: Logger;
  /** Used to yield to the event loop, so that other work can run. */
  readonly platform: Pick<Platform, "endOfTurn">;
  /** The namespace of the process. Other namespaces may use the same tables. */
  readonly namespace: string | undefined;
  /** The name under which this process holds leases: any string that no other process uses. */
  readonly owner: string;
  /** Returns the name of the process's broker. */
  readonly brokerName: () => string;
  /** The process's broker, if that kind of broker can have an id. @default {only its name identifies the broker} */
  readonly broker?: OwnBroker | undefined;
  /** The names of the process's services. */
  readonly services: readonly string[];
  /** The names of the services that write to their own lane. @default {none} */
  readonly servicesWithOwnLane?: readonly string[];
  /** Tests the database client before the first statement. @default {the client is not tested} */
  readonly trial?: ClientTrial | undefined;
  /**
   * The program's database object, which the error message describes if the client fails its test.
   * @default {the message does not name the client}
   */
  readonly database?: unknown;
  /** Starts a relay for the lane of a service. The relay runs until the outbox closes. */
  readonly startRelay: (lane: RelaySource) => void;
}

/**
 * The two leases that a relay needs to publish a lane. A process that knows the broker by another name publishes all its
 * events under one lease for that broker. To exclude such a process, the relays of all the broker's lanes hold that lease together, under the owner name
 * {@link SHARED_LEASE_OWNER}. Each relay also holds an exclusive lease for its own lane.
 */
export interface LaneLease {
  /**
   * The name of the lane's exclusive lease, which only one process holds. It begins with the value of `shared` and a
   * space.
   */
  readonly own: string;
  /**
   * The name of the broker's shared lease, which is released together with the last lease of its lanes.
   * @default {there is no shared lease}
   */
  readonly shared?: string;
}

/** The marks for {@link SqlOutbox.enqueueDueTimers}: timers with a mark above `after` and up to `due` get the mark `lane`. */
export type DueTimerMarks = Readonly<Record<"lane" | "after" | "due", string>>;

/**
 * The base class of the outboxes in SQL databases. It is the relay source for the common lane, and starts further
 * relays for the lanes of services.
 */
export abstract class SqlOutbox implements OutboxStore, SqlTable, BrokerIdStore {
  readonly namespace: string | undefined;
  readonly sql: SqlExpressions;
  readonly largestPage: number = MAX_PAGE_SIZE;
  /** Detects lost data. Subclasses must report missing tables to it. */
  protected readonly lossDetector: LossDetector;
  readonly #options: SqlOutboxOptions;
  readonly #ownLanes: readonly string[];
  readonly #laneFinder: LaneFinder;
  readonly #brokerAliases: BrokerAliases;
  /** The callbacks that wake the relays, by lane id. */
  readonly #wakeByLane = new Map<string, () => void>();
  /** The promise of the last check of the tables. It is cleared after a failure, so that the tables are checked again. */
  #tablesCheck: Promise<void> | undefined;
  /** When the tables were last inspected, on the monotonic clock. */
  #inspectedAt: number;

  constructor(expressions: SqlExpressions, options: SqlOutboxOptions) {
    const { clock } = options;
    this.namespace = options.namespace;
    this.sql = expressions;
    this.lossDetector = new LossDetector(new SqlSamples(this), options);
    this.#options = options;
    this.#ownLanes = options.servicesWithOwnLane?.map(laneIdOf) ?? [];
    this.#laneFinder = new LaneFinder(this, {
      clock,
      own: this.#ownLanes,
      onInterest: (lane) => this.#startRelayOf(lane),
    });
    this.#brokerAliases = new BrokerAliases(this, options);
    this.#inspectedAt = clock.now();
  }

  abstract readonly wait: number | undefined;
  /**
   * Returns a writer for one call within a transaction of the program.
   *
   * @throws {TypeError} If the value is not a transaction.
   */
  abstract writerIn(transaction: unknown): OutboxWriter;
  /** Resolves if the tables exist, and a transaction could add an event. */
  abstract ready(): Promise<void>;
  abstract forget(before: number, signal: AbortSignal): Promise<void>;
  abstract read(statement: Statement): Promise<readonly Row[]>;
  abstract updatePage(update: RowUpdate): Promise<number>;
  abstract deleteRow(position: string, mark: string): Promise<boolean>;
  abstract pause(): Promise<void> | void;
  abstract lastChangeOf(timer: EventName): Promise<string | undefined>;
  abstract recordTimerChange(timer: EventName, dueAt?: number): Promise<void>;
  abstract noteId(broker: string, id: string): Promise<void>;
  /**
   * Deletes the published rows, and marks the refused rows. An implementation must match each row by both position and
   * id, because after the table was emptied or restored, a new event may have the same position.
   */
  protected abstract remove(outcome: BatchOutcome): Promise<void>;
  /**
   * Takes or renews both leases of a lane, the shared lease first. Returns `false` if another process holds either
   * lease.
   */
  protected abstract take(lease: LaneLease, ms: number): Promise<boolean>;
  /**
   * Releases the lane's own lease. Also releases the broker's shared lease, unless another lane of that broker is still
   * being published.
   */
  protected abstract free(lease: LaneLease): Promise<void>;
  /**
   * Selects the given text and bytes back from the database, to test the client: see {@link TrialSubject.selectTestValues}. It
   * writes nothing, and runs outside the program's transactions.
   */
  protected abstract selectTestValues(text: string, bytes: Uint8Array): unknown;
  /**
   * Checks the format of the tables, creates missing tables, and repairs the inconsistencies that restoring a backup
   * can cause.
   */
  protected abstract repair(): Promise<void>;
  /**
   * Sets the mark on a page of the oldest unmarked rows, so that they are published. Returns the number of marked rows.
   *
   * @param where An SQL condition that only unmarked rows meet.
   */
  protected abstract markUnmarkedRows(where: string): Promise<number>;
  /**
   * Moves a batch of due timers to the end of `lane`, in order of their due times, and returns their number. The due
   * timers are the rows whose mark is above `after` and up to `due`.
   */
  protected abstract enqueueDueTimers(marks: DueTimerMarks): Promise<number>;

  prepare(): Promise<void> {
    return this.#tablesCheck ??= this.#tryClientAndRepair().then(
      () => this.lossDetector.recordMissingTables([]),
      (error) => {
        this.#tablesCheck = undefined;
        throw error;
      },
    );
  }

  async look(broker: string, options?: LookOptions): Promise<OutboxPollResult> {
    const { clock } = this.#options;
    const isInspectionDue = clock.now() - this.#inspectedAt >=
      INSPECTION_INTERVAL.least + INSPECTION_INTERVAL.times * (this.wait ?? 0);
    return await this.recheckTablesOnFailure(async () => {
      if (isInspectionDue) {
        this.#inspectedAt = clock.now();
        this.#tablesCheck = undefined;
        await this.prepare();
      }
      await this.#brokerAliases.update({ publishes: true });
      let pollResult = await this.#findLanes(broker, options);
      if (isInspectionDue || this.lossDetector.isOutdated(pollResult.next)) {
        await this.lossDetector.check(broker);
      }
      for (const alias of this.#brokerAliases.names) pollResult = await this.#addAliasLane(pollResult, alias);
      return pollResult;
    });
  }

  lease(lane: string, ms: number): Promise<boolean> {
    return this.take(this.#leaseOfPolledLane(lane), ms);
  }

  release(lane: string): Promise<void> {
    return this.free(this.#leaseOfPolledLane(lane));
  }

  oldest(lane: string, skip: ReadonlySet<string>, page: PageOptions): Promise<readonly OutboxEntry[]> {
    const ownBrokerName = this.#options.brokerName();
    const broker = lane === ANY_BROKER ? ownBrokerName : lane;
    const aliases = [ownBrokerName, ...this.#brokerAliases.names].filter((name) => name !== broker);
    return this.page({ broker, aliases, lane: lane === ownBrokerName ? COMMON_LANE : lane, skip, ...page });
  }

  storedBrokerIds(ownBroker: string): Promise<ReadonlyMap<string, string>> {
    return readBrokerIds(this, ownBroker);
  }

  async has({ position, event }: OutboxEntry): Promise<boolean> {
    const query = "SELECT id FROM muon_outbox WHERE position = CAST($1 AS bigint) AND id = $2";
    return (await this.read([query, position, event!.id])).length > 0;
  }

  settle(outcome: BatchOutcome): Promise<void> {
    return this.remove(outcome);
  }

  watch(onChange: () => void): void {
    this.#wakeByLane.set(COMMON_LANE, onChange);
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
    return await makeTimerDueNow(this, { topic, id }, Math.floor(this.#options.clock.wall()));
  }

  /** Returns a timer and its withdrawals, outside of the program's transactions. */
  async findTimer(timer: EventName, encode: EncodeTimer): Promise<readonly TimerEntry[]> {
    await this.prepare();
    await this.#brokerAliases.update({ publishes: false });
    const brokers = [this.#options.brokerName(), ...this.#brokerAliases.names];
    return await findTimerEntries(this, timer, { brokers, encode });
  }

  async reassign(from: string, to: string): Promise<number> {
    await this.prepare();
    while (from === ANY_BROKER && await this.markUnmarkedRows(IS_UNMARKED) === ROWS_PER_STATEMENT) {
      await this.pause();
    }
    // Withdraw nothing at the new broker, where `publish` may have set a later timer.
    if (from !== to) await deleteWithdrawals(this, from);
    return await moveEvents(this, { from, to });
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#wakeByLane.clear();
    return Promise.resolve();
  }

  /** Returns the oldest events of a lane. */
  protected page(query: PageQuery): Promise<readonly OutboxEntry[]> {
    return readOldestEntries(this, query);
  }

  /**
   * Records that this process has added events to a transaction, so that their lanes are searched. Call
   * {@link SqlOutbox.wakeRelays} when the transaction may have been committed.
   */
  protected expectEvents(events: readonly WaitingEvent[]): void {
    const dueEvents = events.filter(({ at }) => at === undefined);
    for (const lane of new Set(dueEvents.map(({ lane = COMMON_LANE }) => lane))) {
      this.#laneFinder.expectEvents(lane);
    }
  }

  /** Wakes the relays, because an event may have been committed. */
  protected wakeRelays(): void {
    for (const wake of this.#wakeByLane.values()) wake();
  }

  /**
   * Runs statements that need the tables. If they fail other than by a timeout, the tables are checked again before
   * their next use, because they may have been dropped.
   */
  protected async recheckTablesOnFailure<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      if (!isTimeoutError(error)) this.#tablesCheck = undefined;
      throw error;
    }
  }

  #tryClientAndRepair(): Promise<void> {
    const { trial, database } = this.#options;
    const trialSubject: TrialSubject = {
      database,
      // Only the outbox of SQLite waits for no pool.
      isSynchronous: this.wait === undefined,
      selectTestValues: (text, bytes) => this.selectTestValues(text, bytes),
      repair: () => this.repair(),
    };
    return trial?.repairAndTry(trialSubject) ?? this.repair();
  }

  async #findLanes(broker: string, options: LookOptions | undefined): Promise<OutboxPollResult> {
    const { clock, services } = this.#options;
    // In a namespace, take over only unmarked rows that were written in a namespace, because this process publishes no
    // others.
    const adoptableCondition = this.namespace === undefined
      ? IS_UNMARKED
      : `${IS_UNMARKED} AND ${HAS_NAMESPACE}`;
    const query = { broker, adoptable: adoptableCondition, services, ...options };
    let overview = await readOverview(this, query);
    const { hasUnmarked, next: nextDueAt, servicesWithLeftEvents } = overview;
    const [waitingMark, now] = [waitingMarkOf(broker), Math.floor(clock.wall())];
    let enqueuedCount = 0;
    if (hasUnmarked || nextDueAt <= now || servicesWithLeftEvents.length > 0) {
      if (hasUnmarked) await this.markUnmarkedRows(adoptableCondition);
      if (nextDueAt <= now) {
        enqueuedCount = await this.enqueueDueTimers({
          lane: waitingMark,
          after: `${waitingMark} until `,
          due: waitingMarkOf(broker, now),
        });
      }
      for (const service of servicesWithLeftEvents) {
        await this.#reclaimLeftRows(leftForServiceMarkOf({ service, broker }), waitingMark);
      }
      for (const ownLane of [COMMON_LANE, ...this.#ownLanes]) this.#laneFinder.expectEvents(ownLane);
      for (const ownLane of this.#ownLanes) this.#wakeByLane.get(ownLane)?.();
      if (enqueuedCount === OUTBOX_BATCH_SIZE) await this.pause();
      overview = await readOverview(this, query);
    }
    const { head, hasAnyBrokerEvents } = overview;
    await this.#laneFinder.found(broker, head);
    const hasCommon = head !== undefined &&
      (head.lane === COMMON_LANE || await this.#laneFinder.hasEvents(broker, COMMON_LANE));
    // Only a process without a namespace publishes the events of the lane `ANY_BROKER`, because they were written without
    // a namespace.
    const publishesAnyBrokerLane = hasAnyBrokerEvents && this.namespace === undefined;
    return {
      lanes: [...publishesAnyBrokerLane ? [ANY_BROKER] : [], ...hasCommon ? [broker] : []],
      next: overview.next,
      hasMoreDue: enqueuedCount > 0 && overview.next <= now,
    };
  }

  /**
   * Adds the lane of one of the broker's aliases to a poll result, if its events are overdue. All events of the alias
   * count as one lane. They keep the alias in their mark, because other processes may use that name.
   */
  async #addAliasLane(pollResult: OutboxPollResult, broker: string): Promise<OutboxPollResult> {
    const { clock, services } = this.#options;
    const { head, next: nextDueAt, servicesWithLeftEvents } = await readOverview(this, {
      broker,
      adoptable: "1 = 0",
      services,
    });
    const [waitingMark, now] = [waitingMarkOf(broker), Math.floor(clock.wall())];
    const enqueuedCount = nextDueAt <= now - ALIAS_OVERDUE_AFTER
      ? await this.enqueueDueTimers({
        lane: waitingMark,
        after: `${waitingMark} until `,
        due: waitingMarkOf(broker, now - ALIAS_OVERDUE_AFTER),
      })
      : 0;
    for (const service of servicesWithLeftEvents) {
      await this.#reclaimLeftRows(leftForServiceMarkOf({ service, broker }), waitingMark);
    }
    const dueSince = head === undefined ? Infinity : await dueSinceOf(this, head.position) ?? -Infinity;
    const isOverdue = enqueuedCount > 0 || dueSince <= now - ALIAS_OVERDUE_AFTER;
    return {
      ...pollResult,
      lanes: isOverdue ? [...pollResult.lanes, broker] : pollResult.lanes,
      next: Math.min(
        pollResult.next,
        Math.min(nextDueAt, isOverdue ? Infinity : dueSince) + ALIAS_OVERDUE_AFTER,
      ),
    };
  }

  /**
   * Moves rows back into their lane if another service could not publish them and left them for a service of this
   * process.
   */
  #reclaimLeftRows(leftMark: string, lane: string): Promise<number> {
    const { mark } = this.sql;
    return this.updatePage({
      set: "refused = $1",
      where: `${mark} > $2 AND ${mark} < $3`,
      values: [lane, leftMark, `${leftMark}!`],
    });
  }

  #startRelayOf(lane: string): void {
    if (this.#wakeByLane.has(lane)) return;
    const { brokerName, startRelay } = this.#options;
    this.#wakeByLane.set(lane, () => {});
    const getStatementLatency = (): number | undefined => this.wait;
    startRelay({
      get wait(): number | undefined {
        return getStatementLatency();
      },
      largestPage: MAX_PAGE_SIZE,
      prepare: () => this.prepare(),
      look: async (broker) => {
        await this.#brokerAliases.update({ publishes: true });
        return { lanes: await this.#laneFinder.hasEvents(broker, lane) ? [lane] : [], next: Infinity };
      },
      lease: (_, ms) => this.take(this.#leaseOf(lane), ms),
      release: () => this.free(this.#leaseOf(lane)),
      oldest: (_, skip, page) =>
        this.page({ broker: brokerName(), aliases: this.#brokerAliases.names, lane, skip, ...page }),
      has: (entry) => this.has(entry),
      settle: (outcome) => {
        if (outcome.published.length > 0) this.#laneFinder.published(lane);
        return this.remove(outcome);
      },
      watch: (onChange) => void this.#wakeByLane.set(lane, onChange),
    });
  }

  #leaseOf(lane: string): LaneLease {
    const broker = this.#options.brokerName();
    return { shared: broker, own: `${broker} ${lane || "common"}` };
  }

  /**
   * Returns the leases for a lane that {@link SqlOutbox.look} has found. For an alias, this is an exclusive lease on
   * the whole broker name, which locks out all processes that use that name.
   */
  #leaseOfPolledLane(lane: string): LaneLease {
    const isCommon = lane !== ANY_BROKER && lane === this.#options.brokerName();
    return isCommon ? this.#leaseOf(COMMON_LANE) : { own: lane };
  }
}
