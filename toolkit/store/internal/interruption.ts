/**
 * Runs the cleanup that `muon store` needs when it is interrupted. A `finally` block would run too late: a second
 * signal ends the process at once, and programs such as `timeout` send two signals.
 *
 * @module
 */

import { rmSync } from "node:fs";

/** Runs an action synchronously when the signal is aborted. Disposing the result unregisters the action. */
export function onInterruption(signal: AbortSignal | undefined, action: () => void): Disposable {
  signal?.addEventListener("abort", action);
  return { [Symbol.dispose]: () => signal?.removeEventListener("abort", action) };
}

/** Removes a file or folder synchronously when the signal is aborted. Disposing the result cancels the removal. */
export function removeOnInterruption(signal: AbortSignal | undefined, path: string): Disposable {
  return onInterruption(signal, () => {
    try {
      rmSync(path, { recursive: true, force: true });
    } catch {
      // Ignore the error. Thrown from a listener, it would end the process before the caller's own attempt to remove
      // the path.
    }
  });
}
