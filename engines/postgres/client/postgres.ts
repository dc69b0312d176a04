/**
 * Connections to PostgreSQL, with the package `postgres`: to the primary among several servers, or through a pooler.
 *
 * @module
 */

import { EngineError, type Failure } from "../../../runtime/engine_support/errors.ts";
import { PendingWork } from "../../../runtime/engine_support/pending_work.ts";
import type { TransferOptions } from "../../../runtime/engine_support/silence.ts";
import { messageOf, MuonError } from "../../../runtime/model/errors.ts";
import { type Clock, sleep } from "../../../runtime/system/clock.ts";
import { redact } from "../../../runtime/system/log.ts";
import { loadPackage, rethrow } from "../../../runtime/system/packages.ts";
import { untilAborted } from "../../../runtime/util/async.ts";
import type { PostgresAddress, PostgresServer } from "./address.ts";
import { IDENTIFY, type Identity, type Postgres } from "./connection.ts";
import { NOT_SENT, TOO_MANY_CONNECTIONS } from "./pool.ts";
import type { PoolSize } from "./pool_sizing.ts";
import { PoolShare } from "./pool_share.ts";
import { type Contact, createSession, type PostgresSession } from "./session.ts";

export type { Postgres, PostgresSession };

/** How long a query waits for a connection, in ms. Less than an operation does, so that its error has the cause. */
const PATIENCE = 4_000;
/** Pause before the next attempt to connect, and before the next server is tried beside a silent one, in ms. */
const RETRY = 200;
/** How long the server may be silent before the connections count as lost, in ms. */
const SILENCE = 10_000;
/** How much longer than the package muon waits for a connection, in ms. The package's error has the cause. */
const GRACE = 500;

/** The condition that the server takes no writes. */
export const IS_READ_ONLY = "current_setting('transaction_read_only') = 'on'";

/** The servers that have refused a login with the search path of a namespace, as PgBouncer does. */
const TAKES_NO_PATH = new WeakSet<PostgresServer>();

/** A contact, with the result of `prepare`. */
export type Checked<State> = Contact & { readonly state: State };

/** Options of {@link PostgresLink}. */
export interface PostgresOptions<State> {
  /** The package. */
  readonly postgres: Postgres;
  /** The servers. */
  readonly address: PostgresAddress;
  /** Maximum number of connections. */
  readonly connections: number;
  /** Links with the same object take their connections from one pool. @default {its connections are its own} */
  readonly shared?: PoolSize;
  /** Whether its statements must leave a connection of the pool to the other links. @default {false} */
  readonly isSlow?: boolean;
  /** Options of the package that replace those of the address. @default {none} */
  readonly settings?: Readonly<Record<string, unknown>>;
  /** Clock. */
  readonly clock: Clock;
  /** Runs before the first work, and again after a connection has closed. Its result is passed to the work. */
  readonly prepare: (session: PostgresSession) => Promise<State>;
  /** Called after the connections were dropped. @default {nothing} */
  readonly dropped?: () => void;
  /** Called when the link has connected to a server that takes writes, before any work. @default {nothing} */
  readonly foundPrimary?: (server: string) => void;
  /** Called with each result of `prepare`. @default {nothing} */
  readonly prepared?: (checked: Checked<State>) => void;
  /** May return what another link has just found out. The first work then begins without a check. @default {nothing} */
  readonly inherited?: () => Checked<State> | undefined;
}

/** Options of {@link PostgresLink.run}. */
export interface RunOptions extends TransferOptions {
  /** Ends the wait. */
  readonly signal?: AbortSignal | undefined;
  /** Whether the work must not be repeated if the server may have performed it. @default {false} */
  readonly writes?: boolean;
  /** How long the server may be silent after earlier work has ended, in ms. @default {10_000} */
  readonly timeout?: number;
  /** How long failed attempts are repeated, in ms. @default {4_000} */
  readonly patience?: number;
}

interface Opened {
  readonly client: PoolShare;
  readonly session: PostgresSession;
  readonly contact: Contact;
}

interface Pool<State> {
  /** Every client that was created for it. */
  readonly opened: Set<PoolShare>;
  /** Its work that has not ended. */
  readonly pending: PendingWork;
  session?: Promise<PostgresSession>;
  state?: Promise<State> | undefined;
  /** The server of its session, once it has a session. */
  contact?: Contact;
  /** Whether another server has been found to take writes since its own server was checked. */
  mayBeDemoted?: boolean;
}

/**
 * Loads the package.
 *
 * @throws {StartError} If it is not installed.
 */
export async function loadPostgres(): Promise<Postgres> {
  const load = async () => {
    try {
      return await import("postgres");
    } catch (error) {
      rethrow(error);
    }
  };
  return (await loadPackage<{ default: Postgres }>("postgres", { neededBy: "PostgreSQL", load })).default;
}

/** A pool of connections. It is replaced after a connection fails, so that no query waits in it for the server. */
export class PostgresLink<State> implements AsyncDisposable {
  readonly #options: PostgresOptions<State>;
  readonly #servers: string;
  #pool: Pool<State> | undefined;
  #isNew = true;
  #closed = false;

  /** Does not connect yet. */
  constructor(options: PostgresOptions<State>) {
    this.#options = options;
    this.#servers = options.address.servers.map(({ text }) => text).join(", ");
  }

  /**
   * Runs queries. Waits for a connection.
   *
   * @throws {MuonError} `unavailable`, if there is no connection. Errors of the server with a status that fits.
   */
  async run<T>(
    work: (session: PostgresSession, state: State) => Promise<T>,
    { signal, writes = false, timeout = SILENCE, patience = PATIENCE, sends, progressed }: RunOptions = {},
  ): Promise<T> {
    const { clock, address } = this.#options;
    const until = clock.now() + patience;
    for (;; await sleep(clock, RETRY, { signal })) {
      if (this.#closed) {
        throw new MuonError("canceled", `The connection to PostgreSQL at ${this.#servers} is closed`, {
          id: "muon.postgresql",
        });
      }
      const pool = this.#pool ??= this.#createPool();
      let sent = false;
      try {
        pool.session ??= this.#guard(
          pool,
          this.#connect(pool),
          { timeout: address.timeout + GRACE + RETRY * (address.servers.length - 1) },
        );
        pool.state ??= pool.session.then((session) =>
          this.#guard(pool, this.#prepare(pool, session), { timeout: address.timeout + GRACE })
        );
        const state = await untilAborted(pool.state, signal);
        const session = await pool.session;
        sent = true;
        return await untilAborted(
          this.#guard(pool, work(session, state), { timeout, sends, progressed }),
          signal,
        );
      } catch (cause) {
        signal?.throwIfAborted();
        if (!sent) {
          pool.state = undefined;
          if (pool.opened.size === 0 || !KEEPS_CONNECTIONS.includes(codeOf(cause))) void this.#drop(pool);
        }
        if (cause instanceof MuonError) throw cause;
        const failure = failureOf(cause);
        const unknown = writes && sent && failure === "unreachable" && !NOT_PERFORMED.test(codeOf(cause));
        if (failure === "unreachable" && !unknown && clock.now() < until) continue;
        throw this.error(unknown ? "unknown" : failure, reasonOf(cause), cause);
      }
    }
  }

  /** Returns an error that names the servers. Without a failure, its status is `internal`. */
  error(failure: Failure | undefined, reason: string, cause?: unknown): MuonError {
    return failure === undefined
      ? new MuonError("internal", `PostgreSQL at ${this.#servers}: ${reason}`, {
        id: "muon.postgresql",
        cause,
      })
      : new EngineError(failure, reason, { engine: "PostgreSQL", servers: this.#servers, cause });
  }

  /** Makes the next work prepare again. */
  forget(): void {
    if (this.#pool !== undefined) this.#pool.state = undefined;
  }

  /** Takes note of a primary. If the link has another server that no longer takes writes, its next work connects anew. */
  follow(primary: string): void {
    if (this.#pool?.contact === undefined || this.#pool.contact.server.text === primary) return;
    this.#pool.mayBeDemoted = true;
    this.forget();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closed = true;
    if (this.#pool !== undefined) await this.#drop(this.#pool);
  }

  #createPool(): Pool<State> {
    const { clock, address, inherited } = this.#options;
    const opened = new Set<PoolShare>();
    const pending = new PendingWork(clock, () => [...opened].some((client) => client.hasReceived()));
    const pool: Pool<State> = { opened, pending };
    const checked = this.#isNew ? inherited?.() : undefined;
    this.#isNew = false;
    if (checked === undefined) return pool;
    const session = createSession(this.#share(pool, checked), { ...checked, address, clock });
    return Object.assign(pool, {
      contact: checked,
      session: Promise.resolve(session),
      state: Promise.resolve(checked.state),
    });
  }

  async #prepare(pool: Pool<State>, session: PostgresSession): Promise<State> {
    if (pool.mayBeDemoted) {
      // Two servers of an address may both take writes, such as two poolers of one database.
      if (await isReadOnly(session)) throw new Error(`${session.server} is not a primary`);
      pool.mayBeDemoted = false;
    }
    const state = await this.#options.prepare(session);
    this.#options.prepared?.({ ...pool.contact!, state });
    return state;
  }

  /** Tries the servers in order. One that is silent delays the next only briefly. */
  async #connect(pool: Pool<State>): Promise<PostgresSession> {
    const { address: { servers }, clock } = this.#options;
    const attempts: Promise<Opened>[] = [];
    let found = false;
    for (const server of servers) {
      if (found || this.#pool !== pool) break;
      const attempt = this.#open(pool, server);
      attempts.push(attempt);
      if (attempts.length === servers.length) break;
      await Promise.race([attempt.then(() => found = true, () => {}), sleep(clock, RETRY)]);
    }
    const { client, session, contact } = await Promise.any(attempts).catch(({ errors }: AggregateError) => {
      // A refused login says more than that another server is down.
      throw errors.find((error) => failureOf(error) !== "unreachable") ?? errors[0];
    });
    for (const other of pool.opened) {
      if (other !== client && pool.opened.delete(other)) void other.close();
    }
    pool.contact = contact;
    if (!session.readOnly) this.#options.foundPrimary?.(session.server);
    return session;
  }

  /** Joins the connections of a login. */
  #share(pool: Pool<State>, { server, login }: Omit<Contact, "identity">): PoolShare {
    const { postgres, connections, clock, settings, shared: size, isSlow } = this.#options;
    const [renewed] = server.attempts;
    const client: PoolShare = new PoolShare({
      postgres,
      server: server.text,
      settings: { ...login, pass: renewed!.pass && (() => renewed!.pass), ...settings },
      reload: server.reload,
      clock,
    }, {
      max: connections,
      size,
      isSlow,
      // What waits for a new connection must be the check, not a write that may time out.
      onLoss: (): unknown => pool.opened.has(client) && (pool.state = undefined),
    });
    pool.opened.add(client);
    return client;
  }

  async #open(pool: Pool<State>, server: PostgresServer, attempt = 0): Promise<Opened> {
    const { address, clock } = this.#options;
    const given = server.attempts[attempt]!;
    const { search_path: _, ...withoutPath } = given.connection as Record<string, unknown>;
    const sendsPath = address.schema !== undefined && !address.pooled && !TAKES_NO_PATH.has(server);
    const login = sendsPath || address.schema === undefined ? given : { ...given, connection: withoutPath };
    const client = this.#share(pool, { server, login });
    try {
      const contact = { server, login, identity: await client.query<Identity>(IDENTIFY) };
      const session = createSession(client, { ...contact, address, clock });
      const wanted = address.target === "any" && address.servers.length > 1 ? "primary" : address.target;
      if (wanted === (session.readOnly ? "primary" : "standby")) {
        throw new Error(`${server.text} is not a ${wanted}`);
      }
      return { client, session, contact };
    } catch (error) {
      const isWanted = pool.opened.delete(client);
      void client.close();
      if (isWanted && sendsPath && codeOf(error) === POOLER_ERROR) {
        TAKES_NO_PATH.add(server);
        return await this.#open(pool, server, attempt);
      }
      // pg_hba.conf can allow a user only with TLS, or only without.
      if (!isWanted || codeOf(error) !== "28000" || attempt + 1 === server.attempts.length) throw error;
      return await this.#open(pool, server, attempt + 1).catch((second) => {
        throw failureOf(second) === "unreachable" ? error : second;
      });
    }
  }

  /** Drops the pool if a connection fails or stays silent, even if the caller no longer waits. */
  #guard<T>(
    pool: Pool<State>,
    response: Promise<T>,
    { timeout, sends, progressed }: TransferOptions & { readonly timeout: number },
  ): Promise<T> {
    return new Promise((resolve, reject) => {
      const fail = (error: unknown): void => {
        pool.pending.delete(work);
        const isLost = !(error instanceof MuonError) && failureOf(error) === "unreachable";
        if (isLost && !KEEPS_CONNECTIONS.includes(codeOf(error))) void this.#drop(pool);
        reject(error);
      };
      const work = { timeout, sends, progressed, fail };
      pool.pending.add(work);
      response.then((result) => {
        pool.pending.delete(work);
        resolve(result);
      }, fail);
    });
  }

  async #drop(pool: Pool<State>): Promise<void> {
    if (this.#pool !== pool) return;
    this.#pool = undefined;
    this.#options.dropped?.();
    const opened = [...pool.opened];
    pool.opened.clear();
    await Promise.all(opened.map((client) => this.#closed ? client.release() : client.close()));
  }
}

/** Asks whether the server of a session takes no writes now. */
export async function isReadOnly(session: PostgresSession): Promise<boolean> {
  return (await session.query(`SELECT 1 WHERE ${IS_READ_ONLY}`)).length > 0;
}

/** PgBouncer has one code for all its errors. */
const POOLER_ERROR = "08P01";
/** The server has ended a session while it was idle, so a statement that was on its way has not run. */
const IDLE_SESSION = "57P05";
/** Codes that leave the other statements of a pool alone. The last two are `statement_timeout` and `lock_timeout`. */
const KEEPS_CONNECTIONS: readonly string[] = [TOO_MANY_CONNECTIONS, NOT_SENT, IDLE_SESSION, "57014", "55P03"];

/** Codes after which a write is certainly not committed: no connection, no tables, a replica, a conflict, a timeout. */
const NOT_PERFORMED =
  /^(NOT_SENT|ECONNREFUSED|CONNECT_TIMEOUT|57P03|53300|42P01|42883|25006|40001|40P01|55P03|57014|57P05)$/;

/** Source: {@link https://www.postgresql.org/docs/current/errcodes-appendix.html | PostgreSQL's error codes}. */
const FAILURES: readonly (readonly [RegExp, Failure | undefined])[] = [
  [NOT_PERFORMED, "unreachable"],
  [/^(08|57)...$/, "unreachable"],
  [/^5[34]...$/, "full"],
  [/^28...$/, "login"],
  [/^42501$/, "denied"],
  [/^(3[DF]000|42704|22023)$|CERT|SIGNATURE/, "refused"],
  [/^(\d|P0|XX)/, undefined],
];

function failureOf(error: unknown): Failure | undefined {
  if (
    codeOf(error) === POOLER_ERROR &&
    /authentication failed|no such (user|database)|unsupported startup|SSL required/i.test(messageOf(error))
  ) {
    return "refused";
  }
  const found = FAILURES.find(([pattern]) => pattern.test(codeOf(error)));
  return found === undefined ? "unreachable" : found[1];
}

function reasonOf(error: unknown): string {
  const code = codeOf(error);
  if (code === "CONNECTION_DESTROYED") return "the connection was given up, as the server is silent or away";
  const reason = redact(messageOf(error)) || code;
  return code === TOO_MANY_CONNECTIONS
    ? `${reason}. Raise that limit, or lower max in the addresses of other processes`
    : reason;
}

function codeOf(error: unknown): string {
  const { code, cause } = Object(error);
  return cause?.code === IDLE_SESSION ? IDLE_SESSION : String(code ?? "");
}
