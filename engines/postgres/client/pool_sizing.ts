/**
 * Decides how many connections a pool may have: its usual number, and for a while more or fewer.
 *
 * @module
 */

import type { Clock, Timer } from "../../../runtime/system/clock.ts";
import type { Result } from "./connection.ts";
import { type Room, sizeWithin } from "./server_room.ts";

/** How often a busy pool asks whether the server has room, in ms. */
const ASK_EVERY = 2_000;
/** How long a pool keeps another size, in ms: as a rule, and after it has made room for others. */
const RESIZED = { briefly: 5_000, forOthers: 60_000 } as const;

/** How many connections a pool has, without that for `LISTEN`. */
export interface PoolSize {
  /** The most on a crowded server, while statements keep ending. */
  readonly usual: number;
  /** The most while the server has room, or all its connections are stalled. */
  readonly most: number;
}

/** What {@link PoolSizing} needs of its pool. */
interface SizedPool {
  readonly clock: Clock;
  readonly open: ReadonlySet<unknown>;
  /** Returns how many statements its quick borrowers may run at once. */
  readonly wanted: () => number;
  readonly askForRoom: () => Promise<Result<Room>>;
  readonly resized: () => void;
}

/** The size of one pool. */
export class PoolSizing {
  readonly #bounds: PoolSize;
  readonly #pool: SizedPool;
  #resized: { readonly size: number; readonly end: Timer } | undefined;
  /** When the pool may next ask for room, on the steady clock. */
  #askAt = -Infinity;

  constructor(bounds: PoolSize, pool: SizedPool) {
    this.#bounds = bounds;
    this.#pool = pool;
  }

  /** How many connections the pool may have now. */
  get size(): number {
    return this.#resized?.size ?? this.#bounds.usual;
  }

  /** Call it while the pool needs more than its usual connections. */
  busy(): void {
    const { usual, most } = this.#bounds;
    if (usual < most && this.#pool.clock.now() >= this.#askAt) void this.#askForRoom();
  }

  /** Allows a further connection, because none becomes free. */
  stalled(): void {
    this.#resize(Math.min(this.#pool.open.size + 1, this.#bounds.most), RESIZED.briefly);
  }

  /** Resizes the pool because the server has refused a connection. */
  limit(size: number, time: keyof typeof RESIZED): void {
    this.#askAt = this.#pool.clock.now() + RESIZED[time];
    this.#resize(size, RESIZED[time]);
  }

  /** Cancels its timer. */
  close(): void {
    this.#resized?.end.cancel();
  }

  async #askForRoom(): Promise<void> {
    const { clock, open, wanted, askForRoom } = this.#pool;
    this.#askAt = Infinity;
    // Without an answer, the pool keeps its size. The borrowers report what is wrong with the server.
    const room = await askForRoom().catch((): undefined => undefined);
    // The server has refused a connection meanwhile.
    if (this.#askAt !== Infinity) return;
    const size = room && sizeWithin(room, { open: open.size, usual: this.#bounds.usual, wanted: wanted() });
    this.#askAt = clock.now() + (size !== undefined && size > this.size ? 0 : ASK_EVERY);
    if (size !== undefined) this.#resize(size, RESIZED.briefly);
  }

  #resize(size: number, ms: number): void {
    this.#resized?.end.cancel();
    const end = this.#pool.clock.after(ms, () => {
      this.#resized = undefined;
      this.#pool.resized();
    });
    this.#resized = { size, end };
    this.#pool.resized();
  }
}
