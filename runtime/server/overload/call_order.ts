/**
 * Keeps one method's waiting calls in order on each connection.
 *
 * A caller that cancels a call and sends a newer call relies on the newer call running last. So an orphan (a call whose
 * caller has canceled it) runs before the later calls of its connection. Later calls overtake it only in a sustained
 * overload with many orphans, when the thread would otherwise work only for callers that have gone. Orphans are not
 * simply dropped, because that would lose the calls of senders that do not wait for a response.
 *
 * @module
 */

import { LinkedList } from "../../base/util/linked_list.ts";
import { MAX_CONNECTIONS_KEEPING_ORDER, MIN_ORPHANS_TO_OVERTAKE, SUSTAINED_OVERLOAD } from "./tuning.ts";
import { isCanceled, type WaitingCall } from "./waiting_calls.ts";

/** Keeps the order of the calls of one method, from their arrival until they start or are refused. */
export class CallOrder {
  /** The calls of each connection that no later call has overtaken. */
  readonly #callsByConnection = new Map<object, LinkedList<WaitingCall>>();
  #size = 0;
  // The following fields are reset whenever the method has no waiting call.
  #peakSize = 0;
  /** Number of time steps in which the backlog has reached a new maximum. */
  #growthSteps = 0;
  #lastGrowthAt = -Infinity;
  #overtakesOrphans = false;

  /** Adds a call that has arrived. `now` is in ms on the monotonic clock. */
  add(waiting: WaitingCall, now: number): void {
    const { peer } = waiting.call;
    if (peer !== undefined) {
      let calls = this.#callsByConnection.get(peer);
      if (calls === undefined) this.#callsByConnection.set(peer, calls = new LinkedList());
      waiting.connectionOrderLink = calls.add(waiting);
    }
    if (++this.#size <= this.#peakSize) return;
    this.#peakSize = this.#size;
    if (now - this.#lastGrowthAt < SUSTAINED_OVERLOAD.step) return;
    this.#lastGrowthAt = now;
    this.#growthSteps++;
  }

  /**
   * Removes a call. If `starts` is true, the earlier calls of its connection count as overtaken, and lose their place
   * in the order.
   */
  delete(waiting: WaitingCall, starts: boolean): void {
    if (waiting.connectionOrderLink !== undefined) {
      const peer = waiting.call.peer!;
      const calls = this.#callsByConnection.get(peer)!;
      while (starts && calls.first !== waiting.connectionOrderLink) {
        const { value: earlier } = calls.first!;
        calls.delete(earlier.connectionOrderLink!);
        earlier.connectionOrderLink = undefined;
      }
      calls.delete(waiting.connectionOrderLink);
      if (calls.size === 0) this.#callsByConnection.delete(peer);
    }
    if (--this.#size > 0) return;
    this.#peakSize = this.#growthSteps = 0;
    this.#lastGrowthAt = -Infinity;
    this.#overtakesOrphans = false;
  }

  /**
   * Returns the oldest call on the same connection that has not been overtaken. If the given call has no place in the
   * order, returns the given call.
   */
  firstBefore(waiting: WaitingCall): WaitingCall {
    return waiting.connectionOrderLink === undefined
      ? waiting
      : this.#callsByConnection.get(waiting.call.peer!)!.first!.value;
  }

  /**
   * Returns the call that starts when `due` is next in the queue: an earlier call of the same connection, or `due`
   * itself.
   *
   * @param method The method's orphans, and whether its calls miss their deadlines.
   */
  chooseCallToStart(
    due: WaitingCall,
    { orphans, isOverloaded }: { readonly orphans: LinkedList<WaitingCall>; readonly isOverloaded: boolean },
  ): WaitingCall {
    this.#overtakesOrphans ||= orphans.size >= MIN_ORPHANS_TO_OVERTAKE &&
      (isOverloaded || this.#growthSteps > SUSTAINED_OVERLOAD.steps);
    if (!this.#overtakesOrphans && !isOverloaded) return this.firstBefore(due);
    if (this.#callsByConnection.size <= MAX_CONNECTIONS_KEEPING_ORDER && isOnlyLiveCall(due)) {
      return this.firstBefore(due);
    }
    if (this.#overtakesOrphans) return due;
    // Under overload the newest calls start first, but the orphans of the same connection still go before them, because
    // a few orphans cause little delay.
    let callToStart = due;
    for (const orphan of orphans.values()) {
      if (
        orphan.connectionOrderLink && orphan.call.peer === due.call.peer && orphan.number < callToStart.number
      ) {
        callToStart = orphan;
      }
    }
    return callToStart;
  }
}

/**
 * Whether a call is the newest on its connection, and all earlier calls there are canceled. Running those calls first
 * then delays no other caller on that connection.
 */
function isOnlyLiveCall({ connectionOrderLink }: WaitingCall): boolean {
  if (connectionOrderLink === undefined || connectionOrderLink.next !== undefined) return false;
  for (let link = connectionOrderLink.previous; link !== undefined; link = link.previous) {
    if (!link.value.isOrphan && !isCanceled(link.value.call)) return false;
  }
  return true;
}
