/**
 * The system of the `muon` command. Flags such as `--api_web` and `--registry ./plugin.ts` load a user's file into the
 * command's own process, so the command moves to another runtime if that file needs one.
 *
 * @module
 */

import { system } from "../../preset.ts";
import type { Platform, System } from "../../runtime/system/platform.ts";

/** Returns the system of this process, whose `importModule` may replace the process. */
export async function commandSystem(): Promise<System> {
  const machine = await system();
  const importHere = machine.platform.importModule!;
  let hasTsx = false;
  const importModule = async (specifier: string): ReturnType<typeof importHere> => {
    try {
      const module = await importHere(specifier);
      hasTsx ||= specifier === "tsx";
      return module;
    } catch (error) {
      await (await import("./relaunch.ts")).relaunchFor(specifier, { hasTsx });
      throw error;
    }
  };
  // A spread would read the getters, and on Deno each of them needs a permission.
  const members = Object.getOwnPropertyDescriptors(machine.platform);
  const platform = Object.assign(Object.defineProperties({}, members) as Platform, { importModule });
  return { ...machine, platform };
}
