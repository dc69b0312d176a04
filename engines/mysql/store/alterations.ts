/**
 * Alters the table of the `mysql` store without blocking the clients that use it.
 *
 * Even an online `ALTER TABLE` needs the table's metadata lock at its start and at its end. While it waits for that
 * lock behind an open transaction, such as a backup, all later statements wait too. The server's shortest lock timeout
 * is one second, so a second connection cancels the wait sooner. An account needs no privilege to see and kill its own
 * statements.
 *
 * @module
 */

import { Semaphore } from "../../../runtime/base/util/semaphore.ts";
import { codeOf } from "../client/errors.ts";
import { type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import { backoff } from "../../../runtime/base/util/backoff.ts";
import type { Query } from "../client/connection.ts";
import type { MysqlClient } from "../client/mysql.ts";
import type { Workload } from "../client/pool.ts";

/** How long an `ALTER TABLE` may take, in ms. */
export const ALTER_TIMEOUT = 3_600_000;
/**
 * The time between two checks of whether the `ALTER TABLE` is waiting for its lock, in ms. Each attempt may wait for
 * one more check than the attempt before, so that a busy table is eventually altered too.
 */
const LOCK_POLL_INTERVAL = 25;
/** The maximum number of checks for which an `ALTER TABLE` may wait for its lock. */
const MAX_LOCK_POLLS = 10;
/** The pause between two attempts, in ms. It doubles after each attempt, from `first` up to `longest`. */
const RETRY_DELAY = { first: 250, longest: 30_000 } as const;
/** After this number of attempts, a warning is logged. */
const ATTEMPTS_BEFORE_WARNING = 3;

/**
 * The session settings for an `ALTER TABLE`. The statement time limit is lifted only in MariaDB, because MySQL does not
 * apply its limit to `ALTER TABLE`.
 */
const SESSION_SETTINGS_SQL = "SET lock_wait_timeout = 1 /*M! , max_statement_time = 0 */";
/** The error codes that mean that another process has already made the change. */
const ALREADY_DONE_CODES: readonly string[] = ["1060", "1061", "1091", "1359"];
/** The error codes that mean that the change did not get its lock: a timeout, a deadlock, and `KILL QUERY`. */
const LOCK_FAILURE_CODES: readonly string[] = ["1205", "1213", "1317"];

/** Options of {@link Alterations}. */
export interface AlterationsOptions {
  /** Creates a client for a new workload. */
  readonly createClient: (workload: Workload) => MysqlClient<unknown>;
  /** The clock for the lock checks and the pauses between attempts. */
  readonly clock: Clock;
  /** Aborted when the store is closed. */
  readonly signal: AbortSignal;
  /** Warns the operator that a change has to wait. */
  readonly warn: (warning: string) => void;
}

/** Runs one `ALTER TABLE` at a time. */
export class Alterations {
  readonly #options: AlterationsOptions;
  readonly #observerClient: MysqlClient<unknown>;
  readonly #alterations = new Semaphore(1);

  constructor(options: AlterationsOptions) {
    this.#options = options;
    this.#observerClient = options.createClient({ connections: 1 });
  }

  /**
   * Runs a statement that alters the table. Succeeds also if the change has already been made. Retries for as long as
   * other transactions hold the table's lock.
   */
  run(statement: string): Promise<void> {
    return this.#alterations.run(() => this.#runWithRetries(statement));
  }

  async #runWithRetries(statement: string): Promise<void> {
    const { clock, signal, warn } = this.#options;
    for (
      let attempt = 1;
      !await this.#tryAlteration(statement, Math.min(attempt, MAX_LOCK_POLLS));
      attempt++
    ) {
      if (attempt === ATTEMPTS_BEFORE_WARNING) {
        warn("a new index waits until long transactions on its table have ended, such as that of a backup");
      }
      await sleep(clock, backoff(RETRY_DELAY, attempt), { signal });
    }
  }

  /** Tries the statement once. Returns `true` if the change has been made, and `false` if it did not get its lock. */
  async #tryAlteration(statement: string, maxPolls: number): Promise<boolean> {
    const { createClient, signal } = this.#options;
    await using alterClient = createClient({ connections: 1, session: "exclusive" });
    // Connect the observer first, so that it is ready when the statement begins to wait for its lock.
    await this.#observerClient.run(() => Promise.resolve(), { signal });
    return await alterClient.run(async (query) => {
      const [{ id }] = await query<[{ id: number }]>("SELECT CONNECTION_ID() AS id");
      const endController = new AbortController();
      // Ignore a failure of the observer: the server's lock timeout then ends the wait.
      this.#killIfBlocked({ id, maxPolls, signal: endController.signal }).catch(() => {});
      return await runAlterStatement(query, statement).finally(() => endController.abort());
    }, { signal, timeout: ALTER_TIMEOUT });
  }

  /**
   * Kills the statement of the connection `id` once more than `maxPolls` checks in a row have found it waiting for its
   * lock.
   */
  async #killIfBlocked(
    { id, maxPolls, signal }: {
      readonly id: number;
      readonly maxPolls: number;
      readonly signal: AbortSignal;
    },
  ): Promise<void> {
    const isWaitingSql = `SELECT 1 FROM information_schema.processlist
      WHERE id = ${id} AND state = 'Waiting for table metadata lock'
      AND info LIKE '%ALTER TABLE muon%'`;
    for (let blockedPollCount = 0; blockedPollCount <= maxPolls;) {
      await sleep(this.#options.clock, LOCK_POLL_INTERVAL, { signal });
      await this.#observerClient.run(async (query) => {
        blockedPollCount = (await query<unknown[]>(isWaitingSql)).length === 0 ? 0 : blockedPollCount + 1;
        if (blockedPollCount > maxPolls) await query(`KILL QUERY ${id}`);
      }, { signal });
    }
  }
}

async function runAlterStatement(query: Query, statement: string): Promise<boolean> {
  try {
    await query(`${SESSION_SETTINGS_SQL}; ${statement}`);
    return true;
  } catch (error) {
    if (ALREADY_DONE_CODES.includes(codeOf(error))) return true;
    if (LOCK_FAILURE_CODES.includes(codeOf(error))) return false;
    throw error;
  }
}
