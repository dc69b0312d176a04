/**
 * Runs work on MySQL and MariaDB, and repeats it where that is safe.
 *
 * @module
 */

import { EngineError, type Failure } from "../../../runtime/engine_support/errors.ts";
import {
  BINLOG_ADVICE,
  codeOf,
  failureOf,
  needsRowLogging,
  NOT_PERFORMED,
} from "../../../runtime/engine_support/mysql_errors.ts";
import { afterSilence, type TransferOptions } from "../../../runtime/engine_support/silence.ts";
import { messageOf, MuonError } from "../../../runtime/model/errors.ts";
import { type Clock, sleep } from "../../../runtime/system/clock.ts";
import { loadPackage, rethrow } from "../../../runtime/system/packages.ts";
import { untilAborted } from "../../../runtime/util/async.ts";
import type { MysqlAddress } from "./address.ts";
import type { Connection, Mysql, Query } from "./connection.ts";
import type { MysqlPool, Workload } from "./pool.ts";

/** How long work waits for a server that is away, in ms. Less than an operation does, so that its error has the cause. */
const PATIENCE = 4_000;
/** Pause before the next attempt, in ms. */
const RETRY = 200;
/** How long the server may be silent before the connections count as lost, in ms. */
const SILENCE = 10_000;

/** Each statement sees what is committed, and locks no gaps between keys. */
const SESSION = `SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED;
SET autocommit = 1, completion_type = 0, sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION', sql_safe_updates = 0,
  innodb_lock_wait_timeout = 3, max_sort_length = 2048;
SELECT @@wait_timeout AS seconds`;

/** Options of {@link MysqlLink}. */
export interface MysqlOptions<State> extends Workload {
  /** Has the connections. */
  readonly pool: MysqlPool;
  /** The server. */
  readonly address: MysqlAddress;
  /** Clock. */
  readonly clock: Clock;
  /** Runs once on each connection. Its result is passed to the work. */
  readonly prepare: (query: Query) => Promise<State>;
}

/** Options of {@link MysqlLink.run}. */
export interface RunOptions extends TransferOptions {
  /** Ends the wait. */
  readonly signal?: AbortSignal | undefined;
  /** Whether the work must not be repeated if the server may have performed it. @default {false} */
  readonly writes?: boolean;
  /** How long the server may be silent, in ms. @default {10_000} */
  readonly timeout?: number;
}

/**
 * Loads the package.
 *
 * @throws {StartError} If it is not installed.
 */
export async function loadMysql(): Promise<Mysql> {
  const load = async () => {
    try {
      return await import("mysql2");
    } catch (error) {
      rethrow(error);
    }
  };
  const loaded = await loadPackage<Mysql & { default?: Mysql }>("mysql2", { neededBy: "MySQL", load });
  return loaded.default ?? loaded;
}

/** The connections for one kind of work. A connection that has failed is closed, which ends its transaction. */
export class MysqlLink<State> implements AsyncDisposable {
  readonly #options: MysqlOptions<State>;
  #workload: Workload;
  readonly #states = new WeakMap<Connection, State>();
  #closed = false;

  /** Does not connect yet. */
  constructor(options: MysqlOptions<State>) {
    this.#options = options;
    this.#workload = options;
  }

  /** Returns a link that uses the same connections, but does not run `prepare`. It needs no disposal. */
  unprepared(): MysqlLink<void> {
    const link = new MysqlLink({ ...this.#options, prepare: () => Promise.resolve() });
    link.#workload = this.#workload;
    return link;
  }

  /**
   * Runs queries on one connection.
   *
   * @throws {MuonError} `unavailable`, if there is none. Errors of the server with a status that fits.
   */
  async run<T>(work: (query: Query, state: State) => Promise<T>, options: RunOptions = {}): Promise<T> {
    const { clock, address } = this.#options;
    const { signal, writes = false } = options;
    for (const until = clock.now() + PATIENCE;; await sleep(clock, RETRY, { signal })) {
      signal?.throwIfAborted();
      if (this.#closed || this.#options.pool.closed) {
        throw new MuonError("canceled", `The connection to MySQL at ${address.text} is closed`, {
          id: "muon.mysql",
        });
      }
      let sent = false;
      try {
        const send = (query: Query, state: State) => (sent = true, work(query, state));
        return await untilAborted(this.#attempt(send, options), signal);
      } catch (cause) {
        signal?.throwIfAborted();
        if (cause instanceof MuonError) throw cause;
        const failure = failureOf(cause);
        const unknown = writes && sent && failure === "unreachable" && !NOT_PERFORMED.test(codeOf(cause));
        if (failure === "unreachable" && !unknown && clock.now() < until) continue;
        const reason = needsRowLogging(cause) ? BINLOG_ADVICE : messageOf(cause) || codeOf(cause);
        throw this.error(unknown ? "unknown" : failure, reason, cause);
      }
    }
  }

  /** Returns an error that names the server. Without a failure, its status is `internal`. */
  error(failure: Failure | undefined, reason: string, cause?: unknown): MuonError {
    const { text: servers } = this.#options.address;
    // The package attaches the statement, which has users' values.
    Reflect.deleteProperty(Object(cause), "sql");
    return failure === undefined
      ? new MuonError("internal", `MySQL at ${servers}: ${reason}`, { id: "muon.mysql", cause })
      : new EngineError(failure, reason, { engine: "MySQL", servers, cause });
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#closed = true;
    this.#options.pool.leave(this.#workload);
    return Promise.resolve();
  }

  async #attempt<T>(work: (query: Query, state: State) => Promise<T>, options: RunOptions): Promise<T> {
    const { clock, pool } = this.#options;
    const { signal, sends, progressed, timeout = SILENCE } = options;
    const connection = await pool.acquire(this.#workload);
    const { query, hasReceived } = connection;
    const timer = afterSilence(clock, { timeout, sends, progressed, hasReceived }, () => {
      const silence = new Error(`no response within ${timeout} ms`);
      pool.drop(this.#workload, silence);
      connection.close(silence);
    });
    try {
      if (!this.#states.has(connection)) await this.#prepare(connection);
      // The caller may have left while it waited for a connection.
      const result = signal?.aborted ? undefined : await work(query, this.#states.get(connection)!);
      pool.release(connection);
      return result as T;
    } catch (error) {
      connection.quit();
      throw error;
    } finally {
      timer.cancel();
    }
  }

  async #prepare(connection: Connection): Promise<void> {
    if (connection.waitTimeout === undefined) {
      const [{ seconds }] = (await connection.query<[{ seconds: number }][]>(SESSION)).at(-1)!;
      connection.waitTimeout = seconds * 1_000;
    }
    this.#states.set(connection, await this.#options.prepare(connection.query));
  }
}
