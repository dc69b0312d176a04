/**
 * What is special about files on Windows, for all three runtimes.
 *
 * @module
 */

import { type Clock, sleep } from "../../runtime/system/clock.ts";
import type { Files } from "../../runtime/system/platform.ts";
import { hasCode } from "../../runtime/system/system_error.ts";

/** Pauses before the further attempts, in ms. */
const PAUSES: readonly number[] = [5, 10, 20, 40, 80, 160, 320, 640, 1_280];

/**
 * Adapts a runtime's file operations to Windows.
 *
 * - Files have no mode and no user id. The runtimes invent both, and report a private folder as open to everyone.
 * - A file that a reader or a virus scanner has open cannot be replaced, and a file that is being deleted cannot be
 *   opened. The errors are those of a missing right, so an operation is tried again for a while.
 */
export function windowsFiles(files: Files, clock: Clock): Files {
  async function whenFree<T>(operation: () => Promise<T>): Promise<T> {
    for (const pause of PAUSES) {
      try {
        return await operation();
      } catch (error) {
        if (!hasCode(error, ["EPERM", "EACCES", "EBUSY"])) throw error;
      }
      await sleep(clock, pause);
    }
    return await operation();
  }

  return {
    ...files,
    read: (path) => whenFree(() => files.read(path)),
    writeAtomic: (path, data, options) => whenFree(() => files.writeAtomic(path, data, options)),
    remove: (path) => whenFree(() => files.remove(path)),
    async stat(path) {
      const info = await whenFree(() => files.stat(path));
      return info && { ...info, mode: undefined, owner: undefined };
    },
  };
}
