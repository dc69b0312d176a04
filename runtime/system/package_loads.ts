/**
 * Keeps the loading of optional packages out of time limits. Deno may download a package at its first import, and that
 * time says nothing about the server that the package connects to.
 *
 * @module
 */

import type { Clock } from "./clock.ts";

/** Imports belong to the whole process, and so do these. */
let pending = 0;
const watches = new Set<() => void>();

/** Waits for the import of a package, and shows the wait to each {@link PackageLoads}. */
export async function trackLoad<T>(loading: Promise<T>): Promise<T> {
  pending++;
  try {
    return await loading;
  } finally {
    pending--;
    for (const noteEnd of watches) noteEnd();
  }
}

/** Observes the imports of optional packages until it is disposed. */
export class PackageLoads implements Disposable {
  readonly #clock: Clock;
  #endedAt = -Infinity;
  readonly #noteEnd = (): void => void (this.#endedAt = this.#clock.now());

  constructor(clock: Clock) {
    this.#clock = clock;
    watches.add(this.#noteEnd);
  }

  /** The last moment at which a package was loading. A time limit counts from this moment. */
  get lastActive(): number {
    return pending > 0 && watches.has(this.#noteEnd) ? this.#clock.now() : this.#endedAt;
  }

  [Symbol.dispose](): void {
    watches.delete(this.#noteEnd);
  }
}
