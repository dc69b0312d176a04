/**
 * Finds the directory in which a user's programs keep their data.
 *
 * @module
 */

import { homedir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { messageOf } from "../../runtime/model/errors.ts";
import type { Platform } from "../../runtime/system/platform.ts";
import { isMissing, lacksPermission, withCure } from "../../runtime/system/system_error.ts";
import { warningLine } from "./output_writer.ts";

/** The directory for each value of `XDG_STATE_HOME`. A process must not move while it has files open. */
const chosen = new Map<string, string>();

/**
 * Returns `XDG_STATE_HOME`, or else the system's own directory. Earlier releases ignore the variable on macOS and
 * Windows. So there, the system's directory stays in use, with a warning, if only that directory has muon's data.
 *
 * @throws {Error} If the user has no home directory, or if a directory that may have the data cannot be read.
 */
export function stateDirectory(
  { env, writeError, isTerminal }: Pick<Platform, "env" | "writeError" | "isTerminal">,
): string {
  const wanted = env("XDG_STATE_HOME");
  if (!wanted) {
    const usual = directoryOfSystem(env);
    if (usual !== undefined) return usual;
    throw new Error("this user has no home directory: set XDG_STATE_HOME to a directory for muon's files");
  }
  if (process.platform !== "win32" && process.platform !== "darwin") return wanted;
  if (!chosen.has(wanted)) {
    const former = hasState(wanted) ? undefined : formerDirectory(env);
    chosen.set(wanted, former ?? wanted);
    if (former !== undefined) {
      const message = "XDG_STATE_HOME is not used, because muon's data is in another folder; " +
        "to use the variable, stop all services and move that folder";
      writeError(warningLine(message, { from: join(former, "muon"), to: join(wanted, "muon") }, !isTerminal));
    }
  }
  return chosen.get(wanted)!;
}

/** Returns the system's directory if muon has data there. */
function formerDirectory(env: Platform["env"]): string | undefined {
  try {
    const directory = directoryOfSystem(env);
    return directory !== undefined && hasState(directory) ? directory : undefined;
  } catch (error) {
    if (lacksPermission(error)) return undefined;
    throw error;
  }
}

function hasState(directory: string): boolean {
  const folder = join(directory, "muon");
  try {
    // The Finder leaves a hidden file in a folder that it has shown.
    return process.getBuiltinModule("node:fs").readdirSync(folder).some((name) => name !== ".DS_Store");
  } catch (cause) {
    // A program on Deno has no data in a folder that its permissions hide.
    if (isMissing(cause) || lacksPermission(cause)) return false;
    const reason = withCure(
      cause,
      "let this user read the folder, or set XDG_STATE_HOME to where the data is",
    );
    throw new Error(`Cannot tell whether ${folder} has muon's data: ${reason}`, { cause });
  }
}

function directoryOfSystem(env: Platform["env"]): string | undefined {
  if (process.platform === "win32") return env("LOCALAPPDATA") ?? inHome("AppData", "Local");
  return process.platform === "darwin" ? inHome("Library", "Application Support") : inHome(".local", "state");
}

/** A container may run as a user that the system does not know. */
function inHome(...names: readonly string[]): string | undefined {
  try {
    // Deno returns null.
    const home = homedir();
    return home ? join(home, ...names) : undefined;
  } catch (error) {
    if (/\bENOENT\b/.test(messageOf(error))) return undefined;
    throw error;
  }
}
