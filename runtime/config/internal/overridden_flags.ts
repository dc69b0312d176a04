/**
 * The option `overrideFlags`, which lists the flags whose values come only from code.
 *
 * @module
 */

import { valueText } from "../../base/model/errors.ts";
import { didYouMean } from "../../base/util/suggest.ts";
import { FLAGS } from "./flag_table.ts";

/**
 * Returns the flags that only code may set. An implementation and its address belong together, so listing `registry`
 * also includes `registry_address`, and the reverse.
 *
 * @throws {TypeError} If the option is not a list of muon's flags.
 */
export function overriddenFlags(option: readonly string[] = []): ReadonlySet<string> {
  if (!Array.isArray(option)) {
    throw new TypeError(`Option "overrideFlags" must be an array: current value is ${valueText(option)}`);
  }
  const flagNames = Object.keys(FLAGS);
  return new Set(option.flatMap((name): readonly string[] => {
    if (!flagNames.includes(name)) {
      const suggestedFlag = flagNames.find((flag) => FLAGS[flag]!.sets === name);
      throw new TypeError(
        `Option "overrideFlags" must have names of muon's flags, and has ${valueText(name)}` +
          (suggestedFlag === undefined
            ? didYouMean(String(name), flagNames)
            : `; did you mean "${suggestedFlag}"?`),
      );
    }
    const kind = name.replace(/_address$/, "");
    return FLAGS[name]!.chosen === true ? [kind, `${kind}_address`] : [name];
  }));
}
