/**
 * Blocks a run whose method has thrown an error that is not deliberate. The step that has failed can then run again.
 *
 * @module
 */

import { declaredOf } from "../../../runtime/model/declared_detail.ts";
import type { MuonError } from "../../../runtime/model/errors.ts";
import { hasUnknownOutcome, isOwnError } from "../../../runtime/model/own_errors.ts";
import type { WorkflowMethod } from "../../../runtime/model/workflow.ts";
import { isFailure } from "../../responses/failures.ts";
import { explained, type Explanation } from "../replay/explanation.ts";
import { reasonOf, type TaskFact } from "../replay/facts.ts";
import type { Replay, Uncaught } from "../replay/replay.ts";
import { isStep, labelOf } from "../replay/tasks.ts";
import { entriesIn, errorsIn, replayed, rewritten } from "../retry/rewriting.ts";
import type { Head } from "../store/head.ts";
import type { Entry, Journal } from "../store/run_store.ts";
import type { Family } from "./children.ts";
import { activeHead, blockedHead } from "./heads.ts";
import { noEffectAdvice, otherFailedSteps } from "./no_effect_advice.ts";

/** A run whose method has thrown a fault, and whose running steps are recorded. */
export interface FaultedRun extends Pick<Family, "parts" | "id" | "head" | "now"> {
  /** The user's code. */
  readonly method: WorkflowMethod;
  /** Has the errors. */
  readonly replay: Replay;
}

/** How to block a run. */
export interface Block {
  /** The entries to replace, one in each commit, in this order. */
  readonly entries: readonly Entry[];
  /** The head for the last commit. */
  readonly head: Head;
}

const HOW_TO_UNDO =
  ". To fail the run and undo its steps, throw a declared error, or your own MuonError with a status such as failed_precondition";

/** Whether an error is a decision of users' code, and so may undo a run. */
export function isDeliberate(error: MuonError): boolean {
  return declaredOf(error) !== undefined || !(isFailure(error) || isOwnError(error));
}

/** Plans the block. The errors of the steps are taken back, unless later facts depend on them. */
export async function blockOf(run: FaultedRun, journal: Journal): Promise<Block> {
  const { head, replay, now } = run;
  const faults = [...replay.thrown, ...replay.lateErrors].filter(({ error }) => !isDeliberate(error));
  const [{ error, task }] = faults as [Uncaught];
  const entries = entriesIn(journal, head);
  const recorded = new Map(errorsIn(entries).map((fact) => [fact.name, fact]));
  const culprit = task && recorded.get(task.name);
  const because = (lead: string, advice = ""): Explanation =>
    explained(lead, (culprit?.reason ?? reasonOf(error)) + advice, { step: task?.name });
  const blocked = (open: Replay, { reason, reasonFields }: Explanation): Head => ({
    ...blockedHead(activeHead(head, open, open.tasks()), reason!, now),
    reasonFields,
  });
  // A child that has ended would only give the same error again.
  if (culprit === undefined || culprit.child !== undefined) {
    const lead = task === undefined
      ? "The method has thrown an error that is not deliberate: "
      : `The method has not caught the error of ${labelOf(task)}: `;
    return { entries: [], head: blocked(replay, because(lead, HOW_TO_UNDO)) };
  }

  const factsOf = (some: readonly Uncaught[]): Set<TaskFact> =>
    new Set(some.flatMap(({ task }) => task && recorded.get(task.name) || []).filter(({ child }) => !child));
  const repeated = factsOf(faults);
  const trial = await replayed(run, run, entries.flatMap((entry) => rewritten(entry, repeated).facts));
  if (trial.mismatch !== undefined) {
    const lead = `The method has gone on after the error of ${labelOf(culprit)} ` +
      "with another task, as in catch or finally. " +
      "So resume cannot repeat the failed step. Deploy a method that handles the error, or cancel the run: ";
    return { entries: [], head: blocked(replay, because(lead)) };
  }

  const risky = factsOf(faults.filter(needsOperator));
  const hasAny = (facts: ReadonlySet<unknown>) => (entry: Entry): boolean =>
    entry.facts.some((fact) => facts.has(fact));
  const changed = entries.filter(hasAny(repeated));
  // If this node dies between two commits, the next owner must still find an error that needs an operator.
  const ordered = [...changed.filter((entry) => !hasAny(risky)(entry)), ...changed.filter(hasAny(risky))];
  const [first] = risky;
  const isUnknown = faults.some(({ error, task }) => task?.name === first?.name && hasUnknownOutcome(error));
  const others = first === undefined ? [] : otherFailedSteps(first, trial.tasks(), [...repeated]);
  const advice = first && (isUnknown || others.length > 0) ? noEffectAdvice(first, others) : "";
  const explanation = first === undefined
    ? because(`An attempt of ${labelOf(culprit)} has failed: `)
    : explained(`Only resume repeats ${labelOf(first)}: `, first.reason! + advice, { step: first.name });
  return {
    entries: ordered.map((entry) => rewritten(entry, repeated)),
    head: {
      ...blocked(trial, explanation),
      ...first !== undefined && { due: undefined },
      rewrites: (head.rewrites ?? 0) + 1,
    },
  };
}

/** A further attempt could take effect twice, or would be more than the method has allowed. */
function needsOperator({ error, task }: Uncaught): boolean {
  if (hasUnknownOutcome(error)) return true;
  return task !== undefined && isStep(task) && task.hasOwnAttempts &&
    task.failures + 1 >= task.retry.attempts;
}
