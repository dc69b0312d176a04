/**
 * Refuses the variables whose names are misspelt. The error never contains the value of a variable.
 *
 * @module
 */

import { StartError } from "../../base/system/start_error.ts";
import { isMisspelling } from "../../base/util/suggest.ts";

/** The prefix of muon's variables. */
export const VARIABLE_PREFIX = "MUON_";

/**
 * Compares the names of variables that nothing reads with the known names. All names begin with `prefix`.
 *
 * @throws {StartError} If an unknown name closely resembles a known name.
 */
export function refuseMisspelt(
  unknownNames: readonly string[],
  knownNames: readonly string[],
  prefix: string = VARIABLE_PREFIX,
): void {
  const problems = unknownNames.flatMap((name): string | [] => {
    const meant = knownNames.find((knownName) =>
      isMisspelling(name.slice(prefix.length), knownName.slice(prefix.length))
    );
    return meant === undefined ? [] : `The variable ${name} is unknown; did you mean ${meant}?`;
  });
  if (problems.length === 0) return;
  throw new StartError(`${problems.join(" ")} If a variable is your own, give it a less similar name`);
}
