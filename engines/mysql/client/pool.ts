/**
 * The connections of one store to MySQL or MariaDB.
 *
 * Each kind of work has connections of its own, so that no renewal of a lock waits behind a search. While the server
 * allows no further connection, all kinds take turns on those that are open. The package's pool would fail instead.
 *
 * @module
 */

import { isConnectionLimit } from "../../../runtime/engine_support/mysql_errors.ts";
import { messageOf } from "../../../runtime/model/errors.ts";
import type { Clock, Timer } from "../../../runtime/system/clock.ts";
import type { Connection, Connector } from "./connection.ts";

/** How long an unused connection stays open at most, in ms. Other processes may need its place on the server. */
const IDLE = 30_000;
/** Time between two looks for unused connections, in ms. */
const SWEEP = 500;
/** How long the pool does not try to grow after the server has refused that, in ms. */
const AT_LIMIT = 5_000;

/** A kind of work. */
export interface Workload {
  /** Maximum number of connections that are opened for it. */
  readonly connections: number;
  /**
   * For a single connection. `same`: the work gets the same connection for as long as that lasts. `exclusive`: also, no
   * other work gets that connection, and it stays open while it is unused.
   *
   * @default {any connection will do}
   */
  readonly session?: "same" | "exclusive" | undefined;
}

interface Slot {
  readonly connection: Connection;
  owner: Workload;
  /** Until when the connection may stay unused; `undefined`: it is in use. */
  idleUntil: number | undefined;
}

/** Opens, hands out and closes connections. */
export class MysqlPool implements Disposable {
  readonly #connector: Connector;
  readonly #clock: Clock;
  readonly #slots = new Map<Connection, Slot>();
  /** The workload that was served last comes last. No set is empty. */
  readonly #waiting = new Map<Workload, Set<PromiseWithResolvers<Connection>>>();
  /** The workload of each connection that is being opened. */
  readonly #opening: Workload[] = [];
  #growsAt = -Infinity;
  #sweeper: Timer | undefined;
  #closed = false;

  constructor(connector: Connector, clock: Clock) {
    this.#connector = connector;
    this.#clock = clock;
  }

  /** Whether the pool was disposed. */
  get closed(): boolean {
    return this.#closed;
  }

  /** Waits for a connection. The caller must release or close it. */
  acquire(workload: Workload): Promise<Connection> {
    // The timer does not run while a process is frozen, as between two requests on a serverless platform.
    this.#closeUnused();
    const waiter = Promise.withResolvers<Connection>();
    this.#waiting.set(workload, (this.#waiting.get(workload) ?? new Set()).add(waiter));
    this.#serve();
    return waiter.promise;
  }

  /** Takes a connection back. */
  release(connection: Connection): void {
    const slot = this.#slots.get(connection);
    if (slot === undefined) return;
    slot.idleUntil = this.#clock.now() + idleTimeOf(slot);
    this.#serve();
    this.#sweepSoon();
  }

  /** Closes the connections of a workload, and fails their work. */
  drop(workload: Workload, failure: Error): void {
    const own = [...this.#slots.values()].filter(({ owner }) => owner === workload);
    for (const { connection } of own) this.#slots.delete(connection);
    for (const { connection, idleUntil } of own) {
      if (idleUntil === undefined) connection.close(failure);
      else connection.quit();
    }
  }

  /** Ends a workload. Other work may be using its connections, so they close when they are unused, unless they are exclusive. */
  leave(workload: Workload): void {
    const failure = new Error("the connection was closed");
    this.#reject(workload, failure);
    if (workload.session === "exclusive") this.drop(workload, failure);
  }

  [Symbol.dispose](): void {
    const failure = new Error("the connection was closed");
    this.#closed = true;
    this.#sweeper?.cancel();
    this.#connector[Symbol.dispose]();
    for (const workload of this.#waiting.keys()) this.#reject(workload, failure);
    for (const { owner } of this.#slots.values()) this.drop(owner, failure);
  }

  #serve(): void {
    const isAtLimit = this.#clock.now() < this.#growsAt && this.#canShare();
    for (const [workload, waiters] of this.#waiting) {
      const slots = [...this.#slots.values()];
      const own = slots.filter(({ owner }) => owner === workload);
      const mayBorrow = isAtLimit && (workload.session === undefined || own.length === 0);
      const slot = own.find(isIdle) ?? (mayBorrow ? slots.filter(isShared).find(isIdle) : undefined);
      if (slot === undefined) {
        const opening = this.#opening.filter((other) => other === workload).length;
        const wanted = isAtLimit ? 0 : Math.min(waiters.size, workload.connections - own.length);
        for (let count = opening; count < wanted; count++) void this.#grow(workload);
        continue;
      }
      const [waiter] = waiters;
      waiters.delete(waiter!);
      // The loop comes to this workload again, after the others.
      this.#waiting.delete(workload);
      if (waiters.size > 0) this.#waiting.set(workload, waiters);
      if (workload.session !== undefined) slot.owner = workload;
      slot.idleUntil = undefined;
      waiter!.resolve(slot.connection);
    }
  }

  async #grow(owner: Workload): Promise<void> {
    this.#opening.push(owner);
    try {
      const connection = await this.#connector.connect();
      this.#opening.splice(this.#opening.indexOf(owner), 1);
      if (this.#closed) return connection.quit();
      this.#slots.set(connection, { connection, owner, idleUntil: undefined });
      connection.onClose = (): void => {
        this.#slots.delete(connection);
        this.#serve();
      };
      this.release(connection);
    } catch (error) {
      this.#opening.splice(this.#opening.indexOf(owner), 1);
      this.#refused(owner, error);
    }
  }

  #refused(workload: Workload, cause: unknown): void {
    const isLimit = isConnectionLimit(cause);
    // For example, open connections outlast a change of the password.
    const hasOwn = [...this.#slots.values()].some((slot) => slot.owner === workload && isShared(slot));
    if (isLimit ? this.#canShare() : hasOwn) this.#growsAt = this.#clock.now() + AT_LIMIT;
    else if (!isLimit) this.#reject(workload, cause);
    else {
      const advice = "Raise that limit, or lower max in the addresses of other processes";
      this.#reject(workload, new Error(`${messageOf(cause)}. ${advice}`, { cause }));
    }
    this.#serve();
  }

  #reject(workload: Workload, failure: unknown): void {
    for (const { reject } of this.#waiting.get(workload) ?? []) reject(failure);
    this.#waiting.delete(workload);
  }

  /** Whether there is a connection to wait for. */
  #canShare(): boolean {
    return this.#opening.length > 0 || [...this.#slots.values()].some(isShared);
  }

  #sweepSoon(): void {
    this.#sweeper ??= this.#clock.after(SWEEP, () => {
      this.#sweeper = undefined;
      this.#closeUnused();
      this.#serve();
      if (this.#slots.size > 0) this.#sweepSoon();
    }, { background: true });
  }

  #closeUnused(): void {
    const now = this.#clock.now();
    for (const { connection, idleUntil = Infinity } of this.#slots.values()) {
      if (idleUntil <= now) connection.quit();
    }
  }
}

/** Returns how long a connection may stay unused. If the server closed it, that could happen during a write. */
function idleTimeOf(slot: Slot): number {
  const { waitTimeout } = slot.connection;
  // The work for which this connection was opened has got another.
  if (waitTimeout === undefined) return SWEEP;
  return isShared(slot) ? Math.min(IDLE, waitTimeout / 2) : Infinity;
}

function isIdle({ idleUntil }: Slot): boolean {
  return idleUntil !== undefined;
}

function isShared({ owner }: Slot): boolean {
  return owner.session !== "exclusive";
}
