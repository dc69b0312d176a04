/**
 * Decides how many connections a pool may have: normally its usual number, but temporarily more or fewer.
 *
 * @module
 */

import type { Clock, Timer } from "../../../runtime/base/system/clock.ts";
import type { QueryResult } from "./connection.ts";
import { type ConnectionUsage, poolSizeForUsage } from "./server_capacity.ts";

/** How often a busy pool checks whether the server has capacity for more connections, in ms. */
const CAPACITY_CHECK_INTERVAL = 2_000;
/**
 * How long a pool keeps a temporary size, in ms. `forOthers` applies after the pool has shrunk to free connections for
 * others, and `briefly` in all other cases.
 */
const RESIZE_DURATION = { briefly: 5_000, forOthers: 60_000 } as const;

/** How many connections a pool may have, not counting the connection for `LISTEN`. */
export interface PoolSize {
  /** The maximum on a server with few free connections, as long as statements keep completing. */
  readonly usual: number;
  /** The maximum while the server has free capacity, or while all connections of the pool are stalled. */
  readonly most: number;
}

/** What {@link PoolSizing} needs of its pool. */
interface SizedPool {
  readonly clock: Clock;
  readonly open: ReadonlySet<unknown>;
  /** Returns how many statements the pool's borrowers may run at once, not counting slow borrowers. */
  readonly wanted: () => number;
  readonly askForRoom: () => Promise<QueryResult<ConnectionUsage>>;
  readonly resized: () => void;
}

/** Tracks and adjusts the allowed size of one pool. */
export class PoolSizing {
  readonly #sizeBounds: PoolSize;
  readonly #pool: SizedPool;
  #temporarySize: { readonly size: number; readonly end: Timer } | undefined;
  /** The earliest time of the next check of the server's capacity, by the monotonic clock. */
  #nextCapacityCheckAt = -Infinity;

  constructor(bounds: PoolSize, pool: SizedPool) {
    this.#sizeBounds = bounds;
    this.#pool = pool;
  }

  /** How many connections the pool may have now. */
  get size(): number {
    return this.#temporarySize?.size ?? this.#sizeBounds.usual;
  }

  /** Reports that the pool needs more than its usual number of connections. */
  busy(): void {
    const { usual, most } = this.#sizeBounds;
    if (usual < most && this.#pool.clock.now() >= this.#nextCapacityCheckAt) void this.#checkCapacity();
  }

  /** Allows one more connection, because no connection is becoming free. */
  stalled(): void {
    this.#resizeTemporarily(
      Math.min(this.#pool.open.size + 1, this.#sizeBounds.most),
      RESIZE_DURATION.briefly,
    );
  }

  /** Resizes the pool because the server has refused a connection. */
  limit(size: number, time: keyof typeof RESIZE_DURATION): void {
    this.#nextCapacityCheckAt = this.#pool.clock.now() + RESIZE_DURATION[time];
    this.#resizeTemporarily(size, RESIZE_DURATION[time]);
  }

  /** Cancels the timer that ends a temporary size. */
  close(): void {
    this.#temporarySize?.end.cancel();
  }

  async #checkCapacity(): Promise<void> {
    const { clock, open, wanted, askForRoom: queryUsage } = this.#pool;
    this.#nextCapacityCheckAt = Infinity;
    // If the query fails, the pool keeps its size. The borrowers report what is wrong with the server.
    const connectionUsage = await queryUsage().catch((): undefined => undefined);
    // Discard the result if the server has refused a connection in the meantime.
    if (this.#nextCapacityCheckAt !== Infinity) return;
    const size = connectionUsage &&
      poolSizeForUsage(connectionUsage, { open: open.size, usual: this.#sizeBounds.usual, wanted: wanted() });
    this.#nextCapacityCheckAt = clock.now() +
      (size !== undefined && size > this.size ? 0 : CAPACITY_CHECK_INTERVAL);
    if (size !== undefined) this.#resizeTemporarily(size, RESIZE_DURATION.briefly);
  }

  #resizeTemporarily(size: number, ms: number): void {
    this.#temporarySize?.end.cancel();
    const endTimer = this.#pool.clock.after(ms, () => {
      this.#temporarySize = undefined;
      this.#pool.resized();
    });
    this.#temporarySize = { size, end: endTimer };
    this.#pool.resized();
  }
}
