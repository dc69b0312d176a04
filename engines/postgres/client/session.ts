/**
 * Runs the statements of one kind of work on one server, which may be behind a pooler.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { PostgresAddress, PostgresServer, TablesPlacement } from "./address.ts";
import type { QueryResult, SessionIdentity, Statement } from "./connection.ts";
import { type Condition, PostgresPolls } from "./polls.ts";
import type { PoolShare } from "./pool_share.ts";
import { qualifyNames } from "./qualified_names.ts";

/** Runs statements on the connections to one server. */
export interface PostgresSession {
  /** The server, as `host:port`. */
  readonly server: string;
  /** Whether statements may run in different server sessions, as they do behind PgBouncer. */
  readonly pooled: boolean;
  /** Whether the server accepts no writes. */
  readonly readOnly: boolean;
  /**
   * The schema of the tables, if the search path does not select it. muon's names in queries are then qualified with
   * this schema.
   */
  readonly qualifier: string | undefined;
  /** Sets the qualifier if there is no namespace. */
  readonly placement: TablesPlacement;
  /**
   * Runs a statement. If there are no parameters, the text may contain several statements, which run as one
   * transaction.
   *
   * @param options If `signal` aborts while the statement waits for a connection, the statement is not sent. Inside an
   *   open transaction, pass `forcesSync: false`.
   */
  query<Row>(
    statement: string,
    parameters?: readonly unknown[],
    options?: Pick<Statement, "signal" | "forcesSync">,
  ): Promise<Row[]>;
  /**
   * Like `query`, but prepares the statement. Use it for a frequent statement whose best plan is the same for all
   * parameters.
   */
  prepared<Row>(
    statement: string,
    parameters: readonly unknown[],
    options?: Pick<Statement, "lookups">,
  ): Promise<Row[]>;
  /**
   * Runs statements in one transaction, without qualifying any names. The statements must name their schema, or use
   * `SET LOCAL search_path`.
   */
  script(statements: string): Promise<unknown>;
  /**
   * Tests the condition of a poll. Resolves with `false` if the condition is false, which means that the poll's own
   * statement would find nothing. Waits a few ms for other polls, and tests all conditions in one statement. Never
   * rejects.
   */
  mayHold(...condition: Condition): Promise<boolean>;
  /**
   * Listens to a channel. Calls `notified` with the payload of each notification, and without a payload if
   * notifications may have been missed. Not available if the session is `pooled` or `readOnly`.
   */
  listen(channel: string, notified: (payload?: string) => void): Promise<unknown>;
}

/** A server that has accepted a login. */
export interface ConnectedServer {
  /** The server. */
  readonly server: PostgresServer;
  /** The options of the package `postgres` with which the connections log in. */
  readonly login: Readonly<Record<string, unknown>>;
  /** The server's response to the first statement of a connection. */
  readonly identity: QueryResult<SessionIdentity>;
}

/** Options of {@link createSession}. */
export interface SessionOptions extends ConnectedServer {
  /** The address that names the server. */
  readonly address: Pick<PostgresAddress, "pooled" | "schema" | "placement" | "unsafeCommitModes">;
  /** The clock that times the merging of polls. */
  readonly clock: Clock;
}

/** Returns the session that runs its statements on a share of a pool. */
export function createSession(
  client: PoolShare,
  { server: { text: server }, address, login: { user, database, connection }, identity, clock }:
    SessionOptions,
): PostgresSession {
  const { pid, only: readOnlySetting, path, commit: commitMode } = identity[0]!;
  // Detect a pooler by its process id: the id that a pooler announces to a client is made up, and differs from the
  // backend's.
  const isPooled = address.pooled || pid !== identity.state.pid;
  // Do not pipeline through a pooler, because PgBouncer loses the response to a pipelined statement.
  client.pipelines = !isPooled;
  // A pooler keeps no setting of a session, so each transaction sets this. Only statements with parameters write data.
  const isUnsafe = address.unsafeCommitModes.includes(commitMode);
  const namespaceQualifier = isPooled || path !== address.schema ? address.schema : undefined;
  const qualifierOf = (): string | undefined => namespaceQualifier ?? address.placement.schema;
  // Qualify a prepared statement only once, because it is frequent. The qualifier is either absent or always the same.
  const qualifiedStatements = new Map<string, string>();
  const qualify = (statement: string, isFrequent: boolean): string => {
    const schema = qualifierOf();
    if (schema === undefined) return statement;
    const sql = qualifiedStatements.get(statement) ?? qualifyNames(statement, schema);
    if (isFrequent) qualifiedStatements.set(statement, sql);
    return sql;
  };
  const run = (prepare: boolean) =>
  <Row>(
    statement: string,
    parameters: readonly unknown[] = [],
    options?: Pick<Statement, "signal" | "lookups" | "forcesSync">,
  ): Promise<Row[]> => {
    const sql = qualify(statement, prepare);
    const forcesSync = options?.forcesSync ?? (isUnsafe && parameters.length > 0);
    return client.query({
      sql,
      parameters,
      prepare,
      forcesSync,
      signal: options?.signal,
      lookups: options?.lookups,
    });
  };
  const query = run(false);
  // The store and the broker merge their polls if polls are frequent or billed. A client with a single connection does
  // not take part, because a lock on the other component's table would block that connection.
  const sharesPolls = (isPooled || clock.savesStatements) && client.max > 1;
  const ownPolls = new PostgresPolls(clock);
  const pollsOf = (): PostgresPolls =>
    sharesPolls
      ? PostgresPolls.shared(clock, JSON.stringify([server, user, database, connection, qualifierOf()]))
      : ownPolls;
  return {
    server,
    pooled: isPooled,
    readOnly: readOnlySetting === "on",
    get qualifier() {
      return qualifierOf();
    },
    placement: address.placement,
    query,
    prepared: run(!isPooled),
    script: (sql) => client.query({ sql, parameters: [], prepare: false }),
    mayHold: (...condition) => pollsOf().mayHold(condition, query),
    listen: (channel, notified) => client.listen(channel, notified),
  };
}
