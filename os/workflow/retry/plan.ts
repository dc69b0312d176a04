/**
 * Finds what a retry must change in a run and in its children, before anything is changed.
 *
 * @module
 */

import { MuonError } from "../../../runtime/model/errors.ts";
import type { ChildRun } from "../flow.ts";
import type { Sibling } from "../parts.ts";
import { fieldsOf } from "../replay/explanation.ts";
import { decode, ERROR_ID, type Fact, type TaskFact } from "../replay/facts.ts";
import { labelOf } from "../replay/tasks.ts";
import type { StoredHead } from "../store/head.ts";
import { publicId, storedId } from "../store/run_id.ts";
import type { Entry, Patience } from "../store/run_store.ts";
import { entriesIn, errorsIn, replayed, rewritten } from "./rewriting.ts";

/** What a retry needs of a workflow. */
export type RetryingEngine = Pick<Sibling, "parts" | "worker">;

/** What a retry changes in one run. */
export interface Plan {
  /** The workflow of the run. */
  readonly engine: RetryingEngine;
  /** The run, which has ended. */
  readonly stored: StoredHead;
  /** @default {the run needs no place under a limit} */
  readonly gate: string | undefined;
  /** The entries to replace while the run still counts as ended. There may be too many for one commit. */
  readonly first: readonly Entry[];
  /** The entries to replace together with the head. */
  readonly last: readonly Entry[];
  /** The children that have failed the run, and those that it has canceled. */
  readonly children: readonly Plan[];
}

/**
 * Plans the retry of a run that has failed, or of a child that its parent has canceled.
 *
 * @throws {MuonError} As {@link refusal}.
 */
export async function planOf(engine: RetryingEngine, stored: StoredHead, call: Patience): Promise<Plan> {
  const { id, head } = stored;
  const entries = await entriesOf(engine, stored);
  // A child that was canceled before it began has no fact `undo`.
  const undo = entries.find(({ facts }) => facts[0]?.kind === "undo");
  const before = entries.filter(({ index }) => index < (undo?.index ?? Infinity));
  const late = entries.filter(({ index }) => index > (undo?.index ?? Infinity));
  const undone = tasksIn(late).find(({ type }) => type === "undo");
  if (undone !== undefined) throw refusal(id, `it has run ${labelOf(undone)}`);

  const failure = undo?.facts[0]?.kind === "undo" ? undo.facts[0] : undefined;
  // The method has failed because of this entry, so nothing depends on its errors. Earlier retries leave empty entries.
  const cause = failure?.reason === undefined ? undefined : before.findLast(({ facts }) => facts.length > 0);
  const repeated = new Set(errorsIn([...cause ? [cause] : [], ...late]));
  const step = failure && fieldsOf(failure).step;
  const culprit = errorsIn(before).find(({ name }) => name === step);
  if (culprit !== undefined && !repeated.has(culprit)) {
    const goesOn = (errors: ReadonlySet<Fact>): Promise<boolean> =>
      wouldGoOn(engine, stored, [...before, ...late].flatMap((entry) => rewritten(entry, errors).facts));
    if (await goesOn(new Set([...repeated, culprit]))) repeated.add(culprit);
    else if (!await goesOn(repeated)) {
      throw refusal(id, `it has gone on after the error of ${labelOf(culprit)}`);
    }
  }

  const children: Plan[] = [];
  for (const { child } of repeated) {
    if (child !== undefined) children.push(...await childPlan(engine, child, call));
  }
  const changed = entries.filter(({ facts }) =>
    facts.some((fact) => fact.kind === "cancel" || repeated.has(fact as TaskFact))
  );
  return {
    engine,
    stored,
    gate: engine.parts.gates.nameFor(decode(entries[0]!.facts[0]!.value), head.parent),
    first: changed.filter((entry) => entry !== cause).map((entry) => rewritten(entry, repeated)),
    last: [...cause ? [rewritten(cause, repeated)] : [], ...undo ? [{ ...undo, facts: [] }] : []],
    children,
  };
}

/** Returns the error for a run that cannot be retried. */
export function refusal(id: string, why: string): MuonError {
  return new MuonError("failed_precondition", `The run "${publicId(id)}" cannot be retried: ${why}`, {
    id: ERROR_ID,
  });
}

/** A child needs no plan if an earlier retry, which was interrupted, has already reached it. */
async function childPlan(
  parent: RetryingEngine,
  { workflow, id, account }: ChildRun,
  call: Patience,
): Promise<Plan[]> {
  const engine = parent.parts.findSibling(workflow);
  if (engine === undefined) throw refusal(id, `this code lacks its workflow ${workflow}`);
  const stored = await engine.parts.runs.head(storedId(id, account), call);
  if (stored?.head.parent === undefined || stored.head.deleting) throw refusal(id, "it has been deleted");
  const { state, canceled, byParent } = stored.head;
  if (canceled && !byParent) throw refusal(id, "a caller has canceled it");
  return state === "canceled" || state === "failed" ? [await planOf(engine, stored, call)] : [];
}

/** Returns the entries of a journal without its end. */
async function entriesOf({ parts: { runs } }: RetryingEngine, { id, head }: StoredHead): Promise<Entry[]> {
  const journal = await runs.journal(id, head);
  if (journal.damage !== undefined || journal.entries !== head.lastEntry! + 1) {
    throw refusal(id, "it has just been changed, or its journal is damaged");
  }
  return entriesIn(journal, head).slice(0, -1);
}

/** Whether the present code fits some facts, and does not fail with them. A request on the edge has no method to ask. */
async function wouldGoOn(
  { parts, worker: { method } }: RetryingEngine,
  stored: StoredHead,
  facts: readonly Fact[],
): Promise<boolean> {
  if (method === undefined || stored.head.version > parts.workflow.settings.version) return false;
  const { mismatch, outcome } = await replayed({ parts, method }, stored, facts);
  return mismatch === undefined && outcome?.as !== "failed";
}

function tasksIn(entries: readonly Entry[]): TaskFact[] {
  return entries.flatMap(({ facts }) => facts.filter((fact) => "name" in fact));
}
