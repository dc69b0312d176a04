/**
 * The waiting calls of one method: which call starts next, and which calls are refused.
 *
 * Calls start in the order of their arrival, and none is refused, until a call misses its deadline while it waits. From
 * then until the queue has caught up, the method is overloaded. In arrival order, each call would start just before its
 * deadline and get its response just after it. So the newest calls start first, and the oldest calls are refused early
 * enough to try another node.
 *
 * Source of this "adaptive LIFO": Ben Maurer, {@link https://queue.acm.org/detail.cfm?id=2839461 | Fail at Scale}.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import type { Peer } from "../../base/http/host.ts";
import type { IncomingCall } from "../../transport/transport.ts";
import { LinkedList, type ListNode } from "../../base/util/linked_list.ts";
import {
  CANCELLATION_CHECK_DELAY,
  DEADLINE_MISS_FRACTION,
  MAX_OVERTAKING_CALLS,
  OVERTAKING_CALLS_PER_REFUSAL,
  RETRY_RESERVE_FRACTION,
  URGENT_WAIT_FRACTION,
} from "./tuning.ts";

/** What the queue needs to know about a call. */
export interface QueuedCall extends Pick<IncomingCall, "arrived" | "deadline" | "body" | "over"> {
  /** Aborted when the caller has canceled the call or disconnected. */
  readonly signal: { readonly aborted: boolean; readonly reason?: unknown };
  /** The request header, for the call's timeout. */
  readonly head: Pick<IncomingCall["head"], "timeout">;
  /** The caller, if it is known. All calls of one connection have the same object. */
  readonly peer?: Peer;
  /**
   * Whether this call is over but still blocks the later calls of its connection, until it has been settled.
   * @default {false}
   */
  readonly isInTheWay?: boolean;
}

/** A call that waits for the thread. */
export interface WaitingCall {
  /** The call. */
  readonly call: QueuedCall;
  /** When the call arrived, in ms on the monotonic clock. */
  readonly arrived: number;
  /** The call's sequence number among the waiting calls of all methods. */
  readonly number: number;
  /** The memory that the call is charged, in bytes. */
  readonly bytes: number;
  /** Starts the call's handler, or, if `refusal` is given, ends the call with that error. */
  readonly proceed: (refusal?: MuonError) => void;
  /** The call's entry in its method's list of waiting calls, or in its list of orphans. */
  queueLink: ListNode<WaitingCall> | undefined;
  /** Whether the call is an orphan: its caller has gone, but it may still run. */
  isOrphan: boolean;
  /**
   * The call's entry in the list that orders its method's calls on its connection; `undefined` once a later call has
   * overtaken it.
   */
  connectionOrderLink: ListNode<WaitingCall> | undefined;
}

/** Receives a call that leaves the waiting calls, with an error if its handler must not run. */
export type ReleaseWaitingCall = (waiting: WaitingCall, refusal: MuonError | undefined) => void;

/** The waiting calls of one method. All times are in ms on the monotonic clock. */
export class WaitingCalls {
  readonly #calls = new LinkedList<WaitingCall>();
  readonly #onRelease: ReleaseWaitingCall;
  /** The longest timeout of a call that has missed its deadline, in ms; 0 if the method is not overloaded. */
  #missedTimeout = 0;
  #newestFirstCount = 0;
  #lastReleased: WaitingCall | undefined;
  #lastReturnedAt = -Infinity;

  constructor(release: ReleaseWaitingCall) {
    this.#onRelease = release;
  }

  /** Number of calls. */
  get size(): number {
    return this.#calls.size;
  }

  /** The call that has waited longest. */
  get oldest(): WaitingCall | undefined {
    return this.#calls.first?.value;
  }

  /** Whether a call has missed its deadline, and the method has not caught up since. */
  get isOverloaded(): boolean {
    return this.#missedTimeout > 0;
  }

  /** The deadline of the oldest call. Read it only if a call is waiting. */
  get deadline(): number {
    return this.oldest!.call.deadline ?? Infinity;
  }

  /** Whether the oldest call has used up much of its timeout. Call this only if a call is waiting. */
  isUrgent(now: number): boolean {
    const { arrived } = this.oldest!;
    return now - arrived >= URGENT_WAIT_FRACTION * (this.deadline - arrived);
  }

  /** Adds a call. */
  add(waiting: WaitingCall, now: number): void {
    if (this.#calls.size === 0) {
      this.#newestFirstCount = 0;
      // An empty queue ends the overload, unless this call has arrived late while the thread was busy. Large inputs
      // wait at their sender, so the queue can be empty during an overload.
      const isFresh = now - waiting.arrived <= this.#missedTimeout * RETRY_RESERVE_FRACTION;
      if (isFresh || now - this.#lastReturnedAt > this.#missedTimeout) this.#missedTimeout = 0;
    }
    waiting.queueLink = this.#calls.add(waiting);
  }

  /** Returns the call that is to start next. Call this only if a call is waiting. */
  nextToStart(): WaitingCall {
    if (this.#newestFirstCount === 0) return this.#calls.first!.value;
    this.#newestFirstCount--;
    return this.#calls.last!.value;
  }

  /** Makes the newest call start next. */
  overtake(): void {
    this.#newestFirstCount ||= 1;
  }

  /** Removes a call that is due to start, and passes it on, with an error if it must not run. */
  release(waiting: WaitingCall, now: number): void {
    const listNode = waiting.queueLink!;
    const refusal = this.#refusalFor(listNode, now);
    this.#lastReleased = refusal === undefined ? listNode.value : undefined;
    this.#removeCall(listNode, refusal);
  }

  /**
   * Reports that the last released call has yielded the thread. If the call has passed its deadline because it waited
   * so long, the method becomes overloaded.
   */
  returned(began: number, now: number): void {
    if (this.#lastReleased === undefined) return;
    const { call: { deadline = Infinity }, arrived } = this.#lastReleased;
    this.#lastReleased = undefined;
    this.#lastReturnedAt = now;
    const timeout = deadline - arrived;
    if (now >= deadline && deadline - began < timeout * RETRY_RESERVE_FRACTION) {
      this.#missedTimeout = Math.max(this.#missedTimeout, timeout);
    }
  }

  /** Releases the oldest call to free memory. Under overload, the call is refused if it has a deadline. */
  releaseOldest(now: number): void {
    const listNode = this.#calls.first!;
    const wouldMissDeadline = this.isOverloaded && listNode.value.call.deadline !== undefined;
    this.#removeCall(
      listNode,
      this.#refusalFor(listNode, now) ?? (wouldMissDeadline ? overloadedError() : undefined),
    );
  }

  /**
   * Refuses the calls that are over or would finish too late. With `oldest`, the scan stops at the first call that may
   * still start.
   */
  sweep(now: number, scope: "all" | "oldest"): void {
    for (let listNode = this.#calls.first; listNode !== undefined;) {
      const { next } = listNode;
      const refusal = this.#refusalFor(listNode, now);
      if (refusal !== undefined) this.#removeCall(listNode, refusal);
      else if (scope === "oldest") return;
      listNode = next;
    }
  }

  /** Refuses all calls. */
  refuseAll(refusal: MuonError): void {
    while (this.#calls.first !== undefined) this.#removeCall(this.#calls.first, refusal);
  }

  /** Returns the error with which a call must be refused, or `undefined` if it may start. */
  #refusalFor(listNode: ListNode<WaitingCall>, now: number): MuonError | undefined {
    const { call, arrived } = listNode.value;
    const isPastCheckDelay = now - arrived > CANCELLATION_CHECK_DELAY;
    if (!isPastCheckDelay && !this.isOverloaded) return undefined;
    const { deadline = Infinity } = call;
    const timeout = deadline - arrived;
    const endError = isPastCheckDelay ? endErrorOf(call) : undefined;
    const isOver = endError !== undefined;
    const isLate = now >= deadline || (isOver && deadline - now < timeout * DEADLINE_MISS_FRACTION);
    if (isLate || (endError?.status === "deadline_exceeded" && deadline !== Infinity)) {
      this.#missedTimeout = Math.max(this.#missedTimeout, timeout);
    } else if (!isOver && deadline - now >= Math.min(timeout, this.#missedTimeout) * RETRY_RESERVE_FRACTION) {
      return undefined;
    }
    // Let the newest calls start first whenever the oldest call is refused, even without a missed deadline. This also
    // helps callers that send no deadline and disconnect after their own timeout, as HTTP clients do.
    if (listNode === this.#calls.first) {
      this.#newestFirstCount = Math.min(
        MAX_OVERTAKING_CALLS,
        this.#newestFirstCount + OVERTAKING_CALLS_PER_REFUSAL,
      );
    }
    return endError ?? overloadedError();
  }

  #removeCall(listNode: ListNode<WaitingCall>, refusal: MuonError | undefined): void {
    this.#calls.delete(listNode);
    this.#onRelease(listNode.value, refusal);
  }
}

/** Returns the error with which a call has ended, or `undefined` if the call is not over. */
export function endErrorOf(call: QueuedCall): MuonError | undefined {
  if (!call.over && !call.signal.aborted) return undefined;
  return MuonError.from(call.signal.reason, { status: "canceled" });
}

/**
 * Whether a call that was removed from the waiting calls should still run, as an orphan. Its caller has gone, but may
 * rely on the call's effect, as the sender of a webhook does. A call that has missed its deadline, or whose input is
 * missing, never runs.
 */
export function mayRunAsOrphan(call: QueuedCall, now: number): boolean {
  const { body, deadline = Infinity, isInTheWay } = call;
  if (body === undefined || now >= deadline || isInTheWay) return false;
  return isCanceled(call);
}

/** Whether the caller has canceled the call or disconnected, for a reason other than the deadline. */
export function isCanceled(call: QueuedCall): boolean {
  const endError = endErrorOf(call);
  return endError !== undefined && endError.status !== "deadline_exceeded";
}

let sharedError: MuonError | undefined;

/**
 * Returns the error for calls that are refused because of overload. All calls share one instance, because creating an
 * error can cost more than the rest of a refusal.
 */
function overloadedError(): MuonError {
  return sharedError ??= new MuonError(
    "resource_exhausted",
    "This node is overloaded: the call would not be answered before its deadline",
    { id: "muon.server", notProcessed: true },
  );
}
