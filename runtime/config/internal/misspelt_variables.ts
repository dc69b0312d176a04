/**
 * Refuses the variables whose names are misspelt. The error never contains the value of a variable.
 *
 * @module
 */

import { StartError } from "../../base/system/start_error.ts";
import { distance } from "../../base/util/suggest.ts";

/** The prefix of muon's variables. */
export const VARIABLE_PREFIX = "MUON_";

/** The length from which a name with two wrong letters still counts as a misspelling of a known name. */
const MIN_LENGTH_FOR_TWO_TYPOS = 10;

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

/**
 * Whether `name` is probably a misspelling of `knownName`. The test is stricter than the one that suggests a flag,
 * because an unknown variable may be correct: `SENDER` is not a misspelling of `SERVER`.
 */
export function isMisspelling(name: string, knownName: string): boolean {
  const sortLetters = (word: string): string => [...word].sort().join("");
  const isReordered = sortLetters(name) === sortLetters(knownName);
  const maxDistance = isReordered || knownName.length >= MIN_LENGTH_FOR_TWO_TYPOS
    ? 2
    : knownName.length > 3
    ? 1
    : 0;
  return distance(name, knownName) <= maxDistance;
}
