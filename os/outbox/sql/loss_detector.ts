/**
 * Logs an error when an outbox has lost data because its tables were dropped or emptied.
 *
 * The tables get no marker row, because an empty outbox is normal and programs check for it. Instead, the detector
 * remembers a few sample rows that muon would not delete soon, and checks that they still exist.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { EventName } from "../outbox_entries.ts";

/** How far ahead another process's clock may be, in ms. That process may publish and delete a timer this much too early. */
const CLOCK_SKEW = 5_000;
/** Number of timers that are sampled. */
export const SAMPLED_TIMER_COUNT = 3;
/** The maximum age of a row of `muon_handled` that is chosen as a sample, in ms. Rows are deleted after 30 days. */
const MAX_SAMPLE_AGE = 28 * 86_400_000;
/** How long a sampled row of `muon_handled` is certain not to be deleted by the clean-up, in ms. */
const SAMPLE_LIFETIME = 86_400_000;

/** For each table, what the program loses with it. The text is used in the log. */
const LOSS_DESCRIPTIONS: Readonly<Record<string, string>> = {
  muon_outbox: "events for later, and events that were not published yet",
  muon_handled: "the ids that first has recorded, so an event may be handled twice",
};

/** A delayed event as it was when it was sampled. `due` is in ms since the epoch. */
type SampledTimer = EventName & { readonly due: number; readonly lastChange: string | undefined };

/**
 * Selects the row of `muon_handled` that is expected to exist: either the row with `key`, or any row that was written
 * after the time `after`, in ms since the epoch.
 */
export type ExpectedHandledRow = { readonly key: string } | { readonly after: number };

/** Just enough data from both tables to check that the sampled rows are unchanged. */
export interface SampleSummary {
  /** The due times of the events that {@link SampleQueries.lastTimers} returns, the latest first, in ms since the epoch. */
  readonly lastDue: readonly number[];
  /** Whether the expected row of `muon_handled` exists. */
  readonly hasHandled: boolean;
}

/** The queries with which a {@link LossDetector} samples the tables. */
export interface SampleQueries {
  /** Reads the summary of both tables with a single statement. */
  summary(broker: string, expected: ExpectedHandledRow): Promise<SampleSummary>;
  /** Returns a broker's {@link SAMPLED_TIMER_COUNT} delayed events with the latest due times, the latest first. */
  lastTimers(broker: string): Promise<readonly EventName[]>;
  /** Returns when a delayed event is due, in ms since the epoch; `undefined` if the event is not in the table. */
  dueTimeOf(timer: EventName): Promise<number | undefined>;
  /**
   * Returns a value that changes whenever muon cancels or replaces the timer; `undefined` if no such change is
   * recorded.
   */
  lastChangeOf(timer: EventName): Promise<string | undefined>;
  /** Returns the key of some row of `muon_handled` that was written after a time, in ms since the epoch. */
  handledAfter(time: number): Promise<string | undefined>;
}

/** Detects lost rows, and logs each loss once. */
export class LossDetector {
  readonly #sampleQueries: SampleQueries;
  readonly #clock: Clock;
  readonly #log: Logger;
  #sampledTimers: SampledTimer[] = [];
  #sampledHandledRow: { readonly key: string; readonly staysUntil: number } | undefined;
  #hasTables = false;

  constructor(samples: SampleQueries, { clock, log }: { readonly clock: Clock; readonly log: Logger }) {
    this.#sampleQueries = samples;
    this.#clock = clock;
    this.#log = log;
  }

  /** Records which tables are missing. A missing table is logged as a loss only if all tables existed before. */
  recordMissingTables(missing: readonly string[]): void {
    if (this.#hasTables && missing.length > 0) {
      const lossDescription = missing.flatMap((table) => LOSS_DESCRIPTIONS[table] ?? []).join("; ") ||
        "nothing";
      this.#log.error("tables of the outbox were dropped; keep schema tools away from the tables muon_*", {
        tables: missing.join(", "),
        lost: lossDescription,
      });
      this.#sampledTimers = [];
      this.#sampledHandledRow = undefined;
    }
    this.#hasTables = missing.length === 0;
  }

  /**
   * Call this before a query for missing tables, and pass the query's result to the returned function, which calls
   * {@link LossDetector.recordMissingTables}. This prevents a false alarm if another connection first creates the tables while the
   * query is running.
   */
  beforeQuery(): (missing: readonly string[]) => void {
    const hadTables = this.#hasTables;
    return (missing) => {
      if (hadTables || missing.length === 0) this.recordMissingTables(missing);
    };
  }

  /**
   * Whether the samples should be checked immediately, because the first timers have appeared or all timers are gone.
   * `nextDueAt` is the time at which the next timer is due.
   */
  isOutdated(nextDueAt: number): boolean {
    return this.#sampledTimers.length === 0
      ? nextDueAt < Infinity && this.#isFarAhead(nextDueAt)
      : nextDueAt === Infinity;
  }

  /** Checks that the sampled rows still exist, and takes new samples if the rows have changed. */
  async check(broker: string): Promise<void> {
    const now = this.#clock.wall();
    if (this.#sampledHandledRow !== undefined && now >= this.#sampledHandledRow.staysUntil) {
      this.#sampledHandledRow = undefined;
    }
    const oldestSampleAt = Math.floor(now - MAX_SAMPLE_AGE);
    const { lastDue, hasHandled } = await this.#sampleQueries.summary(
      broker,
      this.#sampledHandledRow ?? { after: oldestSampleAt },
    );
    if (String(lastDue) !== String(this.#sampledTimers.map(({ due }) => due))) {
      await this.#checkTimers(broker);
    }
    if (hasHandled === (this.#sampledHandledRow !== undefined)) return;
    if (!hasHandled) this.#logEmptiedTable("muon_handled");
    this.#sampledHandledRow = undefined;
    const key = await this.#sampleQueries.handledAfter(oldestSampleAt);
    if (key !== undefined) this.#sampledHandledRow = { key, staysUntil: now + SAMPLE_LIFETIME };
  }

  async #checkTimers(broker: string): Promise<void> {
    const expectedTimers = this.#sampledTimers.filter(({ due: dueAt }) => this.#isFarAhead(dueAt));
    const lostTimers: string[] = [];
    for (const timer of expectedTimers) {
      if (await this.#isLost(timer)) lostTimers.push(`${timer.topic} ${timer.id}`);
    }
    // Report a loss only if most of the sampled timers are gone. A single timer may have been canceled without a record
    // of that, as by an operator.
    if (lostTimers.length > expectedTimers.length / 2) {
      this.#logEmptiedTable("muon_outbox", { examples: lostTimers.join(", ") });
    }
    this.#sampledTimers = [];
    for (const timer of await this.#sampleQueries.lastTimers(broker)) {
      // Read the change record before the due time. If the timer changes between the two queries, the sample then has
      // an outdated change record, and never an outdated due time.
      const lastChange = await this.#sampleQueries.lastChangeOf(timer);
      const dueAt = await this.#sampleQueries.dueTimeOf(timer);
      if (dueAt !== undefined) this.#sampledTimers.push({ ...timer, due: dueAt, lastChange });
    }
  }

  async #isLost(timer: SampledTimer): Promise<boolean> {
    if (await this.#sampleQueries.dueTimeOf(timer) !== undefined) return false;
    const lastChange = await this.#sampleQueries.lastChangeOf(timer);
    return lastChange === undefined || lastChange === timer.lastChange;
  }

  #isFarAhead(due: number): boolean {
    return due > this.#clock.wall() + CLOCK_SKEW;
  }

  #logEmptiedTable(table: string, fields: Readonly<Record<string, string>> = {}): void {
    this.#log.error("a table of the outbox was emptied or restored", {
      table,
      lost: LOSS_DESCRIPTIONS[table],
      ...fields,
    });
  }
}
