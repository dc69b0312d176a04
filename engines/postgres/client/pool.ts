/**
 * The connections of one login, which the store and the broker of a process share.
 *
 * Each kind of work, such as reads, writes or searches, is a borrower. A connection belongs to one borrower for as long as it has
 * statements without a response. So no read waits behind a search or behind the disk, and a borrower with one connection keeps
 * the order of its statements.
 *
 * @module
 */

import { savesStatements } from "../../../runtime/system/beat.ts";
import { type Timer, waitAtMost } from "../../../runtime/system/clock.ts";
import { IDENTIFY, type Login, PostgresConnection, type Result, type Statement } from "./connection.ts";
import { PostgresListener } from "./listener.ts";
import { type PoolSize, PoolSizing } from "./pool_sizing.ts";
import { ROOM } from "./server_room.ts";

/** The error of a login if the server, the database or the role has as many connections as it may. */
export const TOO_MANY_CONNECTIONS = "53300";
/** The error of a statement that has not left this process. */
export const NOT_SENT = "NOT_SENT";
/** If no connection has become free for this many ms, the pool opens another. */
const STALL = 250;
/** A process that saves statements keeps only one of the connections that have been unused for this many ms. */
const SPARE = 1_000;

/** Options of {@link PostgresPool}. */
export interface PoolOptions {
  /** Where and as whom its connections log in. */
  readonly login: Login;
  /** How many connections it may have. */
  readonly size: PoolSize;
  /** Called if the server refuses a connection that the pool cannot do without. */
  readonly needsRoom: () => void;
  /** Called when the last borrower has left. */
  readonly unused: () => void;
}

/** A statement that waits for a connection. */
interface Queued {
  readonly statement: Statement;
  readonly resolve: (result: Result<never>) => void;
  readonly reject: (error: unknown) => void;
}

/** One kind of work. */
export interface Borrower {
  /** The most connections that it has at a time. */
  readonly max: number;
  /** Whether its statements may run for long, so that it must leave a connection to the others. @default {false} */
  readonly isSlow?: boolean | undefined;
  /** Whether a statement may be sent behind another. */
  pipelines: boolean;
  /** Called when a connection of the pool is lost, so that the next may lead to another server. */
  readonly onLoss: () => void;
  /** The connections that run its statements. Only the pool changes this set. */
  readonly held: Set<PostgresConnection>;
  /** Its statements that wait, oldest first. Only the pool changes this set. */
  readonly queue: Set<Queued>;
}

/** Lends connections. */
export class PostgresPool {
  readonly options: PoolOptions;
  readonly listener: PostgresListener;
  readonly #borrowers = new Set<Borrower>();
  /** The borrowers with a queue, in the order of their turns. */
  readonly #waiting = new Set<Borrower>();
  readonly #open = new Set<PostgresConnection>();
  /** The last one is lent first, so that the package closes those that are not needed. */
  #idle: PostgresConnection[] = [];
  #opening: PostgresConnection | undefined;
  readonly #sizing: PoolSizing;
  readonly #roomCheck: Borrower = {
    max: 1,
    pipelines: false,
    onLoss() {},
    held: new Set(),
    queue: new Set(),
  };
  #stall: Timer | undefined;
  #spare: Timer | undefined;
  #loans = 0;

  constructor(options: PoolOptions) {
    const { login, needsRoom } = this.options = options;
    const connect = (): PostgresConnection =>
      new PostgresConnection(login, { closed() {}, refused: needsRoom });
    this.listener = new PostgresListener(connect, login.clock);
    this.#sizing = new PoolSizing(options.size, {
      clock: login.clock,
      open: this.#open,
      wanted: () => [...this.#borrowers].reduce((sum, { isSlow, max }) => isSlow ? sum : sum + max, 0),
      askForRoom: () => this.run(this.#roomCheck, ROOM),
      resized: () => this.#dispatch(),
    });
  }

  /** Adds a borrower. */
  join(borrower: Borrower): void {
    this.#borrowers.add(borrower);
  }

  /** Runs a statement. */
  run<Row>(borrower: Borrower, statement: Statement): Promise<Result<Row>> {
    return new Promise((resolve, reject) => {
      borrower.queue.add({ statement, resolve, reject });
      this.#waiting.add(borrower);
      this.#dispatch();
    });
  }

  /**
   * Removes a borrower that is done. The other borrowers keep the connections, except those on which its statements do not end
   * soon.
   */
  async release(borrower: Borrower): Promise<void> {
    if (this.#borrowers.size === 1) return await this.leave(borrower);
    const { held } = borrower;
    this.#borrowers.delete(borrower);
    this.#reject(borrower, notSent());
    if (held.size > 0 && !borrower.isSlow) {
      await waitAtMost(this.options.login.clock, STALL, Promise.all([...held].map(({ drained }) => drained)));
    }
    for (const connection of held) connection.isRetired = true;
    const closing = [...held].map((connection) => this.#remove(connection));
    this.#dispatch();
    await Promise.all([...closing, this.listener.remove(borrower, { hasFailed: false })]);
  }

  /**
   * Removes a borrower, and fails its statements. It may have found the server silent or read-only, so the other borrowers get
   * new connections, after their running statements.
   */
  async leave(borrower: Borrower): Promise<void> {
    this.#borrowers.delete(borrower);
    this.#reject(borrower, notSent());
    if (this.#borrowers.size === 0) {
      this.#stall?.cancel();
      this.#spare?.cancel();
      this.#sizing.close();
      this.#reject(this.#roomCheck, notSent());
      this.options.unused();
    }
    const opening = this.#opening;
    this.#opening = undefined;
    for (const connection of this.#open) connection.isRetired = true;
    const closing = [...borrower.held, ...this.#roomCheck.held, ...this.#idle].map((connection) =>
      this.#remove(connection)
    );
    this.#dispatch();
    await Promise.all([...closing, opening?.close(), this.listener.remove(borrower, { hasFailed: true })]);
  }

  /** Does with one connection for a while. A role's `CONNECTION LIMIT` also counts those of other pools, and of `LISTEN`. */
  makeRoom(): void {
    if (this.#open.size > 1) this.#sizing.limit(1, "forOthers");
  }

  /** The number of connections that slow borrowers have. */
  get #slow(): number {
    let count = 0;
    for (const { isSlow, held } of this.#borrowers) if (isSlow) count += held.size;
    return count;
  }

  /** The number of connections that may not become free soon. */
  get #blocked(): number {
    const stalled = this.options.login.clock.now() - STALL;
    return [...this.#borrowers].flatMap(({ isSlow, held }) =>
      [...held].filter(({ sentAt }) => isSlow || sentAt <= stalled)
    ).length;
  }

  /** Whether a borrower waits that could take a further connection. */
  get #isShort(): boolean {
    for (const { held, max } of this.#waiting) if (held.size < max) return true;
    return false;
  }

  /** Whether a borrower may take a connection that is free. */
  readonly #mayTake = ({ held, max, isSlow }: Borrower): boolean =>
    held.size < max && (!isSlow || this.#slow < Math.max(1, this.#open.size - 1));

  #dispatch(): void {
    const { size } = this.#sizing;
    while (this.#idle.length > 0 && this.#open.size > size && this.#open.size > this.#blocked + 1) {
      void this.#remove(this.#idle[0]!);
    }
    if (this.#waiting.size === 0) return;
    for (const borrower of [...this.#waiting]) this.#serve(borrower);
    if (this.#opening !== undefined) return;
    const isShort = this.#isShort;
    if (isShort && this.#open.size < size) return void this.#connect();
    if (isShort) this.#stall ??= this.#growIfStalled();
    if (isShort || this.#open.size - this.#idle.length > this.options.size.usual) this.#sizing.busy();
  }

  #serve(borrower: Borrower): void {
    const { held, queue, max } = borrower;
    const before = held.size;
    // A process that saves statements mostly has one connection, and another would take several round trips to open.
    const staysOnOne = this.#open.size === 1 && savesStatements(this.options.login.clock) &&
      [...held].every(({ sentAt }) => sentAt > this.options.login.clock.now() - STALL);
    const hasTooMany = staysOnOne || held.size + queue.size > max;
    const wantsOne = (other: Borrower): boolean =>
      !(staysOnOne && other === borrower) && this.#mayTake(other);
    for (const queued of queue) {
      if (queued.statement.signal?.aborted) queued.reject(notSent());
      else if (this.#idle.length > 0 && this.#mayTake(borrower)) {
        this.#send(borrower, queued, this.#idle.pop()!);
      } // A connection that keeps getting statements never becomes free for the others.
      else if (
        borrower.pipelines && hasTooMany &&
        (held.size > before || held.size > 0 && !this.#waiting.values().some(wantsOne))
      ) {
        this.#send(borrower, queued, [...held].reduce((a, b) => b.running < a.running ? b : a));
      } else break;
      queue.delete(queued);
    }
    this.#loans += held.size - before;
    if (queue.size === 0 || held.size > before) this.#waiting.delete(borrower);
    if (queue.size > 0) this.#waiting.add(borrower);
  }

  #send({ held }: Borrower, { statement, resolve, reject }: Queued, connection: PostgresConnection): void {
    held.add(connection);
    connection.running++;
    connection.sentAt = this.options.login.clock.now();
    const ended = <T>(settle: (outcome: T) => void) => (outcome: T): void => {
      settle(outcome);
      if (--connection.running > 0) return;
      held.delete(connection);
      if (connection.isRetired) void this.#remove(connection);
      else this.#idle.push(connection);
      this.#dispatch();
    };
    (connection.send(statement) as Promise<Result<never>>).then(ended(resolve), ended(reject));
  }

  #growIfStalled(): Timer {
    const loans = this.#loans;
    return this.options.login.clock.after(STALL, () => {
      this.#stall = undefined;
      if (this.#loans !== loans || !this.#isShort) return this.#dispatch();
      this.#sizing.stalled();
    });
  }

  #closeSpareLater(): void {
    const { clock } = this.options.login;
    if (this.#open.size < 2 || !savesStatements(clock)) return;
    this.#spare ??= clock.after(SPARE, () => {
      this.#spare = undefined;
      for (const connection of this.#idle) {
        if (this.#open.size > 1 && connection.sentAt <= clock.now() - SPARE) void this.#remove(connection);
      }
      this.#closeSpareLater();
    });
  }

  /** The package would keep a statement while it connects, and might send a write long after its caller has given up. */
  async #connect(): Promise<void> {
    const refused = (): void => void (this.#open.size === 0 && this.options.needsRoom());
    const connection: PostgresConnection = this.#opening = new PostgresConnection(this.options.login, {
      closed: () => this.#lost(connection),
      refused,
    });
    const outcome = await connection.open().then((identity) => ({ identity }), (error) => ({ error }));
    if (this.#opening !== connection) return;
    this.#opening = undefined;
    if ("identity" in outcome) {
      this.#open.add(connection);
      this.#idle.push(connection);
      this.#closeSpareLater();
      // The connection has just answered this question.
      for (const { queue } of this.#waiting) {
        for (const queued of queue) {
          if (queued.statement === IDENTIFY && queue.delete(queued)) {
            queued.resolve(outcome.identity as never);
          }
        }
      }
      return this.#dispatch();
    }
    void connection.close();
    if (this.#open.size > 0) return this.#sizing.limit(this.#open.size, "briefly");
    if (Object(outcome.error).code === TOO_MANY_CONNECTIONS) refused();
    for (const borrower of this.#waiting) this.#reject(borrower, outcome.error);
  }

  #lost(connection: PostgresConnection): void {
    if (!this.#open.has(connection)) return;
    connection.isRetired = true;
    for (const { onLoss } of this.#borrowers) onLoss();
    if (connection.running === 0) void this.#remove(connection);
  }

  async #remove(connection: PostgresConnection): Promise<void> {
    if (!this.#open.delete(connection)) return;
    this.#idle = this.#idle.filter((other) => other !== connection);
    // The server may be away for long. The borrowers check it first, and then decide what is still wanted.
    for (const borrower of this.#open.size === 0 ? this.#borrowers : []) {
      borrower.onLoss();
      this.#reject(borrower, notSent());
    }
    await connection.close();
  }

  #reject(borrower: Borrower, error: unknown): void {
    for (const { reject } of borrower.queue) reject(error);
    borrower.queue.clear();
    this.#waiting.delete(borrower);
  }
}

/** Returns the error with the code {@link NOT_SENT}. */
export function notSent(): Error {
  return Object.assign(new Error("the connection was closed"), { code: NOT_SENT });
}
