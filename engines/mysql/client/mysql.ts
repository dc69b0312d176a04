/**
 * Runs work on MySQL and MariaDB, and retries it when that is safe.
 *
 * @module
 */

import { EngineError, type EngineFailure } from "../../../runtime/base/system/server_errors.ts";
import { BINLOG_ADVICE, codeOf, failureOf, needsRowLogging, NOT_COMMITTED_CODES } from "./errors.ts";
import { afterSilence, type TransferOptions } from "../../../runtime/base/system/silence.ts";
import { messageOf, MuonError } from "../../../runtime/base/model/errors.ts";
import { type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import { loadPackage, rethrow } from "../../../runtime/base/system/packages.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import type { MysqlAddress } from "./address.ts";
import type { Connection, MysqlDriver, Query } from "./connection.ts";
import type { MysqlPool, Workload } from "./pool.ts";

/**
 * How long work is retried while the server is unreachable, in ms. This is shorter than the timeout of a whole
 * operation, so that the operation's error names the real cause.
 */
const RETRY_TIMEOUT = 4_000;
/** Pause before the next attempt, in ms. */
const RETRY_DELAY = 200;
/** How long the server may send nothing before the connections are treated as lost, in ms. */
const SILENCE_TIMEOUT = 10_000;

/**
 * The SQL that sets up each session. With `READ COMMITTED`, each statement sees all committed data and takes no gap
 * locks.
 */
const SESSION_SETUP_SQL = `SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED;
SET autocommit = 1, completion_type = 0, sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION', sql_safe_updates = 0,
  innodb_lock_wait_timeout = 3, max_sort_length = 2048;
SELECT @@wait_timeout AS seconds`;

/** Options of {@link MysqlClient}. */
export interface MysqlOptions<State> extends Workload {
  /** The pool that provides the connections. */
  readonly pool: MysqlPool;
  /** The address of the server. */
  readonly address: MysqlAddress;
  /** The clock for timeouts and retries. */
  readonly clock: Clock;
  /** Runs once on each connection. Its result is passed to the work. */
  readonly prepare: (query: Query) => Promise<State>;
}

/** Options of {@link MysqlClient.run}. */
export interface RunOptions extends TransferOptions {
  /** Cancels waiting for the result. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Whether the work changes data. If so, it is not retried when the server may already have performed it.
   * @default {false}
   */
  readonly writes?: boolean;
  /** How long the server may send nothing before the work fails, in ms. @default {10_000} */
  readonly timeout?: number;
}

/**
 * Loads the package `mysql2`.
 *
 * @throws {StartError} If the package is not installed.
 */
export async function loadMysql(): Promise<MysqlDriver> {
  const importDriver = async () => {
    try {
      return await import("mysql2");
    } catch (error) {
      rethrow(error);
    }
  };
  const loadedPackage = await loadPackage<MysqlDriver & { default?: MysqlDriver }>("mysql2", {
    neededBy: "MySQL",
    load: importDriver,
  });
  return loadedPackage.default ?? loadedPackage;
}

/**
 * Runs one kind of work on connections from a pool. If the work fails, its connection is closed, which ends any open
 * transaction.
 */
export class MysqlClient<State> implements AsyncDisposable {
  readonly #options: MysqlOptions<State>;
  #workload: Workload;
  readonly #statesByConnection = new WeakMap<Connection, State>();
  #isClosed = false;

  /** Does not connect yet. */
  constructor(options: MysqlOptions<State>) {
    this.#options = options;
    this.#workload = options;
  }

  /**
   * Returns a client that uses the same connections, but does not run `prepare`. The returned client does not need to
   * be disposed.
   */
  unprepared(): MysqlClient<void> {
    const client = new MysqlClient({ ...this.#options, prepare: () => Promise.resolve() });
    client.#workload = this.#workload;
    return client;
  }

  /**
   * Runs queries on one connection.
   *
   * @throws {MuonError} `unavailable` if no connection can be made. An error from the server gets a matching status.
   */
  async run<T>(work: (query: Query, state: State) => Promise<T>, options: RunOptions = {}): Promise<T> {
    const { clock, address } = this.#options;
    const { signal, writes = false } = options;
    for (const retryUntil = clock.now() + RETRY_TIMEOUT;; await sleep(clock, RETRY_DELAY, { signal })) {
      signal?.throwIfAborted();
      if (this.#isClosed || this.#options.pool.closed) {
        throw new MuonError("canceled", `The connection to MySQL at ${address.text} is closed`, {
          id: "muon.mysql",
        });
      }
      let wasSent = false;
      try {
        const runWorkAndMarkSent = (query: Query, state: State) => (wasSent = true, work(query, state));
        return await untilAborted(this.#runOnce(runWorkAndMarkSent, options), signal);
      } catch (cause) {
        signal?.throwIfAborted();
        if (cause instanceof MuonError) throw cause;
        const failureKind = failureOf(cause);
        const isOutcomeUnknown = writes && wasSent && failureKind === "unreachable" &&
          !NOT_COMMITTED_CODES.test(codeOf(cause));
        if (failureKind === "unreachable" && !isOutcomeUnknown && clock.now() < retryUntil) continue;
        const reason = needsRowLogging(cause) ? BINLOG_ADVICE : messageOf(cause) || codeOf(cause);
        throw this.error(isOutcomeUnknown ? "unknown" : failureKind, reason, cause);
      }
    }
  }

  /** Returns an error that names the server. If `failure` is `undefined`, the error's status is `internal`. */
  error(failure: EngineFailure | undefined, reason: string, cause?: unknown): MuonError {
    const { text: servers } = this.#options.address;
    // Remove the statement that `mysql2` attaches to its errors, because it contains users' values.
    Reflect.deleteProperty(Object(cause), "sql");
    return failure === undefined
      ? new MuonError("internal", `MySQL at ${servers}: ${reason}`, { id: "muon.mysql", cause })
      : new EngineError(failure, reason, { engine: "MySQL", servers, cause });
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    this.#options.pool.leave(this.#workload);
    return Promise.resolve();
  }

  async #runOnce<T>(work: (query: Query, state: State) => Promise<T>, options: RunOptions): Promise<T> {
    const { clock, pool } = this.#options;
    const { signal, sends, progressed, timeout = SILENCE_TIMEOUT } = options;
    const connection = await pool.acquire(this.#workload);
    const { query, hasReceived } = connection;
    const timer = afterSilence(clock, { timeout, sends, progressed, hasReceived }, () => {
      const timeoutError = new Error(`no response within ${timeout} ms`);
      pool.drop(this.#workload, timeoutError);
      connection.close(timeoutError);
    });
    try {
      if (!this.#statesByConnection.has(connection)) await this.#prepareConnection(connection);
      // Skip the work if the caller has canceled while it waited for a connection.
      const result = signal?.aborted
        ? undefined
        : await work(query, this.#statesByConnection.get(connection)!);
      pool.release(connection);
      return result as T;
    } catch (error) {
      connection.quit();
      throw error;
    } finally {
      timer.cancel();
    }
  }

  async #prepareConnection(connection: Connection): Promise<void> {
    if (connection.waitTimeout === undefined) {
      const [{ seconds }] = (await connection.query<[{ seconds: number }][]>(SESSION_SETUP_SQL)).at(-1)!;
      connection.waitTimeout = seconds * 1_000;
    }
    this.#statesByConnection.set(connection, await this.#options.prepare(connection.query));
  }
}
