/**
 * Changes the table of the store `mysql` without stalling its users.
 *
 * Even an online `ALTER TABLE` needs the table's metadata lock at its beginning and at its end. While it waits for that
 * lock behind an open transaction, such as that of a backup, all later statements wait, too. The shortest timeout is a
 * second, so a second connection ends the wait sooner. An account needs no privilege to see and end its own statements.
 *
 * @module
 */

import { codeOf } from "../../../runtime/engine_support/mysql_errors.ts";
import { type Clock, sleep } from "../../../runtime/system/clock.ts";
import type { Query } from "../client/connection.ts";
import type { MysqlLink } from "../client/mysql.ts";
import type { Workload } from "../client/pool.ts";

/** How long a change may take, in ms. */
export const ALTERING = 3_600_000;
/** Time between two looks at a change, in ms. Each attempt may wait for one more look, so that a busy table gets its turn. */
const LOOK = 25;
/** The most looks for which a change may wait for its lock. */
const MOST_LOOKS = 10;
/** Pause between two attempts, in ms. It doubles. */
const PAUSE = { first: 250, longest: 30_000 } as const;
/** After this number of attempts, a warning is logged. */
const QUIET_ATTEMPTS = 3;

/** Only MariaDB applies its limit for statements to `ALTER TABLE`. */
const SETTINGS = "SET lock_wait_timeout = 1 /*M! , max_statement_time = 0 */";
/** The errors if another process has made the change. */
const EXISTS: readonly string[] = ["1060", "1061", "1091", "1359"];
/** The errors if the change did not get its lock: a timeout, a deadlock, and `KILL QUERY`. */
const NO_LOCK: readonly string[] = ["1205", "1213", "1317"];

/** Options of {@link Alterations}. */
export interface AlterationsOptions {
  /** Returns the connections for a new kind of work. */
  readonly link: (workload: Workload) => MysqlLink<unknown>;
  /** Times the looks and the pauses. */
  readonly clock: Clock;
  /** Aborted when the store is closed. */
  readonly signal: AbortSignal;
  /** Tells the operator of a change that has to wait. */
  readonly warn: (warning: string) => void;
}

/** Runs one `ALTER TABLE` at a time. */
export class Alterations {
  readonly #options: AlterationsOptions;
  readonly #observer: MysqlLink<unknown>;
  #last: Promise<unknown> = Promise.resolve();

  constructor(options: AlterationsOptions) {
    this.#options = options;
    this.#observer = options.link({ connections: 1 });
  }

  /** Changes the table, unless the change is made. Waits for as long as other transactions keep the table. */
  run(statement: string): Promise<void> {
    const running = this.#last.then(() => this.#repeat(statement));
    this.#last = running.catch(() => {});
    return running;
  }

  async #repeat(statement: string): Promise<void> {
    const { clock, signal, warn } = this.#options;
    for (let attempt = 1; !await this.#attempt(statement, Math.min(attempt, MOST_LOOKS)); attempt++) {
      if (attempt === QUIET_ATTEMPTS) {
        warn("a new index waits until long transactions on its table have ended, such as that of a backup");
      }
      await sleep(clock, Math.min(PAUSE.longest, PAUSE.first * 2 ** (attempt - 1)), { signal });
    }
  }

  /** Returns whether the change is made. */
  async #attempt(statement: string, looks: number): Promise<boolean> {
    const { link, signal } = this.#options;
    await using builder = link({ connections: 1, session: "exclusive" });
    // The observer connects first, so that it is ready when the change begins to wait.
    await this.#observer.run(() => Promise.resolve(), { signal });
    return await builder.run(async (query) => {
      const [{ id }] = await query<[{ id: number }]>("SELECT CONNECTION_ID() AS id");
      const ended = new AbortController();
      // If the observer fails, the server's timeout ends the wait.
      this.#interrupt({ id, looks, signal: ended.signal }).catch(() => {});
      return await alter(query, statement).finally(() => ended.abort());
    }, { signal, timeout: ALTERING });
  }

  /** Ends the statement of the connection `id` when it has waited for its lock for more than `looks` looks. */
  async #interrupt(
    { id, looks, signal }: { readonly id: number; readonly looks: number; readonly signal: AbortSignal },
  ): Promise<void> {
    const waits = `SELECT 1 FROM information_schema.processlist
      WHERE id = ${id} AND state = 'Waiting for table metadata lock'
      AND (info LIKE '%ALTER TABLE muon%' OR info LIKE '%CREATE TRIGGER IF NOT EXISTS muon%')`;
    for (let waited = 0; waited <= looks;) {
      await sleep(this.#options.clock, LOOK, { signal });
      await this.#observer.run(async (query) => {
        waited = (await query<unknown[]>(waits)).length === 0 ? 0 : waited + 1;
        if (waited > looks) await query(`KILL QUERY ${id}`);
      }, { signal });
    }
  }
}

async function alter(query: Query, statement: string): Promise<boolean> {
  try {
    await query(`${SETTINGS}; ${statement}`);
    return true;
  } catch (error) {
    if (EXISTS.includes(codeOf(error))) return true;
    if (NO_LOCK.includes(codeOf(error))) return false;
    throw error;
  }
}
