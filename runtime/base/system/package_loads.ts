/**
 * Excludes the time for loading optional packages from timeouts. Deno may download a package at its first import, and
 * that time says nothing about the server that the package connects to.
 *
 * @module
 */

import type { Clock } from "./clock.ts";

/**
 * The number of imports in progress, and their observers. This state is global, because imports belong to the whole
 * process.
 */
let pendingImports = 0;
const endListeners = new Set<() => void>();

/** Waits for the import of a package, and reports the import to each {@link PackageLoads}. */
export async function trackPackageLoad<T>(loading: Promise<T>): Promise<T> {
  pendingImports++;
  try {
    return await loading;
  } finally {
    pendingImports--;
    for (const onEnd of endListeners) onEnd();
  }
}

/** Observes the imports of optional packages until this object is disposed. */
export class PackageLoads implements Disposable {
  readonly #clock: Clock;
  #endedAt = -Infinity;
  readonly #recordEnd = (): void => void (this.#endedAt = this.#clock.now());

  constructor(clock: Clock) {
    this.#clock = clock;
    endListeners.add(this.#recordEnd);
  }

  /** The last time at which a package was loading. A timeout should be counted from this time. */
  get lastActive(): number {
    return pendingImports > 0 && endListeners.has(this.#recordEnd) ? this.#clock.now() : this.#endedAt;
  }

  [Symbol.dispose](): void {
    endListeners.delete(this.#recordEnd);
  }
}
