/**
 * Reports progress to the requests that share a connection. Unlike `afterSilence`, it needs no timer for each request.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";
import { LinkedList, type ListNode } from "../../../runtime/base/util/linked_list.ts";
import {
  timeToSend,
  TRANSFER_CHECK_INTERVAL,
  type TransferOptions,
} from "../../../runtime/base/system/silence.ts";

/** A request that waits for its response. */
export interface Transfer {
  /** The size of the request, and its progress callback. */
  readonly request: TransferOptions;
  /** The number of progress checks that had run when the request began. */
  readonly checkCountAtStart: number;
}

/**
 * Tracks the pending requests of a connection whose server responds in order. Progress of any transfer on such a
 * connection counts as progress for every pending request.
 */
export class Transfers {
  readonly #clock: Clock;
  readonly #waitingTransfers = new LinkedList<Transfer>();
  #pendingBytes = 0;
  #checkCount = 0;
  #isCheckScheduled = false;
  #hasReceived = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** How long the waiting requests may take to reach the server, in ms. */
  get timeToSend(): number {
    return timeToSend(this.#pendingBytes);
  }

  /** Records that bytes have arrived. */
  received(): void {
    this.#hasReceived = true;
  }

  /** Records that a request is being sent. Keep the result for {@link Transfers.delete}. */
  add(request: TransferOptions): ListNode<Transfer> {
    const listNode = this.#waitingTransfers.add({ request, checkCountAtStart: this.#checkCount });
    this.#pendingBytes += request.sends ?? 0;
    if (!this.#isCheckScheduled) this.#scheduleCheck();
    return listNode;
  }

  /** Records that a request has ended. */
  delete(link: ListNode<Transfer>): void {
    this.#waitingTransfers.delete(link);
    this.#pendingBytes -= link.value.request.sends ?? 0;
  }

  #scheduleCheck(): void {
    this.#isCheckScheduled = this.#waitingTransfers.size > 0;
    if (this.#isCheckScheduled) {
      this.#clock.after(TRANSFER_CHECK_INTERVAL, () => this.#checkProgress(), { background: true });
    }
  }

  #checkProgress(): void {
    for (const { request, checkCountAtStart } of this.#waitingTransfers.values()) {
      const waitedMs = (this.#checkCount - checkCountAtStart) * TRANSFER_CHECK_INTERVAL;
      // Skip a request's first check, which may see bytes that arrived before the request began.
      if (waitedMs > 0 && (this.#hasReceived || waitedMs <= this.timeToSend)) request.progressed?.();
    }
    this.#checkCount++;
    this.#hasReceived = false;
    this.#scheduleCheck();
  }
}
