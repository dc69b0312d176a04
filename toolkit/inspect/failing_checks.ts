/**
 * Formats the failing health checks of a node for display in tools.
 *
 * @module
 */

import { textOf } from "../../runtime/base/model/errors.ts";
import { readableCheckReason } from "../../runtime/base/model/record/readiness.ts";
import { isObject } from "../../runtime/base/model/record/record.ts";

/** The most characters of the formatted text. */
const MAX_TEXT_LENGTH = 500;

/**
 * Returns a text that lists each failing check with its reason, or `undefined` if none fails. The input is not trusted,
 * because a node that is not muon's may report anything.
 */
export function formatFailingChecks(checks: unknown): string | undefined {
  const failingChecks = Object.entries(isObject(checks) ? checks : {});
  if (failingChecks.length === 0) return undefined;
  return failingChecks.map(([name, reason]) => `${name}: ${readableCheckReason(textOf(reason))}`).join("; ")
    .slice(
      0,
      MAX_TEXT_LENGTH,
    );
}
