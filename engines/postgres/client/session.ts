/**
 * The statements of one kind of work on one server, which may be behind a pooler.
 *
 * @module
 */

import { savesStatements } from "../../../runtime/system/beat.ts";
import type { Clock } from "../../../runtime/system/clock.ts";
import type { PostgresAddress, PostgresServer } from "./address.ts";
import type { Identity, Result, Statement } from "./connection.ts";
import { type Condition, PostgresPolls } from "./polls.ts";
import type { PoolShare } from "./pool_share.ts";
import { qualifyNames } from "./qualified_names.ts";

/** Connections to one server. */
export interface PostgresSession {
  /** Its server, as `host:port`. */
  readonly server: string;
  /** Whether statements may run in different sessions, as behind PgBouncer. */
  readonly pooled: boolean;
  /** Whether the server takes no writes. */
  readonly readOnly: boolean;
  /** The schema of a namespace, if the search path does not lead there. Queries get it before muon's names. */
  readonly qualifier: string | undefined;
  /**
   * Runs a statement. Without parameters, it may be several, which are one transaction.
   *
   * @param how After `signal`, a statement that waits for a connection is no longer sent.
   */
  query<Row>(
    statement: string,
    parameters?: readonly unknown[],
    how?: Pick<Statement, "signal">,
  ): Promise<Row[]>;
  /** As `query`, for a statement that is used often, and whose best plan is the same for all parameters. */
  prepared<Row>(
    statement: string,
    parameters: readonly unknown[],
    how?: Pick<Statement, "lookups">,
  ): Promise<Row[]>;
  /** Runs statements as they are written, in one transaction. They must name their schema, or use `SET LOCAL search_path`. */
  script(statements: string): Promise<unknown>;
  /**
   * For a poll: resolves with `false` if a condition is false, so that the poll's own statement would find nothing. It waits
   * some ms for other polls, and asks for all in one statement. Never rejects.
   */
  mayHold(...condition: Condition): Promise<boolean>;
  /** Calls back with each notification, and without one if some may have been missed. Not if it is `pooled` or `readOnly`. */
  listen(channel: string, notified: (payload?: string) => void): Promise<unknown>;
}

/** A server that has accepted a login. */
export interface Contact {
  /** The server. */
  readonly server: PostgresServer;
  /** The options of the package with which the connections log in. */
  readonly login: Readonly<Record<string, unknown>>;
  /** What the server has said about a connection. */
  readonly identity: Result<Identity>;
}

/** Options of {@link createSession}. */
export interface SessionOptions extends Contact {
  /** The address that names the server. */
  readonly address: Pick<PostgresAddress, "pooled" | "schema">;
  /** Clock. */
  readonly clock: Clock;
}

/** Returns the session that runs its statements on a share of a pool. */
export function createSession(
  client: PoolShare,
  { server: { text: server }, address, login: { user, database, connection }, identity, clock }:
    SessionOptions,
): PostgresSession {
  const { pid, only, path } = identity[0]!;
  // A pooler makes up the process id that it tells a client.
  const pooled = address.pooled || pid !== identity.state.pid;
  // PgBouncer loses the response to a statement that is sent behind another on one connection.
  client.pipelines = !pooled;
  const qualifier = pooled || path !== address.schema ? address.schema : undefined;
  const run = (prepare: boolean) =>
  <Row>(
    statement: string,
    parameters: readonly unknown[] = [],
    how?: Pick<Statement, "signal" | "lookups">,
  ): Promise<Row[]> => {
    const sql = qualifier === undefined ? statement : qualifyNames(statement, qualifier);
    return client.query({ sql, parameters, prepare, signal: how?.signal, lookups: how?.lookups });
  };
  const query = run(false);
  // The store and the broker share their polls where those are frequent or billed. The other's table may be locked, which
  // must not block the only connection.
  const polls = (pooled || savesStatements(clock)) && client.max > 1
    ? PostgresPolls.shared(clock, JSON.stringify([server, user, database, connection, qualifier]))
    : new PostgresPolls(clock);
  return {
    server,
    pooled,
    readOnly: only === "on",
    qualifier,
    query,
    prepared: run(!pooled),
    script: (sql) => client.query({ sql, parameters: [], prepare: false }),
    mayHold: (...condition) => polls.mayHold(condition, query),
    listen: (channel, notified) => client.listen(channel, notified),
  };
}
