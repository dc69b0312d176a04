/**
 * The order of one method's waiting calls on each connection.
 *
 * A caller that cancels a call and sends a newer one relies on the newer one coming last. So an orphan runs before the
 * later calls of its connection. Only in a lasting overload with many orphans is it overtaken: the thread would otherwise
 * work only for callers that have left, and dropping it would lose the calls of senders that do not wait.
 *
 * @module
 */

import { LinkedList } from "../../util/linked_list.ts";
import { FEW_CONNECTIONS, LASTING, MANY_ORPHANS } from "./tuning.ts";
import { isCanceled, type WaitingCall } from "./waiting_calls.ts";

/** Keeps the order of the calls of one method, from their arrival until they start or are refused. */
export class CallOrder {
  /** The calls of each connection that no later call has overtaken. */
  readonly #connections = new Map<object, LinkedList<WaitingCall>>();
  #size = 0;
  // The following fields are for the time since the method has last had no waiting call.
  #largest = 0;
  /** Number of steps of time in which the backlog was larger than before. */
  #growth = 0;
  #grewAt = -Infinity;
  #passesOrphans = false;

  /** Adds a call that has arrived. `now` is in ms on the steady clock. */
  add(waiting: WaitingCall, now: number): void {
    const { peer } = waiting.call;
    if (peer !== undefined) {
      let calls = this.#connections.get(peer);
      if (calls === undefined) this.#connections.set(peer, calls = new LinkedList());
      waiting.turn = calls.add(waiting);
    }
    if (++this.#size <= this.#largest) return;
    this.#largest = this.#size;
    if (now - this.#grewAt < LASTING.step) return;
    this.#grewAt = now;
    this.#growth++;
  }

  /** Removes a call. If it starts, it overtakes the earlier calls of its connection. */
  delete(waiting: WaitingCall, starts: boolean): void {
    if (waiting.turn !== undefined) {
      const peer = waiting.call.peer!;
      const calls = this.#connections.get(peer)!;
      while (starts && calls.first !== waiting.turn) {
        const { value: earlier } = calls.first!;
        calls.delete(earlier.turn!);
        earlier.turn = undefined;
      }
      calls.delete(waiting.turn);
      if (calls.size === 0) this.#connections.delete(peer);
    }
    if (--this.#size > 0) return;
    this.#largest = this.#growth = 0;
    this.#grewAt = -Infinity;
    this.#passesOrphans = false;
  }

  /** Returns the oldest call of a call's connection that is not overtaken, or else that call. */
  firstBefore(waiting: WaitingCall): WaitingCall {
    return waiting.turn === undefined ? waiting : this.#connections.get(waiting.call.peer!)!.first!.value;
  }

  /**
   * Returns the call that gets the turn of a waiting call: an earlier call of its connection, or that call itself.
   *
   * @param method Its orphans, and whether its calls miss their deadlines.
   */
  takerOf(
    due: WaitingCall,
    { orphans, isOverloaded }: { readonly orphans: LinkedList<WaitingCall>; readonly isOverloaded: boolean },
  ): WaitingCall {
    this.#passesOrphans ||= orphans.size >= MANY_ORPHANS && (isOverloaded || this.#growth > LASTING.steps);
    if (!this.#passesOrphans && !isOverloaded) return this.firstBefore(due);
    if (this.#connections.size <= FEW_CONNECTIONS && isAloneAfterOrphans(due)) return this.firstBefore(due);
    if (this.#passesOrphans) return due;
    // The newest calls must start first, but a few orphans do not hold them up for long.
    let taker = due;
    for (const orphan of orphans.values()) {
      if (orphan.turn && orphan.call.peer === due.call.peer && orphan.number < taker.number) taker = orphan;
    }
    return taker;
  }
}

/** Whether all other calls of a call's connection are canceled. Running them first then delays no other caller there. */
function isAloneAfterOrphans({ turn }: WaitingCall): boolean {
  if (turn === undefined || turn.next !== undefined) return false;
  for (let link = turn.previous; link !== undefined; link = link.previous) {
    if (!link.value.isOrphan && !isCanceled(link.value.call)) return false;
  }
  return true;
}
