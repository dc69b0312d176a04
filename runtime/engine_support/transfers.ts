/**
 * Reports progress to the requests that share a connection. Unlike `afterSilence`, it needs no timer for each request.
 *
 * @module
 */

import type { Clock } from "../system/clock.ts";
import { type Link, LinkedList } from "../util/linked_list.ts";
import { LOOK, timeToSend, type TransferOptions } from "./silence.ts";

/** A request that waits for its response. */
export interface Transfer {
  /** What its caller has said about it. */
  readonly request: TransferOptions;
  /** The number of looks before it began. */
  readonly began: number;
}

/** The requests that wait on a connection whose server responds in order, so that any transfer brings each nearer. */
export class Transfers {
  readonly #clock: Clock;
  readonly #waiting = new LinkedList<Transfer>();
  #sends = 0;
  #looks = 0;
  #isLooking = false;
  #hasReceived = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** How long the waiting requests may take to reach the server, in ms. */
  get timeToSend(): number {
    return timeToSend(this.#sends);
  }

  /** Notes that bytes have arrived. */
  received(): void {
    this.#hasReceived = true;
  }

  /** Notes that a request is sent. Keep the result for {@link Transfers.delete}. */
  add(request: TransferOptions): Link<Transfer> {
    const link = this.#waiting.add({ request, began: this.#looks });
    this.#sends += request.sends ?? 0;
    if (!this.#isLooking) this.#lookLater();
    return link;
  }

  /** Notes that a request has ended. */
  delete(link: Link<Transfer>): void {
    this.#waiting.delete(link);
    this.#sends -= link.value.request.sends ?? 0;
  }

  #lookLater(): void {
    this.#isLooking = this.#waiting.size > 0;
    if (this.#isLooking) this.#clock.after(LOOK, () => this.#look(), { background: true });
  }

  #look(): void {
    for (const { request, began } of this.#waiting.values()) {
      const waited = (this.#looks - began) * LOOK;
      // The first look may see bytes that arrived before the request began.
      if (waited > 0 && (this.#hasReceived || waited <= this.timeToSend)) request.progressed?.();
    }
    this.#looks++;
    this.#hasReceived = false;
    this.#lookLater();
  }
}
