/**
 * Finds the `MUON_*` variables that have no effect. There is no list of all valid names, because a resource may read
 * any setting, and may be opened long after the start. So a name that closely resembles a known name is refused,
 * and any other name is reported if nothing reads it. Reports never contain the value of a variable.
 *
 * @module
 */

import { TRACE_PAYLOADS } from "../../base/model/span.ts";
import { PARENT_TERMINAL } from "../../base/log/log.ts";
import type { Platform } from "../../base/system/platform.ts";
import { STOP_FILE } from "../../base/system/stop_file.ts";
import {
  API_HANDOVER_VARIABLE,
  CHECK_REQUEST,
  UNDER_DEBUGGER,
  UNDER_DEV,
} from "../../base/system/under_dev.ts";
import { FLAGS } from "./flag_table.ts";
import { isSetByKubernetes } from "./kubernetes_variables.ts";
import { refuseMisspelt, VARIABLE_PREFIX } from "./misspelt_variables.ts";

/** The variables of the environment. */
export type Variables = Pick<Platform, "env" | "envNames">;

/** Matches the flags of the `muon` command that variables can set: those that configure a server. */
export const COMMAND_VARIABLES: RegExp =
  /^(?:api|web|sidecar|healthcheck|proxy|mcp|bot|slack|discord|enable|stats)_/;

/** The variables that the `muon` command sets for its child processes, apart from the variables that stand for flags. */
const SET_BY_MUON_COMMAND: readonly string[] = [
  API_HANDOVER_VARIABLE,
  CHECK_REQUEST,
  PARENT_TERMINAL,
  STOP_FILE,
  TRACE_PAYLOADS,
  UNDER_DEBUGGER,
  UNDER_DEV,
];

/** Matches the settings that only tests and their tools read. */
const TEST_SETTINGS = /^(?:test_.*|seed|mutate|require_backends)$/;

/** The tracker of each environment. It is no field, because the environment may be an object of the program. */
const trackedVariablesBySource = new WeakMap<Variables, TrackedVariables>();

/**
 * Wraps the environment variables and records which of them were read. It leaves out those that Kubernetes sets for a
 * Service.
 */
export class TrackedVariables implements Variables {
  readonly #sourceVariables: Variables;
  readonly #knownNames = new Set<string>([...Object.keys(FLAGS).map(variableOf), ...SET_BY_MUON_COMMAND]);
  readonly #reportedNames = new Set<string>();

  private constructor(source: Variables) {
    this.#sourceVariables = source;
  }

  /** Returns the tracker of an environment. All services and meshes of a process share it. */
  static of(source: Variables): TrackedVariables {
    const trackedVariables = trackedVariablesBySource.get(source) ?? new TrackedVariables(source);
    trackedVariablesBySource.set(source, trackedVariables);
    return trackedVariables;
  }

  env(name: string): string | undefined {
    this.expect(name);
    // A name without one of these prefixes is the `env` of a flag, with which a program may ask for such a variable.
    const isHidden = /^(?:MUON|MICRO)_/.test(name) && this.#isSetByKubernetes(name);
    return isHidden ? undefined : this.#sourceVariables.env(name);
  }

  envNames(): readonly string[] {
    return this.#sourceVariables.envNames?.().filter((name) => !this.#isSetByKubernetes(name)) ?? [];
  }

  /** Marks a variable as known, even though it may never be read because a flag overrides it. */
  expect(name: string): void {
    if (name.startsWith(VARIABLE_PREFIX)) this.#knownNames.add(name);
  }

  /** @throws {StartError} If a variable looks like a misspelling of a known name. */
  checkSpelling(): void {
    // Do not compare with the name of a setting that is set too: with `MUON_SQL` set, `MUON_SQL2` is probably the
    // setting of a second resource.
    const candidates = [...this.#knownNames].filter((name) =>
      Object.hasOwn(FLAGS, settingNameOf(name)) || !this.#isSet(name)
    );
    refuseMisspelt(this.#unknownNames(), candidates);
  }

  /**
   * Returns the variables that nothing has read so far, and marks them as reported. Variables for the `muon` command
   * are left out.
   */
  takeUnread(): readonly string[] {
    const unreadNames = this.#unknownNames().filter((name) =>
      !this.#reportedNames.has(name) && !COMMAND_VARIABLES.test(settingNameOf(name))
    );
    for (const name of unreadNames) this.#reportedNames.add(name);
    return unreadNames;
  }

  #unknownNames(): readonly string[] {
    return this.envNames().filter((name) =>
      name.startsWith(VARIABLE_PREFIX) && !this.#knownNames.has(name) && this.#isSet(name) &&
      !TEST_SETTINGS.test(settingNameOf(name))
    ).sort();
  }

  #isSetByKubernetes(name: string): boolean {
    return isSetByKubernetes(name, (other) => this.#sourceVariables.env(other));
  }

  #isSet(name: string): boolean {
    return Boolean(this.#sourceVariables.env(name));
  }
}

/** Returns the variable for a flag or setting: `MUON_SERVER_NAME` for `server-name`. */
export function variableOf(setting: string): string {
  return VARIABLE_PREFIX + setting.replaceAll("-", "_").toUpperCase();
}

function settingNameOf(variable: string): string {
  return variable.slice(VARIABLE_PREFIX.length).toLowerCase();
}
