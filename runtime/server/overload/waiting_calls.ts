/**
 * The waiting calls of one method: which call starts next, and which calls are refused.
 *
 * Calls start in the order of their arrival, and none is refused, until a call has missed its deadline while it waited.
 * From then until it has caught up, the method is overloaded. Each call would now start just before its deadline and be
 * answered just after it. So the newest calls start first, and the oldest are refused in time to try another node.
 *
 * Source of this "adaptive LIFO": Ben Maurer, {@link https://queue.acm.org/detail.cfm?id=2839461 | Fail at Scale}.
 *
 * @module
 */

import { MuonError } from "../../model/errors.ts";
import type { PipeliningPeer } from "../../system/host.ts";
import type { IncomingCall } from "../../transport/transport.ts";
import { type Link, LinkedList } from "../../util/linked_list.ts";
import { HEAD_START, MOST_OVERTAKERS, OVERTAKERS, RESERVE, URGENT, WATCHED_AFTER } from "./tuning.ts";

/** What the queue needs to know about a call. */
export interface QueuedCall extends Pick<IncomingCall, "arrived" | "deadline" | "body" | "over"> {
  /** Aborted when the caller has given up. */
  readonly signal: { readonly aborted: boolean; readonly reason?: unknown };
  /** Has its timeout. */
  readonly head: Pick<IncomingCall["head"], "timeout">;
  /** Who calls, if that is known. The calls of one connection have the same object. */
  readonly peer?: PipeliningPeer;
  /** Whether further calls of its connection wait until this call, which is over, has been settled. @default {false} */
  readonly isInTheWay?: boolean;
}

/** A call that waits for the thread. */
export interface WaitingCall {
  /** The call. */
  readonly call: QueuedCall;
  /** When it arrived, in ms on the steady clock. */
  readonly arrived: number;
  /** Its place among the waiting calls of all methods. */
  readonly number: number;
  /** The memory that it counts, in bytes. */
  readonly bytes: number;
  /** Starts its handler, or ends the call with an error. */
  readonly proceed: (refusal?: MuonError) => void;
  /** Its place among the waiting calls or the orphans of its method. */
  place: Link<WaitingCall> | undefined;
  /** Whether it is among the orphans. */
  isOrphan: boolean;
  /** Its place among the calls of its method on its connection, until it is overtaken. */
  turn: Link<WaitingCall> | undefined;
}

/** Receives a call that waits no longer, with an error if its handler must not run. */
export type Release = (waiting: WaitingCall, refusal: MuonError | undefined) => void;

/** The waiting calls of one method. All times are in ms on the steady clock. */
export class WaitingCalls {
  readonly #calls = new LinkedList<WaitingCall>();
  readonly #release: Release;
  /** The longest timeout of a call that has missed its deadline, in ms; 0 if the method is not overloaded. */
  #missedTimeout = 0;
  #overtakers = 0;
  #lastReleased: WaitingCall | undefined;
  #lastReturned = -Infinity;

  constructor(release: Release) {
    this.#release = release;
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

  /** The deadline of the oldest call. There must be a call. */
  get deadline(): number {
    return this.oldest!.call.deadline ?? Infinity;
  }

  /** Whether the oldest call has used up much of its timeout. There must be a call. */
  isUrgent(now: number): boolean {
    const { arrived } = this.oldest!;
    return now - arrived >= URGENT * (this.deadline - arrived);
  }

  /** Adds a call. */
  add(waiting: WaitingCall, now: number): void {
    if (this.#calls.size === 0) {
      this.#overtakers = 0;
      // Large inputs wait at their sender. So the overload goes on if calls arrive late while the thread is busy.
      const isFresh = now - waiting.arrived <= this.#missedTimeout * RESERVE;
      if (isFresh || now - this.#lastReturned > this.#missedTimeout) this.#missedTimeout = 0;
    }
    waiting.place = this.#calls.add(waiting);
  }

  /** Returns the call whose turn it is. There must be a call. */
  nextTurn(): WaitingCall {
    if (this.#overtakers === 0) return this.#calls.first!.value;
    this.#overtakers--;
    return this.#calls.last!.value;
  }

  /** Gives the next turn to the newest call. */
  overtake(): void {
    this.#overtakers ||= 1;
  }

  /** Releases a call whose turn has come. */
  release(waiting: WaitingCall, now: number): void {
    const link = waiting.place!;
    const refusal = this.#judge(link, now);
    this.#lastReleased = refusal === undefined ? link.value : undefined;
    this.#remove(link, refusal);
  }

  /** Reports that the released call has given the thread back. If its wait has made it too late, that is a miss. */
  returned(began: number, now: number): void {
    if (this.#lastReleased === undefined) return;
    const { call: { deadline = Infinity }, arrived } = this.#lastReleased;
    this.#lastReleased = undefined;
    this.#lastReturned = now;
    const timeout = deadline - arrived;
    if (now >= deadline && deadline - began < timeout * RESERVE) {
      this.#missedTimeout = Math.max(this.#missedTimeout, timeout);
    }
  }

  /** Releases the oldest call to make room. Under overload, the call is refused if it has a deadline. */
  releaseOldest(now: number): void {
    const link = this.#calls.first!;
    const isDoomed = this.isOverloaded && link.value.call.deadline !== undefined;
    this.#remove(link, this.#judge(link, now) ?? (isDoomed ? overloaded() : undefined));
  }

  /** Refuses the calls that are over or will be too late: all of them, or those that have waited longest. */
  sweep(now: number, which: "all" | "oldest"): void {
    for (let link = this.#calls.first; link !== undefined;) {
      const { next } = link;
      const refusal = this.#judge(link, now);
      if (refusal !== undefined) this.#remove(link, refusal);
      else if (which === "oldest") return;
      link = next;
    }
  }

  /** Refuses all calls. */
  refuseAll(refusal: MuonError): void {
    while (this.#calls.first !== undefined) this.#remove(this.#calls.first, refusal);
  }

  /** Returns why a call must not start, if so. */
  #judge(link: Link<WaitingCall>, now: number): MuonError | undefined {
    const { call, arrived } = link.value;
    const isWatched = now - arrived > WATCHED_AFTER;
    if (!isWatched && !this.isOverloaded) return undefined;
    const { deadline = Infinity } = call;
    const timeout = deadline - arrived;
    const ending = isWatched ? endingOf(call) : undefined;
    const isOver = ending !== undefined;
    const isLate = now >= deadline || (isOver && deadline - now < timeout * HEAD_START);
    if (isLate || (ending?.status === "deadline_exceeded" && deadline !== Infinity)) {
      this.#missedTimeout = Math.max(this.#missedTimeout, timeout);
    } else if (!isOver && deadline - now >= Math.min(timeout, this.#missedTimeout) * RESERVE) {
      return undefined;
    }
    // This also serves callers that name no deadline and leave after a time of their own, as HTTP clients do.
    if (link === this.#calls.first) {
      this.#overtakers = Math.min(MOST_OVERTAKERS, this.#overtakers + OVERTAKERS);
    }
    return ending ?? overloaded();
  }

  #remove(link: Link<WaitingCall>, refusal: MuonError | undefined): void {
    this.#calls.delete(link);
    this.#release(link.value, refusal);
  }
}

/** Returns why a call is over, if it is. */
export function endingOf(call: QueuedCall): MuonError | undefined {
  if (!call.over && !call.signal.aborted) return undefined;
  return MuonError.from(call.signal.reason, { status: "canceled" });
}

/**
 * Whether a call that has lost its place should still run, as an orphan. Its caller has left, but may count on
 * its effect, as the sender of a webhook does. A call that has missed its deadline, or lacks its input, never runs.
 */
export function mayRunLast(call: QueuedCall, now: number): boolean {
  const { body, deadline = Infinity, isInTheWay } = call;
  if (body === undefined || now >= deadline || isInTheWay) return false;
  return isCanceled(call);
}

/** Whether the caller has left, and not because of the deadline. */
export function isCanceled(call: QueuedCall): boolean {
  const ending = endingOf(call);
  return ending !== undefined && ending.status !== "deadline_exceeded";
}

let sharedError: MuonError | undefined;

/** One error serves all calls, because creating an error can cost more than the rest of a refusal. */
function overloaded(): MuonError {
  return sharedError ??= new MuonError(
    "resource_exhausted",
    "This node is overloaded: the call would not be answered before its deadline",
    { id: "muon.server", notProcessed: true },
  );
}
