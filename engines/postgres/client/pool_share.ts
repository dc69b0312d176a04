/**
 * Finds the pool for a kind of work, among the pools of its process.
 *
 * @module
 */

import type { Clock } from "../../../runtime/system/clock.ts";
import type { PostgresAddress } from "./address.ts";
import type { Login, Result, Statement } from "./connection.ts";
import { type Borrower, notSent, PostgresPool, TOO_MANY_CONNECTIONS } from "./pool.ts";
import type { PoolSize } from "./pool_sizing.ts";

/** With the connection for `LISTEN`, 24 processes fit into the 97 connections that a server has for ordinary roles. */
const DEFAULT_SIZE: PoolSize = { usual: 3, most: Infinity };

/** The pools of each process, with all that decides where and as whom they log in. */
const POOLS = new WeakMap<Clock, Map<PostgresPool, string>>();

/**
 * Returns the size of the pool for a store or a broker. With `max` in its address, it has a pool of its own.
 *
 * @param beside How many connections it then has beside those of `max`.
 */
export function poolSizeOf({ max, hasMax }: PostgresAddress, beside: number): PoolSize {
  return hasMax ? { usual: max + beside, most: max + beside } : DEFAULT_SIZE;
}

/** Options of {@link PoolShare}. */
export interface PoolShareOptions extends Pick<Borrower, "max" | "isSlow" | "onLoss"> {
  /** Shares with the same object and the same login have the same pool. @default {a pool of `max` connections for it alone} */
  readonly size?: PoolSize | undefined;
}

/** What one kind of work has of a pool. */
export class PoolShare implements Borrower {
  readonly max: number;
  readonly isSlow: boolean | undefined;
  pipelines = false;
  readonly onLoss: () => void;
  readonly held: Borrower["held"] = new Set();
  readonly queue: Borrower["queue"] = new Set();
  #pool: PostgresPool | undefined;

  /** Does not connect yet. */
  constructor(login: Login, { max, isSlow, onLoss, size = { usual: max, most: max } }: PoolShareOptions) {
    this.max = max;
    this.isSlow = isSlow;
    this.onLoss = onLoss;
    this.#pool = poolOf(login, size);
    this.#pool.join(this);
  }

  /** Runs a statement. */
  query<Row>(statement: Statement): Promise<Result<Row>> {
    return this.#pool?.run<Row>(this, statement) ?? Promise.reject(notSent());
  }

  /** Calls back with each notification, and without one if some may have been missed. */
  async listen(channel: string, notified: (payload?: string) => void): Promise<void> {
    if (this.#pool === undefined) throw notSent();
    await this.#pool.listener.add({ owner: this, channel, notified }).catch((error) => {
      if (Object(error).code === TOO_MANY_CONNECTIONS) this.#pool?.options.needsRoom();
      throw error;
    });
  }

  /** Returns whether one of its connections has received a part of a long response since the last call. */
  hasReceived(): boolean {
    return [...this.held].filter((connection) => connection.hasReceived()).length > 0;
  }

  /** Leaves the pool at the end of its work. The other shares keep their connections. */
  async release(): Promise<void> {
    const pool = this.#pool;
    this.#pool = undefined;
    await pool?.release(this);
  }

  /** Leaves the pool after a failure, and fails its statements. The other shares get new connections. */
  async close(): Promise<void> {
    const pool = this.#pool;
    this.#pool = undefined;
    await pool?.leave(this);
  }
}

function poolOf(login: Login, size: PoolSize): PostgresPool {
  const pools = POOLS.get(login.clock) ?? new Map<PostgresPool, string>();
  POOLS.set(login.clock, pools);
  // The password is a function, and so is the setting that turns off the check of the server's name.
  const identity = JSON.stringify(
    login.settings,
    (name, value) => typeof value !== "function" ? value : name === "pass" ? value() : true,
  );
  for (const [pool, known] of pools) if (pool.options.size === size && known === identity) return pool;
  const needsRoom = (): void => {
    for (const other of pools.keys()) if (other.options.login.server === login.server) other.makeRoom();
  };
  const pool: PostgresPool = new PostgresPool({
    login,
    size,
    needsRoom,
    unused: () => void pools.delete(pool),
  });
  pools.set(pool, identity);
  return pool;
}
