/**
 * Reports disconnected clients, for requests that are served without an `AbortSignal`.
 *
 * @module
 */

import type { BareSignal } from "./host.ts";

/** Notifies listeners that the client disconnected before the response. */
export class Departure implements BareSignal {
  aborted = false;
  #listeners: readonly (() => void)[] = NONE;

  addEventListener(_type: "abort", listener: () => void): void {
    this.#listeners = [...this.#listeners, listener];
  }

  removeEventListener(_type: "abort", listener: () => void): void {
    this.#listeners = this.#listeners.filter((one) => one !== listener);
  }

  /** Call this when the client disconnects. */
  abort(): void {
    this.aborted = true;
    const listeners = this.#listeners;
    this.#listeners = NONE;
    for (const listener of listeners) listener();
  }
}

const NONE: readonly (() => void)[] = [];
