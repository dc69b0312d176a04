/**
 * Counts the failed runs of a workflow with several requests, and keeps the number of their groups small.
 *
 * @module
 */

import { patternOf } from "./causes.ts";
import type { Action, FailureCount, FailureGroup, OperatorRequest, Responses } from "./messages.ts";

/** The most groups of a workflow, and of one of its steps. */
const MOST_GROUPS = { all: 10, ofStep: 4 } as const;

/** Sends a request to a node of a workflow. */
export type Ask = <A extends Action>(request: OperatorRequest<A>) => Promise<Responses[A]>;

/** Limits the work of {@link countFailures}. */
export interface CountLimits {
  /** The most requests that complete the index. */
  readonly searches: number;
  /** The most pages of the index that are read. */
  readonly pages: number;
  /** Number of runs on a page. @default {500} */
  readonly pageSize?: number;
}

/** Counts the failed runs of a workflow. */
export async function countFailures(
  ask: Ask,
  { searches, pages, pageSize }: CountLimits,
): Promise<FailureCount> {
  let isComplete = false;
  for (let requests = 0; requests < searches && !isComplete; requests++) {
    ({ isComplete } = await ask({ action: "index" }));
  }
  const groups: FailureGroup[] = [];
  let after: string | undefined;
  for (let requests = 0; requests < pages; requests++) {
    const page = await ask({ action: "failures", after, limit: pageSize });
    groups.push(...page.groups);
    after = page.next;
    if (after === undefined) break;
  }
  return {
    failed: groups.reduce((sum, { count }) => sum + count, 0),
    failures: largestOf(mergedGroups(groups)),
    ...(!isComplete || after !== undefined) && { hasMoreFailed: true },
  };
}

/** Adds up the parts of each group. */
export function mergedGroups(parts: readonly FailureGroup[]): FailureGroup[] {
  return [...Map.groupBy(parts, ({ group }) => group).values()].map((same) => {
    const { error } = same[0]!;
    // The whole error says more than its pattern, as long as all runs have it.
    return { ...sumOf(same), error: same.every((one) => one.error === error) ? error : patternOf(error) };
  });
}

/** Errors with names in them make a group for each run. The small groups of a step become one, which may be large. */
function largestOf(groups: readonly FailureGroup[]): FailureGroup[] {
  const folded = [...Map.groupBy(groups.toSorted(bySize), ({ step }) => step).values()].flatMap((ofStep) => {
    if (ofStep.length <= MOST_GROUPS.ofStep) return ofStep;
    const rest = ofStep.slice(MOST_GROUPS.ofStep - 1);
    const other: FailureGroup = { ...sumOf(rest), group: undefined, error: `${rest.length} other errors` };
    return [...ofStep.slice(0, MOST_GROUPS.ofStep - 1), other];
  });
  // A shop may have many kinds of everyday failures, which must not push a bug off the list.
  return folded.sort((a, b) => Number(b.isFault) - Number(a.isFault) || bySize(a, b))
    .slice(0, MOST_GROUPS.all).sort(bySize);
}

function sumOf(groups: readonly FailureGroup[]): FailureGroup {
  return groups.reduce((sum, { count, recent, latest, isFault, parent, hasUndone }) => ({
    ...sum,
    ...sum.parent !== parent && { parent: undefined },
    ...sum.hasUndone && !hasUndone && { hasUndone: undefined },
    count: sum.count + count,
    recent: sum.recent + recent,
    latest: Math.max(sum.latest, latest),
    isFault: sum.isFault || isFault,
  }));
}

function bySize(a: FailureGroup, b: FailureGroup): number {
  return b.count - a.count || b.latest - a.latest;
}
