/**
 * The connections of one store to MySQL or MariaDB.
 *
 * Each kind of work has its own connections, so that the renewal of a lock never waits behind a search. While the
 * server refuses further connections, all kinds of work share the open ones. The pool of `mysql2` would fail in that
 * case.
 *
 * @module
 */

import { isConnectionLimit } from "./errors.ts";
import { messageOf } from "../../../runtime/base/model/errors.ts";
import type { Clock, Timer } from "../../../runtime/base/system/clock.ts";
import type { Connection, Connector } from "./connection.ts";

/**
 * The maximum time for which an unused connection stays open, in ms. The server limits its connections, and other
 * processes may need one.
 */
const MAX_IDLE_TIME = 30_000;
/** The time between two scans for unused connections, in ms. */
const SWEEP_INTERVAL = 500;
/** How long the pool opens no further connection after the server has refused one, in ms. */
const GROWTH_PAUSE = 5_000;

/** A kind of work that has its own connections in the pool, such as reads or writes. */
export interface Workload {
  /** The maximum number of connections that the pool opens for this workload. */
  readonly connections: number;
  /**
   * Ties the workload to a single connection. With `same`, the work always gets the same connection while that stays
   * open. With `exclusive`, in addition, no other work gets that connection, and it stays open while it is unused.
   *
   * @default {any connection will do}
   */
  readonly session?: "same" | "exclusive" | undefined;
}

interface PooledConnection {
  readonly connection: Connection;
  owner: Workload;
  /** The time at which the idle connection is closed, or `undefined` while it is in use. */
  idleUntil: number | undefined;
}

/** Opens, hands out and closes connections. */
export class MysqlPool implements Disposable {
  readonly #connector: Connector;
  readonly #clock: Clock;
  readonly #slotsByConnection = new Map<Connection, PooledConnection>();
  /**
   * The callers that wait for a connection, by workload. The most recently served workload comes last. A workload
   * without waiting callers has no entry.
   */
  readonly #waitersByWorkload = new Map<Workload, Set<PromiseWithResolvers<Connection>>>();
  /** The workload of each connection that is being opened. */
  readonly #openingWorkloads: Workload[] = [];
  #mayGrowAt = -Infinity;
  #sweepTimer: Timer | undefined;
  #isClosed = false;

  constructor(connector: Connector, clock: Clock) {
    this.#connector = connector;
    this.#clock = clock;
  }

  /** Whether the pool was disposed. */
  get closed(): boolean {
    return this.#isClosed;
  }

  /** Waits for a connection. The caller must release or close it. */
  acquire(workload: Workload): Promise<Connection> {
    // Close expired connections here too, because the sweep timer does not run while a process is frozen, for example
    // between two requests on a serverless platform.
    this.#closeUnusedConnections();
    const waiter = Promise.withResolvers<Connection>();
    this.#waitersByWorkload.set(workload, (this.#waitersByWorkload.get(workload) ?? new Set()).add(waiter));
    this.#serveWaiters();
    return waiter.promise;
  }

  /** Returns a connection to the pool. */
  release(connection: Connection): void {
    const slot = this.#slotsByConnection.get(connection);
    if (slot === undefined) return;
    slot.idleUntil = this.#clock.now() + idleTimeOf(slot);
    this.#serveWaiters();
    this.#sweepSoon();
  }

  /** Closes the connections of a workload, and rejects the work that is running on them. */
  drop(workload: Workload, failure: Error): void {
    const workloadSlots = [...this.#slotsByConnection.values()].filter(({ owner }) => owner === workload);
    for (const { connection } of workloadSlots) this.#slotsByConnection.delete(connection);
    for (const { connection, idleUntil } of workloadSlots) {
      if (idleUntil === undefined) connection.close(failure);
      else connection.quit();
    }
  }

  /**
   * Ends a workload, and rejects its waiting callers. Exclusive connections are closed at once. Others are closed only
   * when they become unused, because other work may be using them.
   */
  leave(workload: Workload): void {
    const closedError = new Error("the connection was closed");
    this.#rejectWaiters(workload, closedError);
    if (workload.session === "exclusive") this.drop(workload, closedError);
  }

  [Symbol.dispose](): void {
    const failure = new Error("the connection was closed");
    this.#isClosed = true;
    this.#sweepTimer?.cancel();
    this.#connector[Symbol.dispose]();
    for (const workload of this.#waitersByWorkload.keys()) this.#rejectWaiters(workload, failure);
    for (const { owner } of this.#slotsByConnection.values()) this.drop(owner, failure);
  }

  #serveWaiters(): void {
    const isAtLimit = this.#clock.now() < this.#mayGrowAt && this.#canShare();
    for (const [workload, waiters] of this.#waitersByWorkload) {
      const slots = [...this.#slotsByConnection.values()];
      const workloadSlots = slots.filter(({ owner }) => owner === workload);
      const mayBorrow = isAtLimit && (workload.session === undefined || workloadSlots.length === 0);
      const slot = workloadSlots.find(isIdle) ??
        (mayBorrow ? slots.filter(isShared).find(isIdle) : undefined);
      if (slot === undefined) {
        const openingCount = this.#openingWorkloads.filter((other) => other === workload).length;
        const wantedCount = isAtLimit
          ? 0
          : Math.min(waiters.size, workload.connections - workloadSlots.length);
        for (let connectionCount = openingCount; connectionCount < wantedCount; connectionCount++) {
          void this.#addConnection(workload);
        }
        continue;
      }
      const [waiter] = waiters;
      waiters.delete(waiter!);
      // Move the workload to the end of the map, so that the loop serves it again after the other workloads.
      this.#waitersByWorkload.delete(workload);
      if (waiters.size > 0) this.#waitersByWorkload.set(workload, waiters);
      if (workload.session !== undefined) slot.owner = workload;
      slot.idleUntil = undefined;
      waiter!.resolve(slot.connection);
    }
  }

  async #addConnection(owner: Workload): Promise<void> {
    this.#openingWorkloads.push(owner);
    try {
      const connection = await this.#connector.connect();
      this.#openingWorkloads.splice(this.#openingWorkloads.indexOf(owner), 1);
      if (this.#isClosed) return connection.quit();
      this.#slotsByConnection.set(connection, { connection, owner, idleUntil: undefined });
      connection.onClose = (): void => {
        this.#slotsByConnection.delete(connection);
        this.#serveWaiters();
      };
      this.release(connection);
    } catch (error) {
      this.#openingWorkloads.splice(this.#openingWorkloads.indexOf(owner), 1);
      this.#handleConnectFailure(owner, error);
    }
  }

  #handleConnectFailure(workload: Workload, cause: unknown): void {
    const isLimitError = isConnectionLimit(cause);
    // A workload that already has a connection can continue with it. For example, open connections still work after the
    // password has changed.
    const hasOwnConnection = [...this.#slotsByConnection.values()].some((slot) =>
      slot.owner === workload && isShared(slot)
    );
    if (isLimitError ? this.#canShare() : hasOwnConnection) {
      this.#mayGrowAt = this.#clock.now() + GROWTH_PAUSE;
    } else if (!isLimitError) this.#rejectWaiters(workload, cause);
    else {
      const advice = "Raise that limit, or lower max in the addresses of other processes";
      this.#rejectWaiters(workload, new Error(`${messageOf(cause)}. ${advice}`, { cause }));
    }
    this.#serveWaiters();
  }

  #rejectWaiters(workload: Workload, failure: unknown): void {
    for (const { reject } of this.#waitersByWorkload.get(workload) ?? []) reject(failure);
    this.#waitersByWorkload.delete(workload);
  }

  /** Whether any connection that workloads can share is open or being opened. */
  #canShare(): boolean {
    return this.#openingWorkloads.length > 0 || [...this.#slotsByConnection.values()].some(isShared);
  }

  #sweepSoon(): void {
    this.#sweepTimer ??= this.#clock.after(SWEEP_INTERVAL, () => {
      this.#sweepTimer = undefined;
      this.#closeUnusedConnections();
      this.#serveWaiters();
      if (this.#slotsByConnection.size > 0) this.#sweepSoon();
    }, { background: true });
  }

  #closeUnusedConnections(): void {
    const now = this.#clock.now();
    for (const { connection, idleUntil = Infinity } of this.#slotsByConnection.values()) {
      if (idleUntil <= now) connection.quit();
    }
  }
}

/**
 * Returns how long a connection may stay unused, in ms. The pool closes it well before the server's idle timeout,
 * because a close by the server could coincide with a write.
 */
function idleTimeOf(slot: PooledConnection): number {
  const { waitTimeout } = slot.connection;
  // If the connection was never used, close it soon: the work for which it was opened has got another connection.
  if (waitTimeout === undefined) return SWEEP_INTERVAL;
  return isShared(slot) ? Math.min(MAX_IDLE_TIME, waitTimeout / 2) : Infinity;
}

function isIdle({ idleUntil }: PooledConnection): boolean {
  return idleUntil !== undefined;
}

function isShared({ owner }: PooledConnection): boolean {
  return owner.session !== "exclusive";
}
