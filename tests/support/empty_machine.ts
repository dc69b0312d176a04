/**
 * Runs services of this process as if each were a process of a machine that has no files of muon yet.
 *
 * @module
 */

import { mkdtempSync, readdirSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type ServiceOptions, system } from "../../mod.ts";
import type { Platform } from "../../runtime/base/system/platform.ts";

/** A machine with its own state directory and registry. */
export interface EmptyMachine {
  /** Returns the SQLite files of the machine. */
  stateFiles(): string[];
  /** Returns the options of a process that has only these variables. `own` replaces members of its platform. */
  with(variables?: Readonly<Record<string, string>>, own?: Partial<Platform>): ServiceOptions;
}

/** Returns a new machine. Its files are removed when this process ends. */
export async function newMachine(): Promise<EmptyMachine> {
  const real = await system();
  const folder = mkdtempSync(join(tmpdir(), "muon-machine-"));
  real.platform.removeAtExit!(folder);
  return {
    stateFiles: () =>
      readdirSync(folder, { recursive: true }).map(String).filter((name) => name.endsWith(".db")),
    with(variables = {}, own = {}) {
      const platform = {
        ...real.platform,
        env: (name: string) => variables[name],
        envNames: () => Object.keys(variables),
        stateDirectory: folder,
        runtimeDirectory: join(folder, "run"),
        ...own,
      };
      return { system: { ...real, platform }, logLevel: "error", transport: "memory" };
    },
  };
}
