/**
 * The module that Stryker loads its plugins from. Stryker is not installed with the project, so the plugins declare the
 * few types that they need themselves.
 *
 * @module
 */

import { changesOnlyMessage } from "./messages.ts";
import { SampleReporter } from "./reporter.ts";
import { FileRunner } from "./runner.ts";
import { PLUGIN_NAME, readSettings } from "./settings.ts";

/** Stryker reads this export. */
export const strykerPlugins: readonly object[] = [
  { kind: "TestRunner", name: PLUGIN_NAME, factory: () => new FileRunner(readSettings()) },
  { kind: "Reporter", name: PLUGIN_NAME, factory: () => new SampleReporter(readSettings()) },
  { kind: "Ignore", name: PLUGIN_NAME, value: { shouldIgnore: changesOnlyMessage } },
];
