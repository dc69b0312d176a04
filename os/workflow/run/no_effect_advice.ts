/**
 * Tells an operator which steps to check before a blocked run is resumed.
 *
 * @module
 */

import type { TaskFact } from "../replay/facts.ts";
import { isStep, labelOf, type Task } from "../replay/tasks.ts";

/** The most other steps that a reason names. The reason is stored in the run's head. */
const MOST_NAMED = 100;

/**
 * Returns the labels of the steps beside `covered` that may have taken effect. Those are all steps with a failed attempt, because
 * `once` reports an unknown outcome only to the next attempt.
 *
 * @param failed The failed attempts that the open tasks may not count yet.
 */
export function otherFailedSteps(
  covered: TaskFact,
  open: readonly Task[],
  failed: readonly TaskFact[],
): string[] {
  const labels = [...failed, ...open.filter((task) => isStep(task) && task.failures > 0)].map(labelOf);
  return [...new Set(labels)].filter((label) => label !== labelOf(covered));
}

/** Returns the text after the error of the step that `--no_effect` gives a new key. A plain `resume` would send the same key. */
export function noEffectAdvice(covered: TaskFact, others: readonly string[] = []): string {
  if (others.length === 0) return ". If the step has not taken effect, resume the run with --no_effect";
  const named = others.slice(0, MOST_NAMED).join(", ");
  const more = others.length > MOST_NAMED ? ` and ${others.length - MOST_NAMED} more` : "";
  return `. These may have taken effect, too, and every resume repeats them with their old keys: ${named}${more}. ` +
    `Only ${
      labelOf(covered)
    } can get a new key. If that step has not taken effect, resume the run with --no_effect`;
}
