/**
 * The timeout of an operation on a store.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { PackageLoads } from "../../../runtime/base/system/package_loads.ts";
import { type TimerWheel, WheelTimer } from "../../../runtime/base/util/timer_wheel.ts";
import type { KvOptions } from "../../store/kv.ts";

/** How long an operation waits for a silent store, in ms, unless its call has an earlier deadline. */
export const OPERATION_TIMEOUT = 5_000;
/** Matches the names of the operations that write no entry. */
const READ_OPERATION_NAMES = /^(get|list|find|count|index) /;

/**
 * An operation that takes at least this many ms to succeed is assumed to have waited in a queue. Other operations count
 * as queued too, if they began no more than this many ms before it, or later.
 */
const QUEUED_THRESHOLD = 1_000;

/** The timeout state that all operations of one store share. */
export interface TimeoutState {
  /** The store's URL, without the password. */
  readonly url: string;
  /** Holds the timers of the running operations. */
  readonly wheel: TimerWheel;
  /** Returns the time on the monotonic clock, in ms. */
  readonly now: () => number;
  /** The start and end times of the last operation that succeeded after waiting in a queue. */
  lastQueuedSuccess: { readonly began: number; readonly ended: number } | undefined;
  /** Tracks the packages that are loaded while the store opens. Loading them extends the timeout. */
  loads?: PackageLoads;
}

/**
 * One running operation, with its timeout. The timeout is extended while the store completes earlier operations,
 * because operations queue for connections.
 */
export class TimedOperation extends WheelTimer implements KvOptions {
  #controller: AbortController | undefined;
  readonly #timeoutState: TimeoutState;
  readonly #startedAt: number;
  readonly #remainingTime: number;
  readonly #onTimeout: (error: MuonError) => void;
  #progressedAt = -Infinity;
  /** The name of the operation, as passed to `Store.use`. */
  name: string | undefined;

  /** @param time `remaining`: the time until the deadline of the operation's call, in ms. */
  constructor(
    timeoutState: TimeoutState,
    time: Readonly<Record<"now" | "remaining", number>>,
    onTimeout: (error: MuonError) => void,
  ) {
    super();
    this.#timeoutState = timeoutState;
    this.#startedAt = time.now;
    this.#remainingTime = time.remaining;
    this.#onTimeout = onTimeout;
  }

  succeeded(now: number): void {
    this.#timeoutState.wheel.cancel(this);
    if (now - this.#startedAt >= QUEUED_THRESHOLD) {
      this.#timeoutState.lastQueuedSuccess = { began: this.#startedAt, ended: now };
    }
  }

  /**
   * The signal that aborts the operation at its timeout. It is created lazily, because a signal costs as much as a read
   * from a local store.
   */
  get signal(): AbortSignal {
    return (this.#controller ??= new AbortController()).signal;
  }

  get aborted(): boolean {
    return this.#controller?.signal.aborted === true;
  }

  get progressed(): () => void {
    return () => void (this.#progressedAt = this.#timeoutState.now());
  }

  fire(): void {
    const { url, wheel, lastQueuedSuccess, loads } = this.#timeoutState;
    // If the operation waits in a queue, restart its timeout with each response to an earlier operation.
    const isQueued = lastQueuedSuccess !== undefined &&
      lastQueuedSuccess.began <= this.#startedAt + QUEUED_THRESHOLD;
    const lastActivityAt = Math.max(
      this.#progressedAt,
      isQueued ? lastQueuedSuccess.ended : -Infinity,
      loads?.lastActive ?? -Infinity,
    );
    const extendedDeadline = Math.min(
      lastActivityAt + OPERATION_TIMEOUT,
      this.#startedAt + this.#remainingTime,
    );
    if (extendedDeadline > this.at) return wheel.set(this, extendedDeadline);
    const writeHint = READ_OPERATION_NAMES.test(this.name ?? "")
      ? ""
      : ". If this was a write, it may still happen";
    const message = `The store ${url} has not responded within ${
      Math.round(this.at - this.#startedAt)
    } ms${writeHint}`;
    const error = new MuonError("unavailable", message, { id: "muon.kv" });
    this.#onTimeout(error);
    (this.#controller ??= new AbortController()).abort(error);
  }
}
