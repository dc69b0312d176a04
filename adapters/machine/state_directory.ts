/**
 * Finds the directory in which a user's programs keep their data.
 *
 * @module
 */

import { homedir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { messageOf } from "../../runtime/base/model/errors.ts";
import type { Platform } from "../../runtime/base/system/platform.ts";
import { isMissing, lacksPermission, withCure } from "../../runtime/base/system/system_error.ts";
import { warningLine } from "./output_writer.ts";

/**
 * Caches the directory chosen for each value of `XDG_STATE_HOME`, because a process must not switch directories while
 * it has files open.
 */
const chosenDirectories = new Map<string, string>();

/**
 * Returns `XDG_STATE_HOME`, or else the operating system's default directory. On macOS and Windows, data may have
 * been stored in the default directory although the variable was set. So on those systems, if only the default
 * directory has muon's data, that directory is returned, with a warning.
 *
 * @throws {Error} If the user has no home directory, or if a directory that may have the data cannot be read.
 */
export function stateDirectory(
  { env, writeError, isTerminal }: Pick<Platform, "env" | "writeError" | "isTerminal">,
): string {
  const configuredDirectory = env("XDG_STATE_HOME");
  if (!configuredDirectory) {
    const defaultDirectory = systemDefaultDirectory(env);
    if (defaultDirectory !== undefined) return defaultDirectory;
    throw new Error("this user has no home directory: set XDG_STATE_HOME to a directory for muon's files");
  }
  if (process.platform !== "win32" && process.platform !== "darwin") return configuredDirectory;
  if (!chosenDirectories.has(configuredDirectory)) {
    const legacyDirectory = hasState(configuredDirectory) ? undefined : defaultDirectoryWithData(env);
    chosenDirectories.set(configuredDirectory, legacyDirectory ?? configuredDirectory);
    if (legacyDirectory !== undefined) {
      const message = "XDG_STATE_HOME is not used, because muon's data is in another folder; " +
        "to use the variable, stop all services and move that folder";
      writeError(
        warningLine(
          message,
          { from: join(legacyDirectory, "muon"), to: join(configuredDirectory, "muon") },
          !isTerminal,
        ),
      );
    }
  }
  return chosenDirectories.get(configuredDirectory)!;
}

/** Returns the operating system's default directory if muon has data there. */
function defaultDirectoryWithData(env: Platform["env"]): string | undefined {
  try {
    const directory = systemDefaultDirectory(env);
    return directory !== undefined && hasState(directory) ? directory : undefined;
  } catch (error) {
    if (lacksPermission(error)) return undefined;
    throw error;
  }
}

function hasState(directory: string): boolean {
  const folder = join(directory, "muon");
  try {
    // Ignore `.DS_Store`, which the Finder of macOS leaves in any folder that it has shown.
    return process.getBuiltinModule("node:fs").readdirSync(folder).some((name) => name !== ".DS_Store");
  } catch (cause) {
    // A folder that Deno's permissions hide counts as empty: the program cannot have stored data there.
    if (isMissing(cause) || lacksPermission(cause)) return false;
    const reason = withCure(
      cause,
      "let this user read the folder, or set XDG_STATE_HOME to where the data is",
    );
    throw new Error(`Cannot tell whether ${folder} has muon's data: ${reason}`, { cause });
  }
}

function systemDefaultDirectory(env: Platform["env"]): string | undefined {
  if (process.platform === "win32") return env("LOCALAPPDATA") ?? pathInHome("AppData", "Local");
  return process.platform === "darwin"
    ? pathInHome("Library", "Application Support")
    : pathInHome(".local", "state");
}

/**
 * Returns a path in the user's home directory, or `undefined` if there is none: a container may run as a user that the
 * system does not know.
 */
function pathInHome(...names: readonly string[]): string | undefined {
  try {
    // On Deno, `homedir` returns null if there is no home directory.
    const home = homedir();
    return home ? join(home, ...names) : undefined;
  } catch (error) {
    if (/\bENOENT\b/.test(messageOf(error))) return undefined;
    throw error;
  }
}
