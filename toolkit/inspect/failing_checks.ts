/**
 * The failing checks of a node, as tools show them.
 *
 * @module
 */

import { textOf } from "../../runtime/model/errors.ts";
import { plainReason } from "../../runtime/model/record/readiness.ts";
import { isObject } from "../../runtime/model/record/record.ts";

/** Most characters of the text. */
const LONGEST = 500;

/** Returns each check with its reason, or `undefined` if there is none. A node of another kind may report anything. */
export function failingText(checks: unknown): string | undefined {
  const failing = Object.entries(isObject(checks) ? checks : {});
  if (failing.length === 0) return undefined;
  return failing.map(([name, reason]) => `${name}: ${plainReason(textOf(reason))}`).join("; ").slice(
    0,
    LONGEST,
  );
}
