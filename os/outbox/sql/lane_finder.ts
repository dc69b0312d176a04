/**
 * Finds out which lanes of a broker this process should publish.
 *
 * No index leads to the lane of a service, so a search for its events reads past the events of all others. A process
 * therefore searches a lane only for a reason: it has written to the lane, it has just published from the lane, or a survey
 * has found events there. Surveys take a small share of the time, and are skipped while the common lane is alone and moves.
 *
 * @module
 */

import type { Clock } from "../../../runtime/system/clock.ts";
import { leaseFor } from "../outbox_store.ts";
import { COMMON_LANE, isInLane, LANE_OF_ROW, markOf } from "./rows.ts";
import type { SqlTable } from "./sql_table.ts";

/** For how long a reason to search a lane holds, in ms. It gives a transaction time to commit. */
const INTEREST = 5_000;
/** The pause between two surveys: at least `least` ms, and so many times as long as the last one took. */
const SURVEY_PAUSE = { least: 1_000, times: 50 };

/** The oldest event of a lane. */
export interface Head {
  /** The id of its lane. */
  readonly lane: string;
  /** Its position. */
  readonly position: string;
}

/** Options of {@link LaneFinder}. */
export interface LaneFinderOptions {
  /** The clock of the process. */
  readonly clock: Clock;
  /** The lanes of the process's services. It is empty unless they write to lanes of their own. */
  readonly own: readonly string[];
  /** Called when there is a new reason to search the lane of a service. */
  readonly onInterest: (lane: string) => void;
}

/** The table, and how long its statements wait for a connection, in ms. */
type Table = SqlTable & { readonly wait?: number | undefined };

/** Knows which lanes may have events for this process. All times are on the steady clock. */
export class LaneFinder {
  readonly #table: Table;
  readonly #options: LaneFinderOptions;
  /** Until when each lane is searched. */
  readonly #interest = new Map<string, number>();
  /** The lanes whose last page had published events. They probably have more. */
  readonly #flowing = new Set<string>();
  /** The own lanes in which the last search has found events. */
  readonly #waiting = new Set<string>();
  /** The oldest event of each lane, and since when it has been the oldest. */
  readonly #heads = new Map<string, { readonly position: string; readonly since: number }>();
  #nextSurvey = -Infinity;

  constructor(table: Table, options: LaneFinderOptions) {
    this.#table = table;
    this.#options = options;
  }

  /** Notes a reason to search a lane. */
  expect(lane: string): void {
    const { clock, onInterest } = this.#options;
    this.#interest.set(lane, clock.now() + INTEREST + leaseFor(this.#table.wait));
    if (lane !== COMMON_LANE) onInterest(lane);
  }

  /** Notes that events of a lane were published. */
  published(lane: string): void {
    this.#flowing.add(lane);
    this.expect(lane);
  }

  /** Takes note of the oldest event of the whole broker, and surveys the lanes behind that event if it is time. */
  async found(broker: string, head: Head | undefined): Promise<void> {
    if (head === undefined) return this.#heads.clear();
    const { clock, own } = this.#options;
    const isStuck = this.#note(head);
    const isUsual = head.lane === COMMON_LANE && !isStuck && own.length === 0;
    const began = clock.now();
    if (isUsual || began < this.#nextSurvey) return;
    const { wait = 0, sql: { mark } } = this.#table;
    this.#nextSurvey = began + SURVEY_PAUSE.least;
    const rows = await this.#table.read([
      `SELECT ${LANE_OF_ROW} AS lane, min(position) AS position FROM muon_outbox WHERE ${mark} = $1 GROUP BY 1`,
      markOf(broker),
    ]);
    this.#nextSurvey = Math.max(this.#nextSurvey, began + SURVEY_PAUSE.times * (clock.now() - began - wait));
    for (const { lane, position } of rows) this.#note({ lane: String(lane), position: String(position) });
  }

  /** Whether a lane has events, or probably has. Without a reason to search the lane, that costs no statement. */
  async hasEvents(broker: string, lane: string): Promise<boolean> {
    if (this.#flowing.delete(lane)) return true;
    const isExpected = this.#options.clock.now() < (this.#interest.get(lane) ?? -Infinity);
    if (!isExpected && !this.#waiting.has(lane)) return false;
    const { mark } = this.#table.sql;
    const rows = await this.#table.read([
      `SELECT position FROM muon_outbox WHERE ${mark} = $1 AND ${
        isInLane("$2")
      } ORDER BY ${mark}, position LIMIT 1`,
      ...[markOf(broker), lane],
    ]);
    // The events of another service are left to that service as soon as it publishes them again.
    if (rows.length > 0 && this.#isOwn(lane)) this.#waiting.add(lane);
    else this.#waiting.delete(lane);
    return rows.length > 0;
  }

  #isOwn(lane: string): boolean {
    return lane === COMMON_LANE || this.#options.own.includes(lane);
  }

  /** Returns whether the lane has not moved for as long as the lease of a dead process lasts. */
  #note({ lane, position }: Head): boolean {
    const now = this.#options.clock.now();
    if (this.#heads.get(lane)?.position !== position) this.#heads.set(lane, { position, since: now });
    const isStuck = now - this.#heads.get(lane)!.since >= leaseFor(this.#table.wait);
    if (isStuck || this.#isOwn(lane)) this.expect(lane);
    return isStuck;
  }
}
