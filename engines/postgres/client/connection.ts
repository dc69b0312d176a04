/**
 * One connection of the package `postgres`. muon does not use the package's own pool, because that cannot keep
 * different kinds of statements apart.
 *
 * @module
 */

import type { Sql } from "postgres";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { PostgresSockets } from "./sockets.ts";

/** The factory function that the package `postgres` exports. */
export type Postgres = (options: object) => Sql;

/** The pause before the package `postgres` tries to connect again, in seconds. */
const RECONNECT_DELAY_SECONDS = 0.2;
/**
 * The number of uses of prepared statements after which the server is made to plan them again. Otherwise, it would keep
 * a plan until the table is next analyzed, and a plan that was made for a small table scans all rows, however large the
 * table has become.
 */
const MAX_PLAN_USES = 500;
/**
 * The OID of the type `unknown`. The server infers the type of such a parameter, so the driver needs no round trip to
 * query the type.
 */
const UNKNOWN_OID = 705;
const BYTEA_OID = 17;

/** The settings for connecting to one server. */
export interface ConnectionSettings {
  /** The loaded package `postgres`. */
  readonly postgres: Postgres;
  /** The server, as `host:port`. */
  readonly server: string;
  /** The connection options for the package `postgres`. */
  readonly settings: Readonly<Record<string, unknown>>;
  /**
   * Refreshes the password and the certificates in `settings`. Each new connection waits for this function.
   * @default {nothing}
   */
  readonly reload?: () => Promise<unknown>;
  /** The clock. It also identifies the process: connections with the same clock belong to the same process. */
  readonly clock: Clock;
}

/** A statement to run. */
export interface Statement {
  /** The SQL text. */
  readonly sql: string;
  /** The values of `$1`, `$2` and so on. */
  readonly parameters: readonly unknown[];
  /** Whether to prepare the statement, so that the server caches its plan. */
  readonly prepare: boolean;
  /** How many index lookups the statement makes. With a stale plan, each of them would scan the table. @default {1} */
  readonly lookups?: number | undefined;
  /** Whether to run the statement in a transaction that has `synchronous_commit` on. @default {false} */
  readonly forcesSync?: boolean;
  /** If this signal aborts before the statement is sent, the statement is not sent. @default {none} */
  readonly signal?: AbortSignal | undefined;
}

/** The rows of a statement, with the process id that the server announced when the connection was opened. */
export type QueryResult<Row> = Row[] & { readonly state: { readonly pid: number } };

/** The row of {@link IDENTIFY_STATEMENT}. */
export interface SessionIdentity {
  /** The id of the server's backend process. */
  readonly pid: number;
  /** The setting `transaction_read_only`: `on` if the server accepts no writes. */
  readonly only: string;
  /** The search path. */
  readonly path: string;
  /** The setting `synchronous_commit`. */
  readonly commit: string;
}

/**
 * The first statement on each connection. It finds out the server's process id, whether the server is read-only, the
 * search path, and how commits wait.
 */
export const IDENTIFY_STATEMENT: Statement = {
  sql:
    "SELECT pg_backend_pid() AS pid, current_setting('transaction_read_only') AS only, current_setting('search_path') AS path, " +
    "current_setting('synchronous_commit') AS commit",
  parameters: [],
  prepare: false,
};

/** A callback's subscription to a channel. */
export interface ChannelListening {
  /** Ends the subscription. The connection stays open. */
  unlisten(): Promise<void>;
}

/** A single connection to a server. It connects when its first statement is sent. */
export class PostgresConnection {
  /** The number of statements that await a response. The pool maintains this count. */
  running = 0;
  /** When the pool last sent a statement on this connection, by the monotonic clock. */
  sentAt = 0;
  /** Whether the connection must be closed once its running statements have ended. */
  isRetired = false;
  /** Resolves when the most recently sent statement has ended. */
  drained: Promise<void> | undefined;
  readonly #sql: Sql;
  readonly #sockets: PostgresSockets;
  #planUseCount = 0;
  /** Whether a statement has ended since the last call of {@link PostgresConnection.hasReceived}. */
  #hasCompleted = false;

  /** @param events `refused` is called when a login has failed and the driver is about to retry it. */
  constructor(
    { postgres, settings, reload }: ConnectionSettings,
    { closed, refused }: Readonly<Record<"closed" | "refused", () => void>>,
  ) {
    this.#sockets = new PostgresSockets(reload);
    this.#sql = postgres({
      ...settings,
      ...this.#sockets.option,
      max: 1,
      fetch_types: false,
      onnotice: () => {},
      onclose: closed,
      // Report a refused login from here. Version 4 of the driver retries the login for seconds, and this callback is
      // the only sign of that.
      backoff: (failures: number): number => {
        if (failures > 0) refused();
        return RECONNECT_DELAY_SECONDS;
      },
    });
  }

  /** Connects, and returns the result of {@link IDENTIFY_STATEMENT}. */
  open(): Promise<QueryResult<unknown>> {
    return this.send(IDENTIFY_STATEMENT);
  }

  /** Sends a statement, pipelined behind the statements that are running. */
  send({ sql, parameters, prepare, lookups = 1, forcesSync }: Statement): Promise<QueryResult<unknown>> {
    if (prepare && (this.#planUseCount += lookups) >= MAX_PLAN_USES) {
      this.#planUseCount = 0;
      this.#sql.unsafe("DISCARD PLANS").execute().catch(() => {});
    }
    // `typed` may be missing, because a program may pass in a wrapper of the driver that lacks it.
    const typedParameters = parameters.map((value) =>
      this.#sql.typed?.(value, value instanceof Uint8Array ? BYTEA_OID : UNKNOWN_OID) ?? value
    );
    const query: Promise<unknown> = forcesSync
      ? this.#sql.begin(async (transaction) => {
        await transaction.unsafe("SET LOCAL synchronous_commit = on");
        return await transaction.unsafe(sql, typedParameters as never[], { prepare });
      })
      : this.#sql.unsafe(sql, typedParameters as never[], { prepare }).execute();
    this.drained = query.then(this.#markCompleted, this.#markCompleted);
    return query as Promise<QueryResult<unknown>>;
  }

  /**
   * Listens to a channel. Calls `notified` with the payload of each notification, and without a payload if
   * notifications may have been missed.
   */
  listen(channel: string, notified: (payload?: string) => void): Promise<ChannelListening> {
    return this.#sql.listen(channel, notified, () => notified());
  }

  /**
   * Returns whether part of a long response has arrived since the last call. Complete responses do not count, because
   * they would hide that another connection has stopped responding.
   */
  hasReceived(): boolean {
    const isReceiving = this.#sockets.countReceiving() > 0 && !this.#hasCompleted;
    this.#hasCompleted = false;
    return isReceiving;
  }

  /** Closes the connection, and rejects its running statements. */
  async close(): Promise<void> {
    await this.#sql.end({ timeout: 0 });
    // Destroy the sockets too, because the driver does not know about sockets that are still connecting.
    this.#sockets.destroy();
  }

  readonly #markCompleted = (): void => void (this.#hasCompleted = true);
}
