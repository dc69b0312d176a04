/**
 * What `main.ts` passes to the plugins, which run in Stryker's processes.
 *
 * @module
 */

import process from "node:process";
import type { Runtime } from "../runtimes.ts";

/** The name of the test runner, the reporter and the ignorer in Stryker's options. */
export const PLUGIN_NAME = "muon";

/** The mode of the folders above a test's temporary files. For root, PostgreSQL runs as another user, who must pass them. */
export const PASSABLE = 0o711;

/** The settings of one run. */
export interface Settings {
  /** The tree that was copied. */
  readonly original: string;
  /** The copy, in which Stryker changes the sources. */
  readonly copy: string;
  /** The run's own folder, which has the copy. */
  readonly folder: string;
  /** The test files that may cover the sources, from the root of the tree. */
  readonly tests: readonly string[];
  /** The runtime of the tests. */
  readonly runtime: Runtime;
  /** How many mutants are tried. `undefined`: all. */
  readonly sample: number | undefined;
  /** Picks the sample. */
  readonly seed: number;
}

/** Returns the environment variables that carry the settings. */
export function writeSettings(settings: Settings): Record<string, string> {
  return { MUON_MUTATE: JSON.stringify(settings) };
}

/** Returns the settings that this process has inherited. */
export function readSettings(): Settings {
  return JSON.parse(process.env.MUON_MUTATE!) as Settings;
}
