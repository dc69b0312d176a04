/**
 * Builds the advice on which steps an operator must check before resuming a blocked run.
 *
 * @module
 */

import type { JournalTaskEntry } from "../replay/journal_entries.ts";
import { isStep, type Task, taskLabelOf } from "../replay/tasks.ts";

/** The maximum number of other steps that the advice lists. It is limited because the text is stored in the run record. */
const MAX_LISTED_STEPS = 100;

/**
 * Returns the labels of the steps other than `blockingAttempt` that may have taken effect. These are all steps with a failed
 * attempt, because `once` reports an unknown outcome only to the next attempt.
 *
 * @param failed The failed attempts that the open tasks may not count yet.
 */
export function otherFailedSteps(
  blockingAttempt: JournalTaskEntry,
  open: readonly Task[],
  failed: readonly JournalTaskEntry[],
): string[] {
  const labels = [...failed, ...open.filter((task) => isStep(task) && task.failedAttemptCount > 0)].map(
    taskLabelOf,
  );
  return [...new Set(labels)].filter((label) => label !== taskLabelOf(blockingAttempt));
}

/**
 * Returns the advice to append to the error of a step that `--no_effect` would give a new key. A plain `resume` would
 * send the same key again.
 */
export function noEffectAdvice(blockingAttempt: JournalTaskEntry, others: readonly string[] = []): string {
  if (others.length === 0) return ". If the step has not taken effect, resume the run with --no_effect";
  const listedSteps = others.slice(0, MAX_LISTED_STEPS).join(", ");
  const moreText = others.length > MAX_LISTED_STEPS ? ` and ${others.length - MAX_LISTED_STEPS} more` : "";
  return `. These may have taken effect, too, and every resume repeats them with their old keys: ${listedSteps}${moreText}. ` +
    `Only ${
      taskLabelOf(blockingAttempt)
    } can get a new key. If that step has not taken effect, resume the run with --no_effect`;
}
