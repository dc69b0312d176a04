/**
 * Connections to PostgreSQL, with the package `postgres`.
 *
 * @module
 */

import type { Options, Sql } from "postgres";
import { messageOf, MuonError, type Status } from "../../../runtime/model/errors.ts";
import { type Clock, sleep } from "../../../runtime/system/clock.ts";
import { redact } from "../../../runtime/system/log.ts";
import type { DialTlsOptions } from "../../../runtime/system/platform.ts";
import { loadPackage, rethrow } from "../../../runtime/system/packages.ts";
import { untilAborted } from "../../../runtime/util/async.ts";
import type { KvOptions } from "../kv.ts";
import { CHANNEL, SCHEMA, VERSION } from "./postgres_sql.ts";
import { checkFormat } from "../../../runtime/model/stored_format.ts";

/** What muon uses of the package. */
interface Library {
  default(url: string, options: Options<Record<never, never>>): Sql;
}

/** How long a query waits for a connection, in ms. Less than an operation does, so that its error has the cause. */
const PATIENCE = 4_000;
/** Pause before the next attempt to connect, in ms. */
const RETRY = 200;
/** How long the server may take to respond before the connections count as lost, in ms. */
const SILENCE = 10_000;

/** Options of {@link PostgresLink}. */
export interface PostgresOptions {
  /** `user:password@host:port/database?options`. @default {the variables `PGHOST` and so on} */
  readonly address?: string | undefined;
  /** Certificates for `sslmode=verify-full`. @default {the system's authorities, no client certificate} */
  readonly tls?: DialTlsOptions | undefined;
  /** Maximum number of connections. @default {`max` in the address, else 3} */
  readonly connections?: number;
  /** Clock. */
  readonly clock: Clock;
}

/** Options of {@link PostgresLink.run}. */
export interface RunOptions extends KvOptions {
  /** Whether the work must not be repeated if the server may have performed it. @default {false} */
  readonly writes?: boolean;
  /** How long the work may take, in ms. @default {10_000} */
  readonly timeout?: number;
}

interface Pool {
  readonly sql: Sql;
  /** Resolves when the tables exist. */
  prepared?: Promise<void> | undefined;
  listening?: Promise<unknown>;
}

/** A pool of connections. It is replaced after a connection fails, so that no query waits in it for the server. */
export class PostgresLink implements AsyncDisposable {
  readonly #connect: (onclose: () => void) => Sql;
  readonly #server: string;
  readonly #clock: Clock;
  readonly #listeners = new Set<(bucket?: string) => void>();
  #pool: Pool | undefined;
  #closed = false;

  private constructor(connect: (onclose: () => void) => Sql, clock: Clock) {
    this.#connect = connect;
    this.#clock = clock;
    this.#pool = this.#open();
    const { host, port } = this.#pool.sql.options;
    this.#server = `PostgreSQL at ${host[0]}:${port[0]}`;
  }

  /**
   * Loads the package. Does not connect yet.
   *
   * @throws {StartError} If the package is not installed.
   * @throws {TypeError} If the address is invalid.
   */
  static async load({ address = "", tls, clock, connections }: PostgresOptions): Promise<PostgresLink> {
    const { default: postgres } = await loadPackage<Library>("postgres", {
      neededBy: "PostgreSQL",
      load: () => import("postgres").catch(rethrow),
    });
    const url = /^postgres(ql)?:\/\//.test(address) ? address : `postgres://${address}`;
    const query = new URLSearchParams(url.split("?")[1]);
    const options = {
      max: connections ?? (Number(query.get("max")) || 3),
      idle_timeout: 30,
      connect_timeout: PATIENCE / 1_000,
      backoff: () => RETRY / 1_000,
      fetch_types: false,
      onnotice: () => {},
      connection: { application_name: "muon" },
      ...(query.get("sslmode") === "verify-full"
        ? { ssl: { ca: tls?.ca, cert: tls?.cert, key: tls?.key } }
        : {}),
    };
    try {
      return new PostgresLink((onclose) => postgres(url, { ...options, onclose }), clock);
    } catch {
      // The error of the package may have the password.
      throw new TypeError(
        "The address must be postgres://user:password@host:port/database, with special characters percent-encoded",
      );
    }
  }

  /**
   * Runs queries. Waits for a connection, and creates the tables if they are missing.
   *
   * @throws {MuonError} `unavailable`, if there is no connection. Errors of the server with a status that fits.
   */
  async run<T>(
    work: (sql: Sql) => Promise<T>,
    { signal, writes = false, timeout = SILENCE }: RunOptions = {},
  ): Promise<T> {
    const until = this.#clock.now() + PATIENCE;
    for (;; await sleep(this.#clock, RETRY, { signal })) {
      if (this.#closed) {
        throw new MuonError("canceled", `The connection to ${this.#server} is closed`, { id: "muon.kv" });
      }
      const pool = this.#pool ??= this.#open();
      let sent = false;
      try {
        await untilAborted(pool.prepared ??= this.#guard(pool, prepare(pool.sql), PATIENCE), signal);
        sent = true;
        return await untilAborted(this.#guard(pool, work(pool.sql), timeout), signal);
      } catch (cause) {
        signal?.throwIfAborted();
        if (!sent) void this.#drop(pool);
        if (cause instanceof MuonError) throw cause;
        const status = statusOf(cause);
        const unknown = writes && sent && status === "unavailable" && !NOT_PERFORMED.test(codeOf(cause));
        if (status === "unavailable" && !unknown && this.#clock.now() < until) continue;
        const more = unknown ? ". It is unknown whether the entries were written" : "";
        const reason = redact(messageOf(cause)) || codeOf(cause);
        throw new MuonError(status, `${this.#server}: ${reason}${more}`, { id: "muon.kv", cause });
      }
    }
  }

  /** Calls back with the bucket of each change, and without one if changes may have been missed. */
  onChange(listener: (bucket?: string) => void): Disposable {
    this.#listeners.add(listener);
    return { [Symbol.dispose]: () => void this.#listeners.delete(listener) };
  }

  /** Makes the current pool listen for changes. Call it within {@link PostgresLink.run}. */
  async listen(): Promise<void> {
    const pool = this.#pool;
    if (pool === undefined) return;
    await (pool.listening ??= pool.sql.listen(
      CHANNEL,
      (bucket) => this.#notify(bucket),
      () => this.#notify(),
    ));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closed = true;
    if (this.#pool !== undefined) await this.#drop(this.#pool);
  }

  /** The package keeps a query while it reconnects. That query must be the check, not a write that may time out. */
  #open(): Pool {
    const pool: Pool = { sql: this.#connect(() => pool.prepared = undefined) };
    return pool;
  }

  #notify(bucket?: string): void {
    for (const listener of this.#listeners) listener(bucket);
  }

  /** Drops the pool if a connection fails or stays silent, even if the caller no longer waits. */
  async #guard<T>(pool: Pool, work: Promise<T>, timeout: number): Promise<T> {
    const silence = Promise.withResolvers<never>();
    const timer = this.#clock.after(
      timeout,
      () => silence.reject(new Error(`no response within ${timeout} ms`)),
    );
    try {
      return await Promise.race([work, silence.promise]);
    } catch (error) {
      if (statusOf(error) === "unavailable") void this.#drop(pool);
      throw error;
    } finally {
      timer.cancel();
    }
  }

  async #drop(pool: Pool): Promise<void> {
    if (this.#pool !== pool) return;
    this.#pool = undefined;
    this.#notify();
    await pool.sql.end({ timeout: 0 });
  }
}

/** Checks first, so that a user who may not create tables can use existing ones. */
async function prepare(sql: Sql): Promise<void> {
  const [found] =
    await sql`SELECT to_regclass('muon_kv') IS NOT NULL AND to_regclass('muon_kv_head') IS NOT NULL AS ok`;
  if (!found!.ok) await sql.unsafe(SCHEMA);
  const [head] = await sql`SELECT version FROM muon_kv_head`;
  checkFormat("the table muon_kv", String(head?.version), VERSION);
}

/** Codes after which a write is certainly not committed: no connection, no tables, a replica, a conflict. */
const NOT_PERFORMED = /^(ECONNREFUSED|CONNECT_TIMEOUT|57P03|53300|42P01|42883|25006|40001|40P01)$/;

/** Source: {@link https://www.postgresql.org/docs/current/errcodes-appendix.html | PostgreSQL's error codes}. */
const STATUSES: readonly (readonly [RegExp, Status])[] = [
  [NOT_PERFORMED, "unavailable"],
  [/^(08|57)...$/, "unavailable"],
  [/^5[34]...$/, "resource_exhausted"],
  // A wrong password is a wrong setting of this process. As `unauthenticated`, it would blame the caller.
  [/^(28...|3[DF]000|42501)$|CERT|SIGNATURE/, "failed_precondition"],
  [/^(\d|P0|XX)/, "internal"],
];

function statusOf(error: unknown): Status {
  return STATUSES.find(([pattern]) => pattern.test(codeOf(error)))?.[1] ?? "unavailable";
}

function codeOf(error: unknown): string {
  return String(Object(error).code ?? "");
}
