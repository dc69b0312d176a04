/**
 * Connects to PostgreSQL with the package `postgres`. It finds the primary among several servers, and also works
 * through a pooler.
 *
 * @module
 */

import { EngineError, type EngineFailure } from "../../../runtime/base/system/server_errors.ts";
import { PendingWork } from "./pending_work.ts";
import type { TransferOptions } from "../../../runtime/base/system/silence.ts";
import { messageOf, MuonError } from "../../../runtime/base/model/errors.ts";
import { type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import { redact } from "../../../runtime/base/log/log.ts";
import { loadPackage, rethrow } from "../../../runtime/base/system/packages.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import type { PostgresAddress, PostgresServer } from "./address.ts";
import { IDENTIFY_STATEMENT, type Postgres, type SessionIdentity } from "./connection.ts";
import { NOT_SENT, TOO_MANY_CONNECTIONS } from "./pool.ts";
import type { PoolSize } from "./pool_sizing.ts";
import { PoolShare } from "./pool_share.ts";
import { type ConnectedServer, createSession, type PostgresSession } from "./session.ts";

export type { Postgres, PostgresSession };

/**
 * How long a query is retried while there is no connection, in ms. This is shorter than the timeout of a whole
 * operation, so that the operation's error names the real cause.
 */
const RETRY_TIMEOUT = 4_000;
/**
 * The pause before the next attempt to connect, in ms. It is also how long a server may take to respond before the next
 * server is tried in parallel.
 */
const RETRY_DELAY = 200;
/** How long the server may send nothing before the connections are treated as lost, in ms. */
const SILENCE_TIMEOUT = 10_000;
/**
 * How much longer than the driver's connect timeout muon waits for a connection, in ms. The driver should time out
 * first, because its error names the cause.
 */
const CONNECT_TIMEOUT_MARGIN = 500;

/** The SQL condition that the server accepts no writes. */
export const IS_READ_ONLY_SQL = "current_setting('transaction_read_only') = 'on'";

/** A server that has accepted a login, with the result of `prepare` on that server. */
export type PreparedServer<State> = ConnectedServer & { readonly state: State };

/** Options of {@link PostgresClient}. */
export interface PostgresOptions<State> {
  /** The loaded package `postgres`. */
  readonly postgres: Postgres;
  /** The address of the servers. */
  readonly address: PostgresAddress;
  /** Maximum number of connections. */
  readonly connections: number;
  /**
   * The size of a shared pool. Clients with the same object take their connections from the same pool.
   * @default {its connections are its own}
   */
  readonly shared?: PoolSize;
  /**
   * Whether the client's statements may run for a long time, so that it must leave a connection of the pool for the
   * other clients. @default {false}
   */
  readonly isSlow?: boolean;
  /** Options for the package `postgres` that override those from the address. @default {none} */
  readonly settings?: Readonly<Record<string, unknown>>;
  /** The clock for timeouts and retries. */
  readonly clock: Clock;
  /** Runs before the first work, and again after a connection has closed. Its result is passed to the work. */
  readonly prepare: (session: PostgresSession) => Promise<State>;
  /** Called after the connections were dropped. @default {nothing} */
  readonly dropped?: () => void;
  /** Called when the client has connected to a server that accepts writes, before any work runs. @default {nothing} */
  readonly foundPrimary?: (server: string) => void;
  /** Called with each result of `prepare`. @default {nothing} */
  readonly prepared?: (checked: PreparedServer<State>) => void;
  /**
   * May return the result of a recent `prepare` by another client. The first work then starts without running `prepare`
   * itself. @default {nothing}
   */
  readonly inherited?: () => PreparedServer<State> | undefined;
}

/** Options of {@link PostgresClient.run}. */
export interface RunOptions extends TransferOptions {
  /** Cancels waiting for the result. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Whether the work changes data. If so, it is not retried when the server may already have performed it.
   * @default {false}
   */
  readonly writes?: boolean;
  /** How long the server may send nothing, counted from the end of earlier work, in ms. @default {10_000} */
  readonly timeout?: number;
  /** For how long failed attempts are retried, in ms. @default {4_000} */
  readonly retryTimeout?: number;
}

interface OpenedSession {
  readonly client: PoolShare;
  readonly session: PostgresSession;
  readonly contact: ConnectedServer;
}

interface ConnectionSet<State> {
  /** Every pool share that was created for this set of connections. */
  readonly opened: Set<PoolShare>;
  /** The work on these connections that has not ended yet. */
  readonly pending: PendingWork;
  session?: Promise<PostgresSession>;
  state?: Promise<State> | undefined;
  /** The server that the session uses, once there is a session. */
  contact?: ConnectedServer;
  /** Whether another server was found to accept writes since this server was last checked. */
  mayBeDemoted?: boolean;
}

/**
 * Loads the package `postgres`.
 *
 * @throws {StartError} If the package is not installed.
 */
export async function loadPostgres(): Promise<Postgres> {
  const importDriver = async () => {
    try {
      return await import("postgres");
    } catch (error) {
      rethrow(error);
    }
  };
  return (await loadPackage<{ default: Postgres }>("postgres", {
    neededBy: "PostgreSQL",
    load: importDriver,
  })).default;
}

/**
 * Runs one kind of work on a set of connections. After a connection fails, the whole set is replaced, so that no query
 * stays queued for an unreachable server.
 */
export class PostgresClient<State> implements AsyncDisposable {
  readonly #options: PostgresOptions<State>;
  readonly #servers: string;
  #pool: ConnectionSet<State> | undefined;
  #isNew = true;
  #isClosed = false;

  /** Does not connect yet. */
  constructor(options: PostgresOptions<State>) {
    this.#options = options;
    this.#servers = options.address.servers.map(({ text }) => text).join(", ");
  }

  /**
   * Runs queries, after waiting for a connection if necessary.
   *
   * @throws {MuonError} `unavailable` if no connection can be made. An error from the server gets a matching status.
   */
  async run<T>(
    work: (session: PostgresSession, state: State) => Promise<T>,
    {
      signal,
      writes = false,
      timeout = SILENCE_TIMEOUT,
      retryTimeout = RETRY_TIMEOUT,
      sends,
      progressed,
    }: RunOptions = {},
  ): Promise<T> {
    const { clock, address } = this.#options;
    const retryUntil = clock.now() + retryTimeout;
    for (;; await sleep(clock, RETRY_DELAY, { signal })) {
      if (this.#isClosed) {
        throw new MuonError("canceled", `The connection to PostgreSQL at ${this.#servers} is closed`, {
          id: "muon.postgresql",
        });
      }
      const pool = this.#pool ??= this.#createPool();
      let wasSent = false;
      try {
        pool.session ??= this.#dropOnFailure(
          pool,
          this.#connect(pool),
          { timeout: address.timeout + CONNECT_TIMEOUT_MARGIN + RETRY_DELAY * (address.servers.length - 1) },
        );
        pool.state ??= pool.session.then((session) =>
          this.#dropOnFailure(pool, this.#prepareSession(pool, session), {
            timeout: address.timeout + CONNECT_TIMEOUT_MARGIN,
          })
        );
        const state = await untilAborted(pool.state, signal);
        const session = await pool.session;
        wasSent = true;
        return await untilAborted(
          this.#dropOnFailure(pool, work(session, state), { timeout, sends, progressed }),
          signal,
        );
      } catch (cause) {
        signal?.throwIfAborted();
        if (!wasSent) {
          pool.state = undefined;
          if (pool.opened.size === 0 || !CODES_THAT_KEEP_CONNECTIONS.includes(errorCodeOf(cause))) {
            void this.#dropPool(pool);
          }
        }
        if (cause instanceof MuonError) throw cause;
        const failureKind = failureKindOf(cause);
        const isOutcomeUnknown = writes && wasSent && failureKind === "unreachable" &&
          !NOT_PERFORMED_CODES.test(errorCodeOf(cause));
        if (failureKind === "unreachable" && !isOutcomeUnknown && clock.now() < retryUntil) continue;
        throw this.error(isOutcomeUnknown ? "unknown" : failureKind, reasonOf(cause), cause);
      }
    }
  }

  /** Returns an error that names the servers. If `failure` is `undefined`, the error's status is `internal`. */
  error(failure: EngineFailure | undefined, reason: string, cause?: unknown): MuonError {
    return failure === undefined
      ? new MuonError("internal", `PostgreSQL at ${this.#servers}: ${reason}`, {
        id: "muon.postgresql",
        cause,
      })
      : new EngineError(failure, reason, { engine: "PostgreSQL", servers: this.#servers, cause });
  }

  /** Discards the result of `prepare`, so that it runs again before the next work. */
  forget(): void {
    if (this.#pool !== undefined) this.#pool.state = undefined;
  }

  /**
   * Records that a primary was found. If this client uses another server that no longer accepts writes, it reconnects
   * before its next work.
   */
  follow(primary: string): void {
    if (this.#pool?.contact === undefined || this.#pool.contact.server.text === primary) return;
    this.#pool.mayBeDemoted = true;
    this.forget();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    if (this.#pool !== undefined) await this.#dropPool(this.#pool);
  }

  #createPool(): ConnectionSet<State> {
    const { clock, address, inherited } = this.#options;
    const openedClients = new Set<PoolShare>();
    const pendingWork = new PendingWork(
      clock,
      () => [...openedClients].some((client) => client.hasReceived()),
    );
    const pool: ConnectionSet<State> = { opened: openedClients, pending: pendingWork };
    const inheritedServer = this.#isNew ? inherited?.() : undefined;
    this.#isNew = false;
    if (inheritedServer === undefined) return pool;
    const session = createSession(this.#createPoolShare(pool, inheritedServer), {
      ...inheritedServer,
      address,
      clock,
    });
    return Object.assign(pool, {
      contact: inheritedServer,
      session: Promise.resolve(session),
      state: Promise.resolve(inheritedServer.state),
    });
  }

  async #prepareSession(pool: ConnectionSet<State>, session: PostgresSession): Promise<State> {
    if (pool.mayBeDemoted) {
      // Check the server before leaving it, because two servers of an address may both accept writes, such as two
      // poolers of one database.
      if (await isReadOnly(session)) throw new Error(`${session.server} is not a primary`);
      pool.mayBeDemoted = false;
    }
    const state = await this.#options.prepare(session);
    this.#options.prepared?.({ ...pool.contact!, state });
    return state;
  }

  /** Tries the servers in order. A server that does not respond delays the attempt on the next server only briefly. */
  async #connect(pool: ConnectionSet<State>): Promise<PostgresSession> {
    const { address: { servers }, clock } = this.#options;
    const connectionAttempts: Promise<OpenedSession>[] = [];
    let hasConnected = false;
    for (const server of servers) {
      if (hasConnected || this.#pool !== pool) break;
      const attempt = this.#openSession(pool, server);
      connectionAttempts.push(attempt);
      if (connectionAttempts.length === servers.length) break;
      await Promise.race([attempt.then(() => hasConnected = true, () => {}), sleep(clock, RETRY_DELAY)]);
    }
    const { client, session, contact } = await Promise.any(connectionAttempts).catch(
      ({ errors }: AggregateError) => {
        // Prefer an error such as a refused login, which is more informative than that another server is down.
        throw errors.find((error) => failureKindOf(error) !== "unreachable") ?? errors[0];
      },
    );
    for (const otherClient of pool.opened) {
      if (otherClient !== client && pool.opened.delete(otherClient)) void otherClient.close();
    }
    pool.contact = contact;
    if (!session.readOnly) this.#options.foundPrimary?.(session.server);
    return session;
  }

  /** Creates a share of the pool for a login. */
  #createPoolShare(
    pool: ConnectionSet<State>,
    { server, login }: Omit<ConnectedServer, "identity">,
  ): PoolShare {
    const { postgres, connections, clock, settings, shared: size, isSlow } = this.#options;
    const [firstAttempt] = server.attempts;
    const client: PoolShare = new PoolShare({
      postgres,
      server: server.text,
      settings: { ...login, pass: firstAttempt!.pass && (() => firstAttempt!.pass), ...settings },
      reload: server.reload,
      clock,
    }, {
      max: connections,
      size,
      isSlow,
      // Run `prepare` again after a loss, so that it is what waits for the new connection, and not a write that may
      // time out.
      onLoss: (): unknown => pool.opened.has(client) && (pool.state = undefined),
    });
    pool.opened.add(client);
    return client;
  }

  async #openSession(
    pool: ConnectionSet<State>,
    server: PostgresServer,
    { attemptIndex = 0, forcesSync = false } = {},
  ): Promise<OpenedSession> {
    const { address, clock } = this.#options;
    const attemptOptions = server.attempts[attemptIndex]!;
    const { search_path: _, ...withoutPath } = attemptOptions.connection as Record<string, unknown>;
    const shouldSendSearchPath = address.schema !== undefined && !address.pooled &&
      !server.refusesSearchPath;
    const settings = shouldSendSearchPath || address.schema === undefined
      ? attemptOptions.connection
      : withoutPath;
    const loginOptions = {
      ...attemptOptions,
      connection: forcesSync ? { ...settings as object, synchronous_commit: "on" } : settings,
    };
    const client = this.#createPoolShare(pool, { server, login: loginOptions });
    try {
      const connectedServer = {
        server,
        login: loginOptions,
        identity: await client.query<SessionIdentity>(IDENTIFY_STATEMENT),
      };
      const session = createSession(client, { ...connectedServer, address, clock });
      const wantedTarget = address.target === "any" && address.servers.length > 1
        ? "primary"
        : address.target;
      if (wantedTarget === (session.readOnly ? "primary" : "standby")) {
        throw new Error(`${server.text} is not a ${wantedTarget}`);
      }
      const isUnsafe = address.unsafeCommitModes.includes(connectedServer.identity[0]!.commit);
      if (!isUnsafe || forcesSync || session.pooled) return { client, session, contact: connectedServer };
    } catch (error) {
      const isWanted = pool.opened.delete(client);
      void client.close();
      if (isWanted && shouldSendSearchPath && errorCodeOf(error) === POOLER_ERROR_CODE) {
        server.refusesSearchPath = true;
        return await this.#openSession(pool, server, { attemptIndex });
      }
      // After a refused authorization, try the next TLS setting, because pg_hba.conf may allow a user only with TLS, or
      // only without.
      if (!isWanted || errorCodeOf(error) !== "28000" || attemptIndex + 1 === server.attempts.length) {
        throw error;
      }
      return await this.#openSession(pool, server, { attemptIndex: attemptIndex + 1 }).catch((second) => {
        throw failureKindOf(second) === "unreachable" ? error : second;
      });
    }
    // Log in again with `synchronous_commit` on, so that each later connection has that setting, too.
    const isWanted = pool.opened.delete(client);
    await client.close();
    if (!isWanted || this.#pool !== pool) throw new Error("the connection was closed");
    return await this.#openSession(pool, server, { attemptIndex, forcesSync: true });
  }

  /**
   * Waits for a response, and drops the connections if one of them fails or stops responding. This happens even if the
   * caller no longer waits.
   */
  #dropOnFailure<T>(
    pool: ConnectionSet<State>,
    response: Promise<T>,
    { timeout, sends, progressed }: TransferOptions & { readonly timeout: number },
  ): Promise<T> {
    return new Promise((resolve, reject) => {
      const onFailure = (error: unknown): void => {
        pool.pending.delete(work);
        const isLost = !(error instanceof MuonError) && failureKindOf(error) === "unreachable";
        if (isLost && !CODES_THAT_KEEP_CONNECTIONS.includes(errorCodeOf(error))) void this.#dropPool(pool);
        reject(error);
      };
      const work = { timeout, sends, progressed, fail: onFailure };
      pool.pending.add(work);
      response.then((result) => {
        pool.pending.delete(work);
        resolve(result);
      }, onFailure);
    });
  }

  async #dropPool(pool: ConnectionSet<State>): Promise<void> {
    if (this.#pool !== pool) return;
    this.#pool = undefined;
    this.#options.dropped?.();
    const openedClients = [...pool.opened];
    pool.opened.clear();
    await Promise.all(openedClients.map((client) => this.#isClosed ? client.release() : client.close()));
  }
}

/** Queries whether the server of a session is currently read-only. */
export async function isReadOnly(session: PostgresSession): Promise<boolean> {
  return (await session.query(`SELECT 1 WHERE ${IS_READ_ONLY_SQL}`)).length > 0;
}

/** The single error code that PgBouncer uses for all its errors. */
const POOLER_ERROR_CODE = "08P01";
/**
 * The error code for a session that the server has ended while it was idle. A statement that was in transit has not
 * run.
 */
const IDLE_SESSION_TIMEOUT_CODE = "57P05";
/**
 * The error codes after which the connections stay open, so that other statements are not affected. The last two are
 * `statement_timeout` and `lock_timeout`.
 */
const CODES_THAT_KEEP_CONNECTIONS: readonly string[] = [
  TOO_MANY_CONNECTIONS,
  NOT_SENT,
  IDLE_SESSION_TIMEOUT_CODE,
  "57014",
  "55P03",
];

/**
 * Matches the error codes after which a write was certainly not committed: no connection, a missing schema or table, a replica, a
 * conflict, or a timeout.
 */
const NOT_PERFORMED_CODES =
  /^(NOT_SENT|ECONNREFUSED|CONNECT_TIMEOUT|57P03|53300|3F000|42P01|42883|25006|40001|40P01|55P03|57014|57P05)$/;

/**
 * Maps error codes to kinds of failure. The first match wins. Source:
 * {@link https://www.postgresql.org/docs/current/errcodes-appendix.html | PostgreSQL's error codes}.
 */
const FAILURE_PATTERNS: readonly (readonly [RegExp, EngineFailure | undefined])[] = [
  [NOT_PERFORMED_CODES, "unreachable"],
  [/^(08|57)...$/, "unreachable"],
  [/^5[34]...$/, "full"],
  [/^(28...|AUTH_METHOD_REFUSED|CHANNEL_BINDING_REQUIRED)$/, "login"],
  [/^42501$/, "denied"],
  [/^(3D000|42704|22023)$|CERT|SIGNATURE/, "refused"],
  [/^(\d|P0|XX)/, undefined],
];

function failureKindOf(error: unknown): EngineFailure | undefined {
  if (
    errorCodeOf(error) === POOLER_ERROR_CODE &&
    /authentication failed|no such (user|database)|unsupported startup|SSL required/i.test(messageOf(error))
  ) {
    return "refused";
  }
  const matchingPattern = FAILURE_PATTERNS.find(([pattern]) => pattern.test(errorCodeOf(error)));
  return matchingPattern === undefined ? "unreachable" : matchingPattern[1];
}

function reasonOf(error: unknown): string {
  const code = errorCodeOf(error);
  if (code === "CONNECTION_DESTROYED") return "the connection was given up, as the server is silent or away";
  const reason = redact(messageOf(error)) || code;
  return code === TOO_MANY_CONNECTIONS
    ? `${reason}. Raise that limit, or lower max in the addresses of other processes`
    : reason;
}

function errorCodeOf(error: unknown): string {
  const { code, cause } = Object(error);
  return cause?.code === IDLE_SESSION_TIMEOUT_CODE ? IDLE_SESSION_TIMEOUT_CODE : String(code ?? "");
}
