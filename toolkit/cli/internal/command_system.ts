/**
 * The `System` of the `muon` command. Flags such as `--api_web` and `--registry ./plugin.ts` load a user's file into
 * the command's own process, so the command relaunches itself in another runtime if that file needs a different
 * runtime.
 *
 * @module
 */

import { system } from "../../../preset.ts";
import type { Platform, System } from "../../../runtime/base/system/platform.ts";

/**
 * Returns the `System` of this process. If its `importModule` cannot load a file, it may relaunch the command in
 * another runtime.
 */
export async function commandSystem(): Promise<System> {
  const baseSystem = await system();
  const importInProcess = baseSystem.platform.importModule!;
  let hasTsx = false;
  const importModule = async (specifier: string): ReturnType<typeof importInProcess> => {
    try {
      const module = await importInProcess(specifier);
      hasTsx ||= specifier === "tsx";
      return module;
    } catch (error) {
      await (await import("./relaunch.ts")).relaunchFor(specifier, { hasTsx });
      throw error;
    }
  };
  // Copy the property descriptors instead of spreading the object: a spread would run the getters, and on Deno each of
  // them needs a permission.
  const descriptors = Object.getOwnPropertyDescriptors(baseSystem.platform);
  const platform = Object.assign(Object.defineProperties({}, descriptors) as Platform, { importModule });
  return { ...baseSystem, platform };
}
