/**
 * One connection of the package `postgres`. The package's own pool cannot keep kinds of statements apart.
 *
 * @module
 */

import type { Sql } from "postgres";
import type { Clock } from "../../../runtime/system/clock.ts";
import { PostgresSockets } from "./sockets.ts";

/** The function that the package exports. */
export type Postgres = (options: object) => Sql;

/** Pause before the package's next attempt to connect, in s. */
const BACKOFF = 0.2;
/**
 * The number of prepared statements after which the server plans them again. It would keep a plan until the table is next
 * analyzed, and a plan that was made for a small table scans all rows, however large the table has become.
 */
const PLAN_USES = 500;
/** The type `unknown`. The server infers such a parameter's type, and the package needs no round trip to ask for it. */
const UNKNOWN = 705;
const BYTEA = 17;

/** How to reach a server. */
export interface Login {
  /** The package. */
  readonly postgres: Postgres;
  /** The server, as `host:port`. */
  readonly server: string;
  /** The options of the package with which to connect. */
  readonly settings: Readonly<Record<string, unknown>>;
  /** Renews the password and the certificates in the settings. Each new connection waits for it. @default {nothing} */
  readonly reload?: () => Promise<unknown>;
  /** Also tells which connections belong to one process. */
  readonly clock: Clock;
}

/** A statement to run. */
export interface Statement {
  /** Its text. */
  readonly sql: string;
  /** The values of `$1`, `$2` and so on. */
  readonly parameters: readonly unknown[];
  /** Whether the server keeps its plan. */
  readonly prepare: boolean;
  /** How many lookups its plan makes. Each would scan the table with a stale plan. @default {1} */
  readonly lookups?: number | undefined;
  /** After this signal, the statement is no longer sent. @default {none} */
  readonly signal?: AbortSignal | undefined;
}

/** The rows of a statement, with the id that the server has given its connection. */
export type Result<Row> = Row[] & { readonly state: { readonly pid: number } };

/** The row of {@link IDENTIFY}. */
export interface Identity {
  /** The id of the server's process. */
  readonly pid: number;
  /** `on`, if the server takes no writes. */
  readonly only: string;
  /** The search path. */
  readonly path: string;
}

/** Asks what a connection leads to. It is the first statement of each connection. */
export const IDENTIFY: Statement = {
  sql:
    "SELECT pg_backend_pid() AS pid, current_setting('transaction_read_only') AS only, current_setting('search_path') AS path",
  parameters: [],
  prepare: false,
};

/** A callback's subscription to a channel. */
export interface Listening {
  /** Ends the subscription. The connection stays open. */
  unlisten(): Promise<void>;
}

/** Connects with its first statement. */
export class PostgresConnection {
  /** The number of statements without a response. The pool counts them. */
  running = 0;
  /** When the pool has last given it a statement, on the steady clock. */
  sentAt = 0;
  /** Whether it must close once those have ended. */
  isRetired = false;
  /** Resolves when its last statement has ended. */
  drained: Promise<void> | undefined;
  readonly #sql: Sql;
  readonly #sockets: PostgresSockets;
  #planUses = 0;
  /** Whether a statement has ended since the last call of {@link PostgresConnection.hasReceived}. */
  #hasCompleted = false;

  /** @param events `refused`: a login has failed, and the package will repeat it. */
  constructor(
    { postgres, settings, reload }: Login,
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
      // Version 4 of the package repeats a refused login for seconds, and shows that only by this call.
      backoff: (failures: number): number => {
        if (failures > 0) refused();
        return BACKOFF;
      },
    });
  }

  /** Connects, and returns the result of {@link IDENTIFY}. */
  open(): Promise<Result<unknown>> {
    return this.send(IDENTIFY);
  }

  /** Sends a statement, behind those that are running. */
  send({ sql, parameters, prepare, lookups = 1 }: Statement): Promise<Result<unknown>> {
    if (prepare && (this.#planUses += lookups) >= PLAN_USES) {
      this.#planUses = 0;
      this.#sql.unsafe("DISCARD PLANS").execute().catch(() => {});
    }
    // A program may pass in a wrapper of the package that lacks this function.
    const typed = parameters.map((value) =>
      this.#sql.typed?.(value, value instanceof Uint8Array ? BYTEA : UNKNOWN) ?? value
    );
    const query = this.#sql.unsafe(sql, typed as never[], { prepare }).execute();
    this.drained = query.then(this.#completed, this.#completed);
    return query as Promise<unknown> as Promise<Result<unknown>>;
  }

  /** Calls back with each notification, and without one if some may have been missed. */
  listen(channel: string, notified: (payload?: string) => void): Promise<Listening> {
    return this.#sql.listen(channel, notified, () => notified());
  }

  /**
   * Returns whether a part of a long response has arrived since the last call. Whole responses do not count, as they would
   * hide another connection that is silent.
   */
  hasReceived(): boolean {
    const isReceiving = this.#sockets.countReceiving() > 0 && !this.#hasCompleted;
    this.#hasCompleted = false;
    return isReceiving;
  }

  /** Closes the connection, and fails its statements. */
  async close(): Promise<void> {
    await this.#sql.end({ timeout: 0 });
    // The package does not know the sockets that are still connecting.
    this.#sockets.destroy();
  }

  readonly #completed = (): void => void (this.#hasCompleted = true);
}
