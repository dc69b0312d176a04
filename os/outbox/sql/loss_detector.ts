/**
 * Logs what an outbox has lost because somebody has dropped or emptied its tables.
 *
 * An empty outbox is normal, and programs check for it, so the tables get no marker row. Instead the detector remembers
 * a few rows that muon would not delete soon, and checks that they are still there.
 *
 * @module
 */

import type { Clock } from "../../../runtime/system/clock.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import type { EventName } from "../outbox_entries.ts";

/** By how much another process's clock may be ahead when it publishes a timer, in ms. */
const CLOCK_SKEW = 5_000;
/** Number of timers that are sampled. */
export const TIMERS = 3;
/** Age up to which a row of `muon_handled` is taken as a sample, in ms. Rows are deleted after 30 days. */
const SAMPLE_AGE = 28 * 86_400_000;
/** How long such a sample is sure to stay, in ms. */
const SAMPLE_LIFE = 86_400_000;

/** What the loss of a table means for the program. */
const LOST: Readonly<Record<string, string>> = {
  muon_outbox: "events for later, and events that were not published yet",
  muon_handled: "the ids that first has recorded, so an event may be handled twice",
};

/** An event for later as it was sampled. `due` is in ms since the epoch. */
type SampledTimer = EventName & { readonly due: number; readonly lastChange: string | undefined };

/** A row of `muon_handled`: that with a key, or any that was written after a time in ms since the epoch. */
export type Expected = { readonly key: string } | { readonly after: number };

/** Enough of both tables to tell that the samples are unchanged. */
export interface Summary {
  /** When the events of {@link Samples.lastTimers} are due, the latest first, in ms since the epoch. */
  readonly lastDue: readonly number[];
  /** Whether the expected row exists. */
  readonly hasHandled: boolean;
}

/** What the detector reads. */
export interface Samples {
  /** Returns the summary with one statement. */
  summary(broker: string, expected: Expected): Promise<Summary>;
  /** Returns the {@link TIMERS} events for a broker that are due last, the latest first. */
  lastTimers(broker: string): Promise<readonly EventName[]>;
  /** Returns when an event for later is due, in ms since the epoch; `undefined` if it is not in the table. */
  dueTimeOf(timer: EventName): Promise<number | undefined>;
  /** Returns a value that changes whenever muon cancels or replaces a timer; `undefined` if there is no note of that. */
  lastChangeOf(timer: EventName): Promise<string | undefined>;
  /** Returns the key of some row of `muon_handled` that was written after a time, in ms since the epoch. */
  handledAfter(time: number): Promise<string | undefined>;
}

/** Notices lost rows, and logs each loss once. */
export class LossDetector {
  readonly #samples: Samples;
  readonly #clock: Clock;
  readonly #log: Logger;
  #timers: SampledTimer[] = [];
  #handled: { readonly key: string; readonly staysUntil: number } | undefined;
  #hasTables = false;

  constructor(samples: Samples, { clock, log }: { readonly clock: Clock; readonly log: Logger }) {
    this.#samples = samples;
    this.#clock = clock;
    this.#log = log;
  }

  /** Notes which tables are missing. That is a loss only if they were there before. */
  found(missing: readonly string[]): void {
    if (this.#hasTables && missing.length > 0) {
      const lost = missing.flatMap((table) => LOST[table] ?? []).join("; ") || "nothing";
      this.#log.error("tables of the outbox were dropped; keep schema tools away from the tables muon_*", {
        tables: missing.join(", "),
        lost,
      });
      this.#timers = [];
      this.#handled = undefined;
    }
    this.#hasTables = missing.length === 0;
  }

  /**
   * Returns {@link LossDetector.found} for a query that is about to be sent. If another connection creates the tables
   * before its answer arrives, that answer shows no loss.
   */
  beforeQuery(): (missing: readonly string[]) => void {
    const hadTables = this.#hasTables;
    return (missing) => {
      if (hadTables || missing.length === 0) this.found(missing);
    };
  }

  /** Whether a check should not wait, as timers have appeared or gone. `next`: when the next timer is due. */
  isOutdated(next: number): boolean {
    return this.#timers.length === 0 ? next < Infinity && this.#isFarAhead(next) : next === Infinity;
  }

  /** Checks the samples, and takes new ones if they have changed. */
  async check(broker: string): Promise<void> {
    const now = this.#clock.wall();
    if (this.#handled !== undefined && now >= this.#handled.staysUntil) this.#handled = undefined;
    const after = Math.floor(now - SAMPLE_AGE);
    const { lastDue, hasHandled } = await this.#samples.summary(broker, this.#handled ?? { after });
    if (String(lastDue) !== String(this.#timers.map(({ due }) => due))) await this.#checkTimers(broker);
    if (hasHandled === (this.#handled !== undefined)) return;
    if (!hasHandled) this.#emptied("muon_handled");
    this.#handled = undefined;
    const key = await this.#samples.handledAfter(after);
    if (key !== undefined) this.#handled = { key, staysUntil: now + SAMPLE_LIFE };
  }

  async #checkTimers(broker: string): Promise<void> {
    const expected = this.#timers.filter(({ due }) => this.#isFarAhead(due));
    const lost: string[] = [];
    for (const timer of expected) if (await this.#isLost(timer)) lost.push(`${timer.topic} ${timer.id}`);
    // A single timer among several may have been canceled by an earlier release, which leaves no note.
    if (lost.length > expected.length / 2) this.#emptied("muon_outbox", { examples: lost.join(", ") });
    this.#timers = [];
    for (const timer of await this.#samples.lastTimers(broker)) {
      // In this order, a change between the two queries makes the note look old, and never the time.
      const lastChange = await this.#samples.lastChangeOf(timer);
      const due = await this.#samples.dueTimeOf(timer);
      if (due !== undefined) this.#timers.push({ ...timer, due, lastChange });
    }
  }

  async #isLost(timer: SampledTimer): Promise<boolean> {
    if (await this.#samples.dueTimeOf(timer) !== undefined) return false;
    const lastChange = await this.#samples.lastChangeOf(timer);
    return lastChange === undefined || lastChange === timer.lastChange;
  }

  #isFarAhead(due: number): boolean {
    return due > this.#clock.wall() + CLOCK_SKEW;
  }

  #emptied(table: string, fields: Readonly<Record<string, string>> = {}): void {
    this.#log.error("a table of the outbox was emptied or restored", { table, lost: LOST[table], ...fields });
  }
}
