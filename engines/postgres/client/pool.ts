/**
 * The connections of one login, which the store and the broker of a process share.
 *
 * Each kind of work, such as reads, writes or searches, is a borrower. A connection belongs to one borrower for as long
 * as it has statements that await a response. So no read waits behind a search or behind a write to the disk, and a
 * borrower with one connection keeps the order of its statements.
 *
 * @module
 */

import { type Timer, waitAtMost } from "../../../runtime/base/system/clock.ts";
import {
  type ConnectionSettings,
  IDENTIFY_STATEMENT,
  PostgresConnection,
  type QueryResult,
  type Statement,
} from "./connection.ts";
import { PostgresListener } from "./listener.ts";
import { type PoolSize, PoolSizing } from "./pool_sizing.ts";
import { CONNECTION_USAGE_STATEMENT } from "./server_capacity.ts";

/** The error code of a login when the server, the database or the role has reached its connection limit. */
export const TOO_MANY_CONNECTIONS = "53300";
/** The error code of a statement that was never sent to the server. */
export const NOT_SENT = "NOT_SENT";
/** If no connection has become free for this many ms, the pool opens another. */
const STALL_TIMEOUT = 250;
/**
 * The idle time after which all connections but one are closed, in ms. This applies only if the process minimizes SQL
 * statements (see `Clock.savesStatements`).
 */
const SPARE_IDLE_TIMEOUT = 1_000;

/** Options of {@link PostgresPool}. */
export interface PoolOptions {
  /** The server and the credentials for the pool's connections. */
  readonly login: ConnectionSettings;
  /** How many connections the pool may have. */
  readonly size: PoolSize;
  /** Called if the server refuses a connection that the pool cannot do without. */
  readonly onConnectionLimit: () => void;
  /** Called when the last borrower has left the pool. */
  readonly onUnused: () => void;
}

/** A statement that waits for a connection. */
interface QueuedStatement {
  readonly statement: Statement;
  readonly resolve: (result: QueryResult<never>) => void;
  readonly reject: (error: unknown) => void;
}

/** One kind of work that borrows connections from a pool, such as reads or writes. */
export interface Borrower {
  /** The maximum number of connections that the borrower may hold at a time. */
  readonly max: number;
  /**
   * Whether the borrower's statements may run for a long time. If so, it must leave a connection for the other
   * borrowers. @default {false}
   */
  readonly isSlow?: boolean | undefined;
  /** Whether a statement may be sent on a connection that is still running another statement. */
  pipelines: boolean;
  /** Called when a connection of the pool is lost, because the next connection may lead to another server. */
  readonly onLoss: () => void;
  /** The connections that are running the borrower's statements. Only the pool changes this set. */
  readonly held: Set<PostgresConnection>;
  /** The borrower's statements that wait for a connection, oldest first. Only the pool changes this set. */
  readonly queue: Set<QueuedStatement>;
}

/** A pool that lends its connections to borrowers. */
export class PostgresPool {
  readonly options: PoolOptions;
  readonly listener: PostgresListener;
  readonly #borrowers = new Set<Borrower>();
  /** The borrowers with waiting statements, in the order in which they are served. */
  readonly #waitingBorrowers = new Set<Borrower>();
  readonly #openConnections = new Set<PostgresConnection>();
  /**
   * The idle connections. The most recently used is lent first, so that surplus connections stay idle and the driver
   * closes them.
   */
  #idleConnections: PostgresConnection[] = [];
  #openingConnection: PostgresConnection | undefined;
  readonly #sizing: PoolSizing;
  readonly #capacityCheckBorrower: Borrower = {
    max: 1,
    pipelines: false,
    onLoss() {},
    held: new Set(),
    queue: new Set(),
  };
  #stallTimer: Timer | undefined;
  #spareConnectionTimer: Timer | undefined;
  #borrowCount = 0;

  constructor(options: PoolOptions) {
    const { login, onConnectionLimit } = this.options = options;
    const connect = (): PostgresConnection =>
      new PostgresConnection(login, { closed() {}, refused: onConnectionLimit });
    this.listener = new PostgresListener(connect, login.clock);
    this.#sizing = new PoolSizing(options.size, {
      clock: login.clock,
      open: this.#openConnections,
      wanted: () => [...this.#borrowers].reduce((sum, { isSlow, max }) => isSlow ? sum : sum + max, 0),
      askForRoom: () => this.run(this.#capacityCheckBorrower, CONNECTION_USAGE_STATEMENT),
      resized: () => this.#serveWaitingBorrowers(),
    });
  }

  /** Adds a borrower. */
  join(borrower: Borrower): void {
    this.#borrowers.add(borrower);
  }

  /** Runs a statement. */
  run<Row>(borrower: Borrower, statement: Statement): Promise<QueryResult<Row>> {
    return new Promise((resolve, reject) => {
      borrower.queue.add({ statement, resolve, reject });
      this.#waitingBorrowers.add(borrower);
      this.#serveWaitingBorrowers();
    });
  }

  /**
   * Removes a borrower that has finished its work. The other borrowers keep the connections, except any on which this
   * borrower's statements do not end soon.
   */
  async release(borrower: Borrower): Promise<void> {
    if (this.#borrowers.size === 1) return await this.leave(borrower);
    const { held } = borrower;
    this.#borrowers.delete(borrower);
    this.#rejectQueuedStatements(borrower, createNotSentError());
    if (held.size > 0 && !borrower.isSlow) {
      await waitAtMost(
        this.options.login.clock,
        STALL_TIMEOUT,
        Promise.all([...held].map(({ drained }) => drained)),
      );
    }
    for (const connection of held) connection.isRetired = true;
    const pendingCloses = [...held].map((connection) => this.#removeConnection(connection));
    this.#serveWaitingBorrowers();
    await Promise.all([...pendingCloses, this.listener.remove(borrower, { hasFailed: false })]);
  }

  /**
   * Removes a borrower after a failure, and rejects its statements. The server may be unresponsive or read-only, so the
   * other borrowers get new connections once their running statements have ended.
   */
  async leave(borrower: Borrower): Promise<void> {
    this.#borrowers.delete(borrower);
    this.#rejectQueuedStatements(borrower, createNotSentError());
    if (this.#borrowers.size === 0) {
      this.#stallTimer?.cancel();
      this.#spareConnectionTimer?.cancel();
      this.#sizing.close();
      this.#rejectQueuedStatements(this.#capacityCheckBorrower, createNotSentError());
      this.options.onUnused();
    }
    const openingConnection = this.#openingConnection;
    this.#openingConnection = undefined;
    for (const connection of this.#openConnections) connection.isRetired = true;
    const pendingCloses = [...borrower.held, ...this.#capacityCheckBorrower.held, ...this.#idleConnections]
      .map((connection) => this.#removeConnection(connection));
    this.#serveWaitingBorrowers();
    await Promise.all([
      ...pendingCloses,
      openingConnection?.close(),
      this.listener.remove(borrower, { hasFailed: true }),
    ]);
  }

  /**
   * Shrinks the pool to one connection for a while. This frees capacity, because a role's `CONNECTION LIMIT` also
   * counts the connections of other pools and of `LISTEN`.
   */
  shrinkToOne(): void {
    if (this.#openConnections.size > 1) this.#sizing.limit(1, "forOthers");
  }

  /** The number of connections that slow borrowers hold. */
  get #slowConnectionCount(): number {
    let count = 0;
    for (const { isSlow, held } of this.#borrowers) if (isSlow) count += held.size;
    return count;
  }

  /** The number of connections that are unlikely to become free soon. */
  get #blockedConnectionCount(): number {
    const stalledBefore = this.options.login.clock.now() - STALL_TIMEOUT;
    return [...this.#borrowers].flatMap(({ isSlow, held }) =>
      [...held].filter(({ sentAt }) => isSlow || sentAt <= stalledBefore)
    ).length;
  }

  /** Whether any waiting borrower could use an additional connection. */
  get #needsMoreConnections(): boolean {
    for (const { held, max } of this.#waitingBorrowers) if (held.size < max) return true;
    return false;
  }

  /** Whether a borrower may take a connection that is free. */
  readonly #mayTakeConnection = ({ held, max, isSlow }: Borrower): boolean =>
    held.size < max && (!isSlow || this.#slowConnectionCount < Math.max(1, this.#openConnections.size - 1));

  #serveWaitingBorrowers(): void {
    const { size } = this.#sizing;
    while (
      this.#idleConnections.length > 0 && this.#openConnections.size > size &&
      this.#openConnections.size > this.#blockedConnectionCount + 1
    ) {
      void this.#removeConnection(this.#idleConnections[0]!);
    }
    if (this.#waitingBorrowers.size === 0) return;
    for (const borrower of [...this.#waitingBorrowers]) this.#serveBorrower(borrower);
    if (this.#openingConnection !== undefined) return;
    const needsMoreConnections = this.#needsMoreConnections;
    if (needsMoreConnections && this.#openConnections.size < size) return void this.#connect();
    if (needsMoreConnections) this.#stallTimer ??= this.#growIfStalled();
    if (
      needsMoreConnections ||
      this.#openConnections.size - this.#idleConnections.length > this.options.size.usual
    ) {
      this.#sizing.busy();
    }
  }

  #serveBorrower(borrower: Borrower): void {
    const { held, queue, max } = borrower;
    const previousHeldCount = held.size;
    // If the process minimizes SQL statements, pipeline on its single connection, because opening another would take
    // several round trips.
    const keepsSingleConnection = this.#openConnections.size === 1 &&
      this.options.login.clock.savesStatements &&
      [...held].every(({ sentAt }) => sentAt > this.options.login.clock.now() - STALL_TIMEOUT);
    const exceedsConnections = keepsSingleConnection || held.size + queue.size > max;
    const wantsConnection = (other: Borrower): boolean =>
      !(keepsSingleConnection && other === borrower) && this.#mayTakeConnection(other);
    for (const queuedStatement of queue) {
      if (queuedStatement.statement.signal?.aborted) queuedStatement.reject(createNotSentError());
      else if (this.#idleConnections.length > 0 && this.#mayTakeConnection(borrower)) {
        this.#sendStatement(borrower, queuedStatement, this.#idleConnections.pop()!);
      } // Do not pipeline on a connection from an earlier round while other borrowers wait: a connection that keeps getting statements never becomes free for them.
      else if (
        borrower.pipelines && exceedsConnections &&
        (held.size > previousHeldCount ||
          held.size > 0 && !this.#waitingBorrowers.values().some(wantsConnection))
      ) {
        this.#sendStatement(
          borrower,
          queuedStatement,
          [...held].reduce((a, b) => b.running < a.running ? b : a),
        );
      } else break;
      queue.delete(queuedStatement);
    }
    this.#borrowCount += held.size - previousHeldCount;
    if (queue.size === 0 || held.size > previousHeldCount) this.#waitingBorrowers.delete(borrower);
    if (queue.size > 0) this.#waitingBorrowers.add(borrower);
  }

  #sendStatement(
    { held }: Borrower,
    { statement, resolve, reject }: QueuedStatement,
    connection: PostgresConnection,
  ): void {
    held.add(connection);
    connection.running++;
    connection.sentAt = this.options.login.clock.now();
    const wrapSettle = <T>(settle: (outcome: T) => void) => (outcome: T): void => {
      settle(outcome);
      if (--connection.running > 0) return;
      held.delete(connection);
      if (connection.isRetired) void this.#removeConnection(connection);
      else this.#idleConnections.push(connection);
      this.#serveWaitingBorrowers();
    };
    (connection.send(statement) as Promise<QueryResult<never>>).then(wrapSettle(resolve), wrapSettle(reject));
  }

  #growIfStalled(): Timer {
    const borrowCountBefore = this.#borrowCount;
    return this.options.login.clock.after(STALL_TIMEOUT, () => {
      this.#stallTimer = undefined;
      if (this.#borrowCount !== borrowCountBefore || !this.#needsMoreConnections) {
        return this.#serveWaitingBorrowers();
      }
      this.#sizing.stalled();
    });
  }

  #closeSpareLater(): void {
    const { clock } = this.options.login;
    if (this.#openConnections.size < 2 || !clock.savesStatements) return;
    this.#spareConnectionTimer ??= clock.after(SPARE_IDLE_TIMEOUT, () => {
      this.#spareConnectionTimer = undefined;
      for (const connection of this.#idleConnections) {
        if (this.#openConnections.size > 1 && connection.sentAt <= clock.now() - SPARE_IDLE_TIMEOUT) {
          void this.#removeConnection(connection);
        }
      }
      this.#closeSpareLater();
    });
  }

  /**
   * Opens a connection, and lends it only once it is ready. The driver would queue a statement while it connects, and
   * might send a write long after its caller has timed out.
   */
  async #connect(): Promise<void> {
    const onRefused = (): void => void (this.#openConnections.size === 0 && this.options.onConnectionLimit());
    const connection: PostgresConnection = this.#openingConnection = new PostgresConnection(
      this.options.login,
      {
        closed: () => this.#handleLostConnection(connection),
        refused: onRefused,
      },
    );
    const outcome = await connection.open().then((identity) => ({ identity }), (error) => ({ error }));
    if (this.#openingConnection !== connection) return;
    this.#openingConnection = undefined;
    if ("identity" in outcome) {
      this.#openConnections.add(connection);
      this.#idleConnections.push(connection);
      this.#closeSpareLater();
      // Resolve queued {@link IDENTIFY_STATEMENT} statements without sending them: the new connection has just run that
      // statement.
      for (const { queue } of this.#waitingBorrowers) {
        for (const queuedStatement of queue) {
          if (queuedStatement.statement === IDENTIFY_STATEMENT && queue.delete(queuedStatement)) {
            queuedStatement.resolve(outcome.identity as never);
          }
        }
      }
      return this.#serveWaitingBorrowers();
    }
    void connection.close();
    if (this.#openConnections.size > 0) return this.#sizing.limit(this.#openConnections.size, "briefly");
    if (Object(outcome.error).code === TOO_MANY_CONNECTIONS) onRefused();
    for (const borrower of this.#waitingBorrowers) this.#rejectQueuedStatements(borrower, outcome.error);
  }

  #handleLostConnection(connection: PostgresConnection): void {
    if (!this.#openConnections.has(connection)) return;
    connection.isRetired = true;
    for (const { onLoss } of this.#borrowers) onLoss();
    if (connection.running === 0) void this.#removeConnection(connection);
  }

  async #removeConnection(connection: PostgresConnection): Promise<void> {
    if (!this.#openConnections.delete(connection)) return;
    this.#idleConnections = this.#idleConnections.filter((other) => other !== connection);
    // If no connection is left, reject all waiting statements, because the server may be unreachable for long. The
    // borrowers then check the server first, and decide which statements are still needed.
    for (const borrower of this.#openConnections.size === 0 ? this.#borrowers : []) {
      borrower.onLoss();
      this.#rejectQueuedStatements(borrower, createNotSentError());
    }
    await connection.close();
  }

  #rejectQueuedStatements(borrower: Borrower, error: unknown): void {
    for (const { reject } of borrower.queue) reject(error);
    borrower.queue.clear();
    this.#waitingBorrowers.delete(borrower);
  }
}

/** Returns the error with the code {@link NOT_SENT}. */
export function createNotSentError(): Error {
  return Object.assign(new Error("the connection was closed"), { code: NOT_SENT });
}
