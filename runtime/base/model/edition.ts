/**
 * The option `edition`, which has no effect. It is accepted because programs for muon 0.1.0 have it.
 *
 * @module
 */

import { valueText } from "./errors.ts";

/** The only value of the option `edition`. */
export type Edition = 2027;

/**
 * The edition that each record and each description names. A gateway of 0.1.0 needs it during a rolling upgrade, because
 * it applies unsafe defaults to a method without an edition.
 */
export const EDITION: Edition = 2027;

/** Returns what is wrong with the option `edition`, or `undefined` if it is valid. */
export function editionProblem({ edition }: { readonly edition?: unknown }): string | undefined {
  if (edition === undefined || edition === EDITION) return undefined;
  return `edition has no effect, and can only be ${EDITION}: current value is ${
    valueText(edition)
  }; remove it`;
}
