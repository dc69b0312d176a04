/**
 * Finds out which lanes of a broker this process should publish.
 *
 * The lanes of services have no index, so a search for one lane's events must read past the events of all other lanes.
 * A process therefore searches a lane only if it has a reason: it has written to the lane, it has just published from
 * the lane, or a scan of all lanes has found events there. Such scans take only a small fraction of the time. They are
 * skipped while only the common lane is in use and that lane makes progress.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";
import { leaseDurationFor } from "../outbox_store.ts";
import { COMMON_LANE, isInLaneSql, LANE_OF_ROW, waitingMarkOf } from "./rows.ts";
import type { SqlTable } from "./sql_table.ts";

/**
 * How long a lane is searched after there was a reason to expect events in it, in ms. This gives a transaction time to
 * commit.
 */
const SEARCH_DURATION = 5_000;
/**
 * The pause between two scans of all lanes: at least `least` ms, and at least `times` times the duration of the last
 * scan.
 */
const SCAN_PAUSE = { least: 1_000, times: 50 };

/** The oldest event of a lane. */
export interface LaneHead {
  /** The id of the event's lane. */
  readonly lane: string;
  /** The position of the event's row. */
  readonly position: string;
}

/** Options of {@link LaneFinder}. */
export interface LaneFinderOptions {
  /** The clock of the process. */
  readonly clock: Clock;
  /** The lanes of this process's services. The list is empty unless the services write to their own lanes. */
  readonly own: readonly string[];
  /** Called when there is a new reason to search the lane of a service. */
  readonly onInterest: (lane: string) => void;
}

/** The outbox table, and how long its statements wait for a connection, in ms. */
type Table = SqlTable & { readonly wait?: number | undefined };

/** Tracks which lanes may have events for this process. All times are on the monotonic clock. */
export class LaneFinder {
  readonly #table: Table;
  readonly #options: LaneFinderOptions;
  /** For each lane, the time until which it is searched for events. */
  readonly #searchUntilByLane = new Map<string, number>();
  /** The lanes from whose last page events were published. These lanes probably have more events. */
  readonly #recentlyPublishedLanes = new Set<string>();
  /** The lanes of this process in which the last search found events. */
  readonly #nonEmptyOwnLanes = new Set<string>();
  /** The oldest event of each lane, and since when it has been the oldest. */
  readonly #oldestEventByLane = new Map<string, { readonly position: string; readonly since: number }>();
  #nextScanAt = -Infinity;

  constructor(table: Table, options: LaneFinderOptions) {
    this.#table = table;
    this.#options = options;
  }

  /** Records that events are expected in a lane, so that the lane is searched for a while. */
  expectEvents(lane: string): void {
    const { clock, onInterest: onEventsExpected } = this.#options;
    this.#searchUntilByLane.set(lane, clock.now() + SEARCH_DURATION + leaseDurationFor(this.#table.wait));
    if (lane !== COMMON_LANE) onEventsExpected(lane);
  }

  /** Records that events of a lane were published. */
  published(lane: string): void {
    this.#recentlyPublishedLanes.add(lane);
    this.expectEvents(lane);
  }

  /**
   * Records the oldest event across all lanes of a broker. If a scan is due, also scans for the oldest event of each
   * other lane.
   */
  async found(broker: string, head: LaneHead | undefined): Promise<void> {
    if (head === undefined) return this.#oldestEventByLane.clear();
    const { clock, own: ownLanes } = this.#options;
    const isStuck = this.#recordOldestEvent(head);
    const isOnlyCommonLaneActive = head.lane === COMMON_LANE && !isStuck && ownLanes.length === 0;
    const startedAt = clock.now();
    if (isOnlyCommonLaneActive || startedAt < this.#nextScanAt) return;
    const { wait = 0, sql: { mark } } = this.#table;
    this.#nextScanAt = startedAt + SCAN_PAUSE.least;
    const rows = await this.#table.read([
      `SELECT ${LANE_OF_ROW} AS lane, min(position) AS position FROM muon_outbox WHERE ${mark} = $1 GROUP BY 1`,
      waitingMarkOf(broker),
    ]);
    this.#nextScanAt = Math.max(
      this.#nextScanAt,
      startedAt + SCAN_PAUSE.times * (clock.now() - startedAt - wait),
    );
    for (const { lane, position } of rows) {
      this.#recordOldestEvent({ lane: String(lane), position: String(position) });
    }
  }

  /**
   * Whether a lane has events, or probably has. If there is no reason to search the lane, this returns `false` without
   * running a statement.
   */
  async hasEvents(broker: string, lane: string): Promise<boolean> {
    if (this.#recentlyPublishedLanes.delete(lane)) return true;
    const isExpected = this.#options.clock.now() < (this.#searchUntilByLane.get(lane) ?? -Infinity);
    if (!isExpected && !this.#nonEmptyOwnLanes.has(lane)) return false;
    const { mark } = this.#table.sql;
    const rows = await this.#table.read([
      `SELECT position FROM muon_outbox WHERE ${mark} = $1 AND ${
        isInLaneSql("$2")
      } ORDER BY ${mark}, position LIMIT 1`,
      ...[waitingMarkOf(broker), lane],
    ]);
    // Keep searching only this process's own lanes. The lane of another service is left to that service as soon as the
    // service publishes from it again.
    if (rows.length > 0 && this.#isOwn(lane)) this.#nonEmptyOwnLanes.add(lane);
    else this.#nonEmptyOwnLanes.delete(lane);
    return rows.length > 0;
  }

  #isOwn(lane: string): boolean {
    return lane === COMMON_LANE || this.#options.own.includes(lane);
  }

  /**
   * Records the oldest event of a lane. Returns whether the lane is stuck: its oldest event has not changed for as long
   * as the lease of a dead process would last.
   */
  #recordOldestEvent({ lane, position }: LaneHead): boolean {
    const now = this.#options.clock.now();
    if (this.#oldestEventByLane.get(lane)?.position !== position) {
      this.#oldestEventByLane.set(lane, { position, since: now });
    }
    const isStuck = now - this.#oldestEventByLane.get(lane)!.since >= leaseDurationFor(this.#table.wait);
    if (isStuck || this.#isOwn(lane)) this.expectEvents(lane);
    return isStuck;
  }
}
