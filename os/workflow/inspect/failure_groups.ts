/**
 * Counts the failed runs of a workflow in several requests, and merges their failure groups into a short list.
 *
 * @module
 */

import { errorPatternOf } from "./causes.ts";
import type {
  FailureCount,
  FailureGroup,
  OperatorAction,
  OperatorRequest,
  OperatorResponses,
} from "./messages.ts";

/** The maximum number of failure groups that are reported for a whole workflow, and for one of its steps. */
const MAX_FAILURE_GROUPS = { all: 10, ofStep: 4 } as const;

/** Sends an operator's request to a node that serves a workflow. */
export type SendOperatorRequest = <A extends OperatorAction>(
  request: OperatorRequest<A>,
) => Promise<OperatorResponses[A]>;

/** Limits the work of {@link countFailures}. */
export interface FailureCountLimits {
  /** The maximum number of requests that are sent to complete the index of failed runs. */
  readonly searches: number;
  /** The maximum number of index pages that are read. */
  readonly pages: number;
  /** Number of runs on a page. @default {500} */
  readonly pageSize?: number;
}

/** Counts the failed runs of a workflow. */
export async function countFailures(
  sendRequest: SendOperatorRequest,
  { searches, pages, pageSize }: FailureCountLimits,
): Promise<FailureCount> {
  let isComplete = false;
  for (let requestCount = 0; requestCount < searches && !isComplete; requestCount++) {
    ({ isComplete } = await sendRequest({ action: "index" }));
  }
  const groups: FailureGroup[] = [];
  let cursor: string | undefined;
  for (let requestCount = 0; requestCount < pages; requestCount++) {
    const page = await sendRequest({ action: "failures", after: cursor, limit: pageSize });
    groups.push(...page.groups);
    cursor = page.next;
    if (cursor === undefined) break;
  }
  return {
    failed: groups.reduce((sum, { count }) => sum + count, 0),
    failures: topGroupsOf(mergeFailureGroups(groups)),
    ...(!isComplete || cursor !== undefined) && { hasMoreFailed: true },
  };
}

/** Merges the partial groups that have the same group id. */
export function mergeFailureGroups(partialGroups: readonly FailureGroup[]): FailureGroup[] {
  return [...Map.groupBy(partialGroups, ({ group }) => group).values()].map((sameIdGroups) => {
    const { error } = sameIdGroups[0]!;
    // Keep the full error message if all runs have the same message, because it says more than the pattern.
    return {
      ...sumGroups(sameIdGroups),
      error: sameIdGroups.every((partial) => partial.error === error) ? error : errorPatternOf(error),
    };
  });
}

/**
 * Returns the groups to report. The small groups of a step are merged into one group, which may be large, because
 * errors that contain names produce a group for each run.
 */
function topGroupsOf(groups: readonly FailureGroup[]): FailureGroup[] {
  const foldedGroups = [...Map.groupBy(groups.toSorted(bySize), ({ step }) => step).values()].flatMap(
    (stepGroups) => {
      if (stepGroups.length <= MAX_FAILURE_GROUPS.ofStep) return stepGroups;
      const remainingGroups = stepGroups.slice(MAX_FAILURE_GROUPS.ofStep - 1);
      const otherErrorsGroup: FailureGroup = {
        ...sumGroups(remainingGroups),
        group: undefined,
        error: `${remainingGroups.length} other errors`,
      };
      return [...stepGroups.slice(0, MAX_FAILURE_GROUPS.ofStep - 1), otherErrorsGroup];
    },
  );
  // Prefer faults when the list is cut. A shop, for example, may have many kinds of everyday failures, which must not
  // push a bug off the list.
  return foldedGroups.sort((a, b) => Number(b.isFault) - Number(a.isFault) || bySize(a, b))
    .slice(0, MAX_FAILURE_GROUPS.all).sort(bySize);
}

function sumGroups(groups: readonly FailureGroup[]): FailureGroup {
  return groups.reduce((sum, { count, recent, latest, isFault, parent, ...group }) => ({
    ...sum,
    ...sum.parent !== parent && { parent: undefined },
    ...sum.hasUndone && !group.hasUndone && { hasUndone: undefined },
    ...sum.hasRemoteParent && !group.hasRemoteParent && { hasRemoteParent: undefined },
    ...sum.hasFailedRemoteChild && !group.hasFailedRemoteChild && { hasFailedRemoteChild: undefined },
    count: sum.count + count,
    recent: sum.recent + recent,
    latest: Math.max(sum.latest, latest),
    isFault: sum.isFault || isFault,
  }));
}

function bySize(a: FailureGroup, b: FailureGroup): number {
  return b.count - a.count || b.latest - a.latest;
}
