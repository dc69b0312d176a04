/**
 * Adds up the outcomes of an action on many runs.
 *
 * @module
 */

import { errorPatternOf } from "./causes.ts";
import type { BulkOutcome, RefusedRuns } from "./messages.ts";

/** The outcome of an action on zero runs. */
export const EMPTY_BULK_OUTCOME: BulkOutcome = { done: 0, skipped: 0, refused: [] };

/** The maximum number of run ids that are listed for one refusal reason. */
const MAX_IDS_PER_REASON = 5;
/** The maximum number of refusal reasons in an outcome. The last entry then sums up all further reasons. */
const MAX_REASONS = 10;
const OTHER_REASONS_LABEL = "Other reasons";

/** Merges several outcomes into one. */
export function sumOfOutcomes(outcomes: readonly BulkOutcome[]): BulkOutcome {
  return {
    done: outcomes.reduce((sum, { done }) => sum + done, 0),
    skipped: outcomes.reduce((sum, { skipped }) => sum + skipped, 0),
    refused: mergeByReason(outcomes.flatMap(({ refused }) => refused)),
  };
}

function mergeByReason(refusals: readonly RefusedRuns[]): RefusedRuns[] {
  const sums = [...Map.groupBy(refusals, ({ reason }) => errorPatternOf(reason))].map(([pattern, similar]) =>
    sumRefusals(
      similar,
      similar.every(({ reason }) => reason === similar[0]!.reason) ? similar[0]!.reason : pattern,
    )
  ).sort((a, b) =>
    Number(a.reason === OTHER_REASONS_LABEL) - Number(b.reason === OTHER_REASONS_LABEL) || b.count - a.count
  );
  if (sums.length > MAX_REASONS) sums.push(sumRefusals(sums.splice(MAX_REASONS - 1), OTHER_REASONS_LABEL));
  return sums;
}

function sumRefusals(refusals: readonly RefusedRuns[], reason: string): RefusedRuns {
  return {
    reason,
    count: refusals.reduce((sum, { count }) => sum + count, 0),
    ids: refusals.flatMap(({ ids }) => ids).slice(0, MAX_IDS_PER_REASON),
  };
}
