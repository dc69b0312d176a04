/**
 * Keeps a workflow that a subclass decorates again from losing its option `perAccount`.
 *
 * @module
 */

import type { MemberNote } from "../bag.ts";

/**
 * Returns a problem if a base class states `perAccount` for a workflow, and the subclass does not. The option is not
 * inherited, because it decides under which ids the runs are stored, and whether users can reach them.
 */
export function lostPerAccountProblem(
  notes: readonly MemberNote[],
  baseNotes: readonly MemberNote[],
): string | undefined {
  const [own, base] = [notes, baseNotes].map((list) => list.find((note) => note.as === "workflow")?.options);
  if (own === undefined || own.perAccount !== undefined || base?.perAccount === undefined) return undefined;
  return `overrides a workflow with perAccount: ${base.perAccount}, and would lose that option: write perAccount in ` +
    "its own @Workflow, too";
}
