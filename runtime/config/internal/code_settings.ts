/**
 * Tracks the option `settings`, to find the keys that have no effect. There is no list of all valid keys, because a
 * resource may read any setting, and may be opened long after the start.
 *
 * @module
 */

import type { Written } from "./setting_source.ts";
import { StartError } from "../../base/system/start_error.ts";
import { isMisspelling } from "../../base/util/suggest.ts";
import { VARIABLE_PREFIX } from "./misspelt_variables.ts";
import { settingInCode } from "./resource_settings.ts";

/** The option `settings` of one service or mesh. It records which names were looked up. */
export class CodeSettings {
  readonly #values: Readonly<Record<string, string>>;
  readonly #optionFlags: readonly string[];
  readonly #knownNames: Set<string>;

  /**
   * @param names `optionFlags`: the flags that set one of muon's options, and so are no settings. `known`: the names
   *   that are valid even if nothing looks them up.
   */
  constructor(
    values: Readonly<Record<string, string>> | undefined,
    names: { readonly optionFlags: readonly string[]; readonly known: readonly string[] },
  ) {
    this.#values = values ?? {};
    this.#optionFlags = names.optionFlags;
    this.#knownNames = new Set(names.known);
  }

  /** Returns a setting, and marks its name as known. */
  get(name: string): Written | undefined {
    this.#knownNames.add(name);
    return settingInCode(this.#values, name);
  }

  /** Returns the keys that nothing has looked up so far. */
  unread(): readonly string[] {
    return Object.keys(this.#values).filter((name) => this.#isSet(name) && !this.#knownNames.has(name));
  }

  /** @throws {StartError} If an unread key is the flag of an option, or looks like a misspelling of a known name. */
  check(): void {
    for (const name of this.unread()) {
      if (this.#optionFlags.includes(name)) {
        throw new StartError(
          `The option settings.${name} has no effect: pass muon's option for it beside settings, or set ` +
            `${VARIABLE_PREFIX}${name.toUpperCase()}. If the setting is your own, rename it`,
        );
      }
      const meant = [...this.#knownNames, ...this.#optionFlags]
        .find((knownName) => !this.#isSet(knownName) && isMisspelling(name, knownName));
      if (meant === undefined) continue;
      throw new StartError(
        `The option settings.${name} is unknown; did you mean ${meant}? If the setting is your own, rename it`,
      );
    }
  }

  #isSet(name: string): boolean {
    return settingInCode(this.#values, name) !== undefined;
  }
}
