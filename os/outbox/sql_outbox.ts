/**
 * The table `muon_outbox`, in SQLite, PostgreSQL and MySQL.
 *
 * The column `refused` holds the mark of a row:
 *
 * | mark                          | the row                                                    |
 * | ----------------------------- | ---------------------------------------------------------- |
 * | `NULL`                        | is of an earlier release, or somebody asks for another try |
 * | `waits for BROKER`            | is in the lane of that broker                              |
 * | `waits for BROKER until TIME` | is not due yet                                             |
 * | `lease`                       | is no event, but the lease of a lane in PostgreSQL         |
 * | anything else                 | is refused for that reason                                 |
 *
 * Earlier releases publish only rows with `NULL`, so they send none to the wrong broker, and none early. And unlike a new
 * column or table, a mark needs no role that may change the schema. The header keeps a copy, from which a mark is restored.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import { ANY_BROKER } from "../../runtime/model/event.ts";
import type { Clock } from "../../runtime/system/clock.ts";
import { plainBytes } from "../../runtime/util/bytes.ts";
import {
  type Backlog,
  BATCH,
  type OutboxEntry,
  type OutboxStore,
  type Relayed,
  Tally,
} from "./outbox_store.ts";
import { eventFrom, type WaitingEvent } from "./waiting_event.ts";

/** A row of a result. */
export type Row = Readonly<Record<string, unknown>>;

/** A statement with `$1`, `$2`… and their values. */
export type Statement = readonly [sql: string, ...values: unknown[]];

/** A change of the rows that meet a condition, with the values of its `$1`, `$2`… */
export interface Update {
  /** The assignments. */
  readonly set: string;
  /** The condition, which no changed row meets. */
  readonly where: string;
  /** The values. */
  readonly values: readonly unknown[];
}

/** Header with the mark that the row was written with. */
export const MARK_HEADER = "Micro-Outbox";
/** Header with the time from which the event is due, in ms since the epoch. */
const TIME_HEADER = "Micro-Outbox-Time";
/** The mark of a lease. */
export const LEASE_MARK = "lease";
/** Number of rows that one statement changes or counts. */
export const PAGE = 1_000;
/** Whether a row is not due yet. Statements and their index must have the same text. */
export const IS_SCHEDULED = "refused LIKE 'waits for % until %'";

/** Whether a row has no mark. */
const IS_UNMARKED = "refused IS NULL";
/** Whether a row was written in a namespace. In the header, only the time follows the mark. */
const HAS_NAMESPACE = `header LIKE '%"${MARK_HEADER}":"%#%'`;

const MARK = /^waits for (\S+)(?: until (\S+))?$/;

/** Returns the mark of an event for a broker, which is due now or at a time. Marks of one broker sort by their time. */
export function markOf(broker: string, at?: number): string {
  return `waits for ${broker}${at === undefined ? "" : ` until ${new Date(Math.ceil(at)).toISOString()}`}`;
}

/** Returns the statement that adds an event. */
export function insertion(
  { id, topic, key, header, body, broker = ANY_BROKER, time, at }: WaitingEvent,
): Statement {
  const mark = markOf(broker, at);
  const headers = JSON.stringify({ ...header, [MARK_HEADER]: mark, [TIME_HEADER]: String(time) });
  return [
    "INSERT INTO muon_outbox (id, topic, key, header, body, refused) VALUES ($1, $2, $3, $4, $5, $6)",
    ...[id, topic, key ?? null, headers, body, mark],
  ];
}

/** Returns the statement that deletes an event that is not due yet, and returns its row. */
export function cancellation(topic: string, id: string, namespace: string | undefined): Statement {
  // The name of a broker ends with its namespace.
  const [like, pattern] = namespace === undefined ? ["NOT LIKE", "%#%"] : ["LIKE", `%#${namespace} until %`];
  return [
    `DELETE FROM muon_outbox WHERE id = $1 AND topic = $2 AND ${IS_SCHEDULED} AND refused ${like} $3 RETURNING position`,
    id,
    topic,
    pattern,
  ];
}

/** Returns the error for rows that the program's client has changed. */
export function oddRows(): MuonError {
  return new MuonError(
    "failed_precondition",
    "The database's client returns rows of another shape than the outbox has asked for: turn off its settings that transform rows or values",
    { id: "muon.outbox" },
  );
}

/** What the outboxes in SQL databases share. */
export abstract class SqlOutbox implements OutboxStore {
  /** The namespace of the process. Others may use the same table. */
  protected readonly namespace: string | undefined;
  readonly #clock: Clock;
  /** The column `refused`, compared byte by byte. */
  readonly #mark: string;
  #adopted = false;

  constructor(clock: Clock, mark: string, namespace: string | undefined) {
    this.namespace = namespace;
    this.#clock = clock;
    this.#mark = mark;
  }

  abstract prepare(): Promise<void>;
  abstract lease(lane: string): Promise<boolean>;
  abstract release(lane: string): Promise<void>;
  abstract watch(changed: () => void): void;
  abstract forget(before: number): Promise<void>;
  /** Runs a query outside of the program's transactions. */
  protected abstract read(statement: Statement): Promise<readonly Row[]>;
  /** Runs statements outside of the program's transactions. Returns the rows of the last. */
  protected abstract write(...statements: readonly Statement[]): Promise<readonly Row[]>;
  /** Lets other work run between two pages. */
  protected abstract pause(): Promise<void> | void;
  /**
   * Marks a page of the oldest rows that have no mark, unless an earlier release is publishing them. Returns their number.
   *
   * @param where A condition that only rows without a mark meet.
   */
  protected abstract adopt(where: string): Promise<number>;
  /** Moves a batch of the rows with marks after `lane` and up to `due` to the end of that lane, in the order of the marks. */
  protected abstract admit(
    marks: { readonly lane: string; readonly after: string; readonly due: string },
  ): Promise<unknown>;

  async look(broker: string): Promise<{ readonly lanes: readonly string[]; readonly next: number }> {
    const [mark, lane] = [this.#mark, markOf(broker)];
    const after = `${lane} until `;
    // A mark hides a row from earlier releases, and a process in a namespace would not publish it in their place.
    const adoptable = this.namespace === undefined ? IS_UNMARKED : `${IS_UNMARKED} AND ${HAS_NAMESPACE}`;
    // With `=`, PostgreSQL would scan the table for a mark that it expects to be common.
    const from = (parameter: string) =>
      `(SELECT min(${mark}) FROM muon_outbox WHERE ${mark} >= ${parameter})`;
    const look = async () => {
      const [{ unmarked, shared, own, next } = {}] = await this.read([
        `SELECT (SELECT 1 FROM muon_outbox WHERE ${adoptable} LIMIT 1) AS unmarked,
          ${from("$1")} AS shared, ${from("$2")} AS own, ${from("$3")} AS next`,
        ...[markOf(ANY_BROKER), lane, after],
      ]);
      const marks = [shared, own, next];
      if (unmarked === undefined || marks.some((one) => one !== null && typeof one !== "string")) {
        throw oddRows();
      }
      // Events for any broker were written without a namespace.
      const takesShared = shared === markOf(ANY_BROKER) && this.namespace === undefined;
      return {
        unmarked: unmarked !== null,
        lanes: [...takesShared ? [ANY_BROKER] : [], ...own === lane ? [broker] : []],
        next: String(next).startsWith(after) && new Date(String(next).slice(after.length)).getTime() ||
          Infinity,
      };
    };
    const found = await look();
    const now = Math.floor(this.#clock.wall());
    if (!found.unmarked && found.next > now) return found;
    this.#adopted ||= found.unmarked;
    if (found.unmarked) await this.adopt(adoptable);
    if (found.next <= now) await this.admit({ lane, after, due: markOf(broker, now) });
    return await look();
  }

  async oldest(lane: string, skip: ReadonlySet<string>, after = 0): Promise<readonly OutboxEntry[]> {
    const others = [...skip].map((_, at) => ` AND topic <> $${at + 3}`).join("");
    const rows = await this.read([
      `SELECT position, id, topic, muon_outbox.key, header, body FROM muon_outbox
        WHERE ${this.#mark} = $1 AND position > CAST($2 AS bigint)${others} ORDER BY ${this.#mark}, position LIMIT ${BATCH}`,
      ...[markOf(lane), String(after), ...skip],
    ]);
    if (rows.some(({ position }) => !Number.isFinite(Number(position)))) throw oddRows();
    return rows.map((row) => ({
      position: String(row.position),
      order: Number(row.position),
      event: eventOf(row),
    }));
  }

  async settle({ published, refused }: Relayed): Promise<void> {
    const statements = Array.from(refused, ([{ position }, reason]): Statement => [
      "UPDATE muon_outbox SET refused = $1 WHERE position = CAST($2 AS bigint)",
      ...[reason, position],
    ]);
    // One text for all batches, as each text is prepared and kept.
    const places = Array.from({ length: BATCH }, (_, at) => published[at]?.position ?? null);
    if (published.length > 0) statements.unshift([DELETE, ...places]);
    if (statements.length > 0) await this.write(...statements);
  }

  async backlog(): Promise<Backlog> {
    await this.prepare();
    const tally = new Tally();
    for (let after = "0";; await this.pause()) {
      const rows = await this.read([
        `SELECT position, refused FROM muon_outbox WHERE position > CAST($1 AS bigint) ORDER BY position LIMIT ${PAGE}`,
        after,
      ]);
      for (const { position, refused } of rows) {
        const [, broker, until] = MARK.exec(String(refused ?? markOf(ANY_BROKER))) ?? [];
        if (broker === undefined) tally.refused++;
        else if (until !== undefined) tally.scheduled(broker, new Date(until).getTime());
        else tally.waiting(broker, tally.hasWaiting(broker) ? undefined : await this.#timeOf(position));
      }
      if (rows.length < PAGE) return tally.backlog;
      after = String(rows.at(-1)!.position);
    }
  }

  async reassign(from: string, to: string): Promise<number> {
    await this.prepare();
    while (from === ANY_BROKER && await this.adopt(IS_UNMARKED) === PAGE) await this.pause();
    const [mark, old] = [this.#mark, markOf(from)];
    const inHeader = (lane: string) => `"${MARK_HEADER}":"${lane}`;
    const moved = await this.#inPages({
      set: "refused = replace(refused, $2, $1), header = replace(header, $3, $4)",
      where: `${mark} >= $2 AND ${mark} <= $5`,
      values: [
        markOf(to),
        old,
        inHeader(old),
        inHeader(markOf(to)),
        to === ANY_BROKER ? old : `${old} until ~`,
      ],
    });
    if (to === ANY_BROKER) await this.#unmark();
    return moved;
  }

  /** Leaves the rows of earlier releases as they were: only such processes may be left. */
  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#adopted) await this.#unmark();
  }

  /** Changes a page of rows. Returns their number. */
  protected async updatePage({ set, where, values }: Update): Promise<number> {
    const rows = await this.write([
      `UPDATE muon_outbox SET ${set} WHERE position IN (SELECT position FROM muon_outbox WHERE ${where}
        ORDER BY ${this.#mark}, position LIMIT ${PAGE}) AND ${where} RETURNING position`,
      ...values,
    ]);
    return rows.length;
  }

  #unmark(): Promise<number> {
    return this.#inPages({
      set: "refused = NULL",
      where: `${this.#mark} = $1`,
      values: [markOf(ANY_BROKER)],
    });
  }

  /** Repeats an update until it changes less than a page. Returns the number of all rows. */
  async #inPages(update: Update): Promise<number> {
    for (let total = 0;; await this.pause()) {
      const length = await this.updatePage(update);
      total += length;
      if (length < PAGE) return total;
    }
  }

  async #timeOf(position: unknown): Promise<number | undefined> {
    const [row] = await this.read([
      "SELECT * FROM muon_outbox WHERE position = CAST($1 AS bigint)",
      String(position),
    ]);
    // Only PostgreSQL has the column.
    return row && (Number(eventOf(row)?.header[TIME_HEADER]) || Number(row.time) || undefined);
  }
}

const DELETE = `DELETE FROM muon_outbox WHERE position IN (${
  Array.from({ length: BATCH }, (_, at) => `CAST($${at + 1} AS bigint)`).join(", ")
})`;

function eventOf({ id, topic, key, header, body }: Row): WaitingEvent | undefined {
  try {
    return eventFrom({
      id,
      topic,
      key,
      header: JSON.parse(String(header)),
      body: plainBytes(body as Uint8Array),
    });
  } catch {
    return undefined;
  }
}
