/**
 * Adds up what an action has done with many runs.
 *
 * @module
 */

import { patternOf } from "./causes.ts";
import type { BulkOutcome, Refusal } from "./messages.ts";

/** The outcome for no runs. */
export const NO_OUTCOME: BulkOutcome = { done: 0, skipped: 0, refused: [] };

/** The most ids of a refusal. */
const MOST_IDS = 5;
/** The most refusals of an outcome. The last one then stands for all further reasons. */
const MOST_REASONS = 10;
const OTHER = "Other reasons";

/** Returns one outcome for all runs of some outcomes. */
export function sumOfOutcomes(outcomes: readonly BulkOutcome[]): BulkOutcome {
  const warned = byReason(outcomes.flatMap(({ warned = [] }): readonly Refusal[] => warned));
  return {
    done: outcomes.reduce((sum, { done }) => sum + done, 0),
    skipped: outcomes.reduce((sum, { skipped }) => sum + skipped, 0),
    refused: byReason(outcomes.flatMap(({ refused }) => refused)),
    ...warned.length > 0 && { warned },
  };
}

function byReason(parts: readonly Refusal[]): Refusal[] {
  const sums = [...Map.groupBy(parts, ({ reason }) => patternOf(reason))].map(([pattern, same]) =>
    sumOf(same, same.every(({ reason }) => reason === same[0]!.reason) ? same[0]!.reason : pattern)
  ).sort((a, b) => Number(a.reason === OTHER) - Number(b.reason === OTHER) || b.count - a.count);
  if (sums.length > MOST_REASONS) sums.push(sumOf(sums.splice(MOST_REASONS - 1), OTHER));
  return sums;
}

function sumOf(refusals: readonly Refusal[], reason: string): Refusal {
  return {
    reason,
    count: refusals.reduce((sum, { count }) => sum + count, 0),
    ids: refusals.flatMap(({ ids }) => ids).slice(0, MOST_IDS),
  };
}
