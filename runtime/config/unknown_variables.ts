/**
 * Finds the `MUON_*` variables that have no effect. There is no list of all valid names, because a resource may read
 * any setting, and may be opened long after the start. So a name that closely resembles a known name is reported at
 * once, and any other name only if nothing reads it. Reports never contain the value of a variable.
 *
 * @module
 */

import { TRACE_PAYLOADS } from "../model/span.ts";
import { PARENT_TERMINAL } from "../system/log.ts";
import type { Platform } from "../system/platform.ts";
import { STOP_FILE } from "../system/stop_file.ts";
import { API_HANDOVER_VARIABLE, UNDER_DEV } from "../system/under_dev.ts";
import { distance } from "../util/suggest.ts";
import { FLAGS } from "./flag_table.ts";

/** The variables of the environment. */
export type Variables = Pick<Platform, "env" | "envNames">;

const VARIABLE_PREFIX = "MUON_";

/** Matches the flags of the `muon` command that variables can set: those that configure a server. */
export const COMMAND_VARIABLES: RegExp =
  /^(?:api|web|sidecar|healthcheck|proxy|mcp|bot|slack|discord|enable|stats)_/;

/** The variables that the `muon` command sets for its child processes, apart from the variables that stand for flags. */
const SET_BY_MUON_COMMAND: readonly string[] = [
  API_HANDOVER_VARIABLE,
  PARENT_TERMINAL,
  STOP_FILE,
  TRACE_PAYLOADS,
  UNDER_DEV,
];

/** Matches the settings that only tests and their tools read. */
const TEST_SETTINGS = /^(?:test_.*|seed|mutate|require_backends)$/;

/**
 * Matches the variables that Kubernetes adds to each container for a Service. The capture group is the name of that
 * Service.
 */
const KUBERNETES_SERVICE_VARIABLE = /^(\w+?)_(?:SERVICE_HOST|SERVICE_PORT(?:_\w+)?|PORT(?:_\d+_\w+)?)$/;

/** The length from which a name with two wrong letters still counts as a misspelling of a known name. */
const MIN_LENGTH_FOR_TWO_TYPOS = 10;

const trackedVariablesBySource = new WeakMap<Variables, TrackedVariables>();

/** Wraps the environment variables and records which of them were read. Each unknown variable is reported once. */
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
    return this.#sourceVariables.env(name);
  }

  envNames(): readonly string[] {
    return this.#sourceVariables.envNames?.() ?? [];
  }

  /** Marks a variable as known, even though it may never be read because a flag overrides it. */
  expect(name: string): void {
    if (name.startsWith(VARIABLE_PREFIX)) this.#knownNames.add(name);
  }

  /**
   * Returns a warning for each variable that looks like a misspelling of a known name, and marks those variables as
   * reported.
   */
  takeMisspelt(): readonly string[] {
    const warnings: string[] = [];
    for (const name of this.#unreportedUnknownNames()) {
      const suggestion = [...this.#knownNames].find((knownName) => this.#isLikelyTypoOf(name, knownName));
      if (suggestion === undefined) continue;
      this.#reportedNames.add(name);
      warnings.push(`the variable ${name} is unknown; did you mean ${suggestion}?`);
    }
    return warnings;
  }

  /**
   * Returns the variables that nothing has read so far, and marks them as reported. Variables for the `muon` command
   * are left out.
   */
  takeUnread(): readonly string[] {
    const unreadNames = this.#unreportedUnknownNames().filter((name) =>
      !COMMAND_VARIABLES.test(settingNameOf(name))
    );
    for (const name of unreadNames) this.#reportedNames.add(name);
    return unreadNames;
  }

  #unreportedUnknownNames(): readonly string[] {
    return this.envNames().filter((name) => {
      if (!name.startsWith(VARIABLE_PREFIX) || this.#knownNames.has(name) || this.#reportedNames.has(name)) {
        return false;
      }
      return this.#isSet(name) && !TEST_SETTINGS.test(settingNameOf(name)) && !this.#isSetByKubernetes(name);
    }).sort();
  }

  #isLikelyTypoOf(name: string, knownName: string): boolean {
    // Do not suggest the name of a setting that is set too: with `MUON_SQL` set, `MUON_SQL2` is probably the setting of
    // a second resource.
    if (this.#isSet(knownName) && !Object.hasOwn(FLAGS, settingNameOf(knownName))) return false;
    return isMisspelling(settingNameOf(name), settingNameOf(knownName));
  }

  #isSetByKubernetes(name: string): boolean {
    // Try two ways to extract the Service name, because it is ambiguous: `MUON_SERVICE_PORT` may belong to the Service
    // `muon` or to the Service `muon-service`.
    const services = [KUBERNETES_SERVICE_VARIABLE.exec(name)?.[1], name.split("_PORT")[0]];
    return KUBERNETES_SERVICE_VARIABLE.test(name) &&
      services.some((service) => this.#isSet(`${service}_SERVICE_HOST`));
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

/**
 * Whether `name` is probably a misspelling of `knownName`. The test is stricter than the one that suggests a flag,
 * because an unknown variable may be correct: `sender` is not a misspelling of `server`.
 */
function isMisspelling(name: string, knownName: string): boolean {
  const sortLetters = (word: string): string => [...word].sort().join("");
  const isReordered = sortLetters(name) === sortLetters(knownName);
  const maxDistance = isReordered || knownName.length >= MIN_LENGTH_FOR_TWO_TYPOS
    ? 2
    : knownName.length > 3
    ? 1
    : 0;
  return distance(name, knownName) <= maxDistance;
}
