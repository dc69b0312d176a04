/**
 * What is special about files on Windows, for all three runtimes.
 *
 * @module
 */

import { type Clock, sleep } from "../../runtime/base/system/clock.ts";
import type { Files } from "../../runtime/base/system/platform.ts";
import { hasCode } from "../../runtime/base/system/system_error.ts";

/** The delay before each retry of a file operation, in ms. */
const RETRY_DELAYS: readonly number[] = [5, 10, 20, 40, 80, 160, 320, 640, 1_280];

/**
 * Adapts a runtime's file operations to Windows.
 *
 * - Files have no mode and no user id, so `stat` leaves both out. The runtimes invent them, and report a private folder
 *   as open to everyone.
 * - A file that a reader or a virus scanner has open cannot be replaced, and a file that is being deleted cannot be
 *   opened. Both cases give permission errors, so an operation with such an error is retried for a while.
 */
export function windowsFiles(files: Files, clock: Clock): Files {
  async function retryWhileLocked<T>(operation: () => Promise<T>): Promise<T> {
    for (const delay of RETRY_DELAYS) {
      try {
        return await operation();
      } catch (error) {
        if (!hasCode(error, ["EPERM", "EACCES", "EBUSY"])) throw error;
      }
      await sleep(clock, delay);
    }
    return await operation();
  }

  return {
    ...files,
    read: (path) => retryWhileLocked(() => files.read(path)),
    writeAtomic: (path, data, options) => retryWhileLocked(() => files.writeAtomic(path, data, options)),
    remove: (path) => retryWhileLocked(() => files.remove(path)),
    async stat(path) {
      const info = await retryWhileLocked(() => files.stat(path));
      return info && { ...info, mode: undefined, owner: undefined };
    },
  };
}
