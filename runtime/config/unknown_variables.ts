/**
 * Finds the `MUON_*` variables that have no effect. No list has all valid names: a resource may read any setting, and may
 * be opened long after the start. So a name that is almost a known name is reported at once, and any other name only if
 * it stays unread. Reports never contain a value.
 *
 * @module
 */

import { TRACE_PAYLOADS } from "../model/span.ts";
import { PARENT_TERMINAL } from "../system/log.ts";
import type { Platform } from "../system/platform.ts";
import { STOP_FILE } from "../system/stop_file.ts";
import { HANDOVER, UNDER_DEV } from "../system/under_dev.ts";
import { distance } from "../util/suggest.ts";
import { FLAGS } from "./flag_table.ts";

/** The variables of the environment. */
export type Variables = Pick<Platform, "env" | "envNames">;

const PREFIX = "MUON_";

/** Matches the flags of the `muon` command that variables can set: those that configure a server. */
export const COMMAND_VARIABLES: RegExp =
  /^(?:api|web|sidecar|healthcheck|proxy|mcp|bot|slack|discord|enable|stats)_/;

/** The variables that the `muon` command sets for the processes that it starts, besides those of flags. */
const SET_BY_MUON: readonly string[] = [HANDOVER, PARENT_TERMINAL, STOP_FILE, TRACE_PAYLOADS, UNDER_DEV];

/** Matches the settings that only tests and their tools read. */
const TEST_SETTINGS = /^(?:test_.*|seed|mutate|require_backends)$/;

/** Matches what Kubernetes adds to each container for a Service. The group is the name of that Service. */
const SERVICE_LINK = /^(\w+?)_(?:SERVICE_HOST|SERVICE_PORT(?:_\w+)?|PORT(?:_\d+_\w+)?)$/;

/** From this number of letters on, a name with two wrong letters counts as misspelt. */
const LONG_NAME = 10;

const environments = new WeakMap<Variables, TrackedVariables>();

/** An environment that remembers which variables were asked for. Each unknown variable is reported once. */
export class TrackedVariables implements Variables {
  readonly #source: Variables;
  readonly #known = new Set<string>([...Object.keys(FLAGS).map(variableOf), ...SET_BY_MUON]);
  readonly #reported = new Set<string>();

  private constructor(source: Variables) {
    this.#source = source;
  }

  /** Returns the tracker of an environment. All services and meshes of a process share it. */
  static of(source: Variables): TrackedVariables {
    const tracked = environments.get(source) ?? new TrackedVariables(source);
    environments.set(source, tracked);
    return tracked;
  }

  env(name: string): string | undefined {
    this.expect(name);
    return this.#source.env(name);
  }

  envNames(): readonly string[] {
    return this.#source.envNames?.() ?? [];
  }

  /** Notes that a variable has a meaning, although it may never be read because a flag overrides it. */
  expect(name: string): void {
    if (name.startsWith(PREFIX)) this.#known.add(name);
  }

  /** Returns a warning for each variable whose name is almost a known name. */
  takeMisspelt(): readonly string[] {
    const warnings: string[] = [];
    for (const name of this.#unknown()) {
      const meant = [...this.#known].find((known) => this.#mayMean(name, known));
      if (meant === undefined) continue;
      this.#reported.add(name);
      warnings.push(`the variable ${name} is unknown; did you mean ${meant}?`);
    }
    return warnings;
  }

  /** Returns the variables that nothing has read so far, except those for the `muon` command. */
  takeUnread(): readonly string[] {
    const unread = this.#unknown().filter((name) => !COMMAND_VARIABLES.test(settingOf(name)));
    for (const name of unread) this.#reported.add(name);
    return unread;
  }

  #unknown(): readonly string[] {
    return this.envNames().filter((name) => {
      if (!name.startsWith(PREFIX) || this.#known.has(name) || this.#reported.has(name)) return false;
      return this.#isSet(name) && !TEST_SETTINGS.test(settingOf(name)) && !this.#isOfKubernetes(name);
    }).sort();
  }

  #mayMean(name: string, known: string): boolean {
    // `MUON_SQL2` beside `MUON_SQL` is probably the setting of a second resource.
    if (this.#isSet(known) && !Object.hasOwn(FLAGS, settingOf(known))) return false;
    return isMisspelling(settingOf(name), settingOf(known));
  }

  #isOfKubernetes(name: string): boolean {
    // The variable with the port of the Service `muon-service` looks like that of the Service `muon`.
    const services = [SERVICE_LINK.exec(name)?.[1], name.split("_PORT")[0]];
    return SERVICE_LINK.test(name) && services.some((service) => this.#isSet(`${service}_SERVICE_HOST`));
  }

  #isSet(name: string): boolean {
    return Boolean(this.#source.env(name));
  }
}

/** Returns the variable for a flag or setting: `MUON_SERVER_NAME` for `server-name`. */
export function variableOf(setting: string): string {
  return PREFIX + setting.replaceAll("-", "_").toUpperCase();
}

function settingOf(variable: string): string {
  return variable.slice(PREFIX.length).toLowerCase();
}

/** This is stricter than the suggestion for a wrong flag, because the name may be right: `sender` is not `server`. */
function isMisspelling(name: string, known: string): boolean {
  const letters = (word: string): string => [...word].sort().join("");
  const isReordered = letters(name) === letters(known);
  const allowed = isReordered || known.length >= LONG_NAME ? 2 : known.length > 3 ? 1 : 0;
  return distance(name, known) <= allowed;
}
