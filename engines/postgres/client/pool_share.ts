/**
 * Finds or creates the pool for a kind of work, among the pools of its process.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { PostgresAddress } from "./address.ts";
import type { ConnectionSettings, QueryResult, Statement } from "./connection.ts";
import { type Borrower, createNotSentError, PostgresPool, TOO_MANY_CONNECTIONS } from "./pool.ts";
import type { PoolSize } from "./pool_sizing.ts";

/**
 * The default size of a pool. With three connections plus one for `LISTEN`, 24 processes fit into the 97 connections
 * that a server allows ordinary roles by default.
 */
const DEFAULT_SIZE: PoolSize = { usual: 3, most: Infinity };

/**
 * The pools of each process, by the process's clock. Each pool maps to its serialized connection settings. Unlike the
 * values of `sharedBy`, they stay apart from those of another copy of muon.
 */
const POOLS_BY_CLOCK = new WeakMap<Clock, Map<PostgresPool, string>>();

/**
 * Returns the size of the pool for a store or a broker. If the address sets `max`, the store or broker gets a pool of
 * its own.
 *
 * @param extraConnections How many connections that pool has in addition to `max`.
 */
export function poolSizeOf({ max, hasMax }: PostgresAddress, extraConnections: number): PoolSize {
  return hasMax ? { usual: max + extraConnections, most: max + extraConnections } : DEFAULT_SIZE;
}

/** Options of {@link PoolShare}. */
export interface PoolShareOptions extends Pick<Borrower, "max" | "isSlow" | "onLoss"> {
  /**
   * The size of the pool. Shares use the same pool if they have the same `size` object and the same login.
   * @default {a pool of `max` connections for it alone}
   */
  readonly size?: PoolSize | undefined;
}

/** The handle through which one kind of work uses a pool. */
export class PoolShare implements Borrower {
  readonly max: number;
  readonly isSlow: boolean | undefined;
  pipelines = false;
  readonly onLoss: () => void;
  readonly held: Borrower["held"] = new Set();
  readonly queue: Borrower["queue"] = new Set();
  #pool: PostgresPool | undefined;

  /** Does not connect yet. */
  constructor(
    login: ConnectionSettings,
    { max, isSlow, onLoss, size = { usual: max, most: max } }: PoolShareOptions,
  ) {
    this.max = max;
    this.isSlow = isSlow;
    this.onLoss = onLoss;
    this.#pool = poolOf(login, size);
    this.#pool.join(this);
  }

  /** Runs a statement. */
  query<Row>(statement: Statement): Promise<QueryResult<Row>> {
    return this.#pool?.run<Row>(this, statement) ?? Promise.reject(createNotSentError());
  }

  /**
   * Listens to a channel. Calls `notified` with the payload of each notification, and without a payload if
   * notifications may have been missed.
   */
  async listen(channel: string, notified: (payload?: string) => void): Promise<void> {
    if (this.#pool === undefined) throw createNotSentError();
    await this.#pool.listener.add({ owner: this, channel, notified }).catch((error) => {
      if (Object(error).code === TOO_MANY_CONNECTIONS) this.#pool?.options.onConnectionLimit();
      throw error;
    });
  }

  /** Returns whether a connection that this share holds has received part of a long response since the last call. */
  hasReceived(): boolean {
    return [...this.held].filter((connection) => connection.hasReceived()).length > 0;
  }

  /** Leaves the pool when the share's work has ended. The other shares keep their connections. */
  async release(): Promise<void> {
    const pool = this.#pool;
    this.#pool = undefined;
    await pool?.release(this);
  }

  /** Leaves the pool after a failure, and rejects this share's statements. The other shares get new connections. */
  async close(): Promise<void> {
    const pool = this.#pool;
    this.#pool = undefined;
    await pool?.leave(this);
  }
}

function poolOf(login: ConnectionSettings, size: PoolSize): PostgresPool {
  const identitiesByPool = POOLS_BY_CLOCK.get(login.clock) ?? new Map<PostgresPool, string>();
  POOLS_BY_CLOCK.set(login.clock, identitiesByPool);
  // Serialize functions too, because two settings are functions: the password, and the option that turns off the check
  // of the server's name.
  const settingsIdentity = JSON.stringify(
    login.settings,
    (name, value) => typeof value !== "function" ? value : name === "pass" ? value() : true,
  );
  for (const [pool, poolIdentity] of identitiesByPool) {
    if (pool.options.size === size && poolIdentity === settingsIdentity) return pool;
  }
  const onConnectionLimit = (): void => {
    for (const otherPool of identitiesByPool.keys()) {
      if (otherPool.options.login.server === login.server) otherPool.shrinkToOne();
    }
  };
  const pool: PostgresPool = new PostgresPool({
    login,
    size,
    onConnectionLimit,
    onUnused: () => void identitiesByPool.delete(pool),
  });
  identitiesByPool.set(pool, settingsIdentity);
  return pool;
}
