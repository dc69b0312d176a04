/**
 * Lets a failed run go on. Its last errors become failed attempts, and its end is removed, so its steps keep their keys.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import { CONFLICT } from "../kv/turns.ts";
import type { KvStep } from "../store/kv.ts";
import type { EngineParts } from "./parts.ts";
import { decode, encode, ERROR_ID, type Fact, type TaskFact } from "./replay/facts.ts";
import { labelOf } from "./replay/tasks.ts";
import type { Head, StoredHead } from "./store/head.ts";
import { publicId, storedId } from "./store/run_id.ts";
import type { Patience } from "./store/run_store.ts";

/** The facts of one commit. */
interface Entry {
  readonly index: number;
  readonly facts: readonly Fact[];
}

/** What a retry changes in a failed run, and in those of its children whose failures have reached it. */
interface Plan {
  readonly parts: EngineParts;
  readonly stored: StoredHead;
  readonly gate: string | undefined;
  /** The last entry that the method got. */
  readonly cause: Entry;
  /** The index of the entry with the fact `undo`. */
  readonly undo: number;
  /** The entries of the steps that were still running then. */
  readonly late: readonly Entry[];
  readonly children: readonly Plan[];
}

/**
 * Makes a failed run due again, or lets it queue for its limit. Returns its new head.
 *
 * @throws {MuonError} `failed_precondition`, if the run has not failed, has undone something, or is a child.
 */
export function retryRun(parts: EngineParts, id: string, call: Patience): Promise<Head> {
  const { runs } = parts;
  return runs.store.turns.run(runs.keys.of("run", id), async () => {
    const stored = await runs.existing(id, call);
    const { parent } = stored.head;
    if (parent === undefined) return await carryOut(await planOf(parts, stored, call), call);
    throw refusal(
      id,
      `it is a child. Retry its parent, the run "${publicId(parent.id)}" of ${parent.workflow}`,
    );
  });
}

/** Checks the run and its children before anything is changed. */
async function planOf(parts: EngineParts, stored: StoredHead, call: Patience): Promise<Plan> {
  const { id, head } = stored;
  if (head.state !== "failed") throw refusal(id, `its state is ${head.state}`);
  const read = async (index: number): Promise<Entry> => {
    const entry = await parts.runs.get(parts.runs.keys.log(id, index), call);
    if (entry === undefined) throw refusal(id, "it has just been changed, or its journal is damaged");
    return { index, facts: decode(entry.value) };
  };
  const late: Entry[] = [];
  let entry = await read(head.lastEntry! - 1);
  for (; entry.facts[0]?.kind !== "undo"; entry = await read(entry.index - 1)) {
    const undone = tasksIn([entry]).find(({ type, kind }) => type === "undo" || kind === "cancel");
    if (undone !== undefined) {
      throw refusal(id, `it has ${undone.type === "undo" ? "run" : "canceled"} ${labelOf(undone)}`);
    }
    late.push(entry);
  }
  const undo = entry.index;
  // An earlier retry has left an empty entry.
  do entry = await read(entry.index - 1); while (entry.facts.length === 0);
  const children: Plan[] = [];
  for (const fact of tasksIn([entry, ...late])) {
    if (fact.kind === "error" && fact.child !== undefined) {
      children.push(...await childPlan(parts, fact, call));
    }
  }
  const [start] = (await read(head.firstEntry ?? 0)).facts;
  const gate = parts.gates.nameFor(decode(start!.value), head.parent);
  return { parts, stored, gate, cause: entry, undo, late, children };
}

/** A child needs no plan if an earlier retry, which was interrupted, has already reached it. */
async function childPlan(parent: EngineParts, { child }: TaskFact, call: Patience): Promise<Plan[]> {
  const parts = parent.findSibling(child!.workflow)?.parts;
  if (parts === undefined) throw refusal(child!.id, `this code lacks its workflow ${child!.workflow}`);
  const stored = await parts.runs.head(storedId(child!.id, child!.account), call);
  if (stored?.head.parent === undefined || stored.head.deleting) {
    throw refusal(child!.id, "it has been deleted");
  }
  return stored.head.canceled || stored.head.state === "failed" ? [await planOf(parts, stored, call)] : [];
}

/** Only the last commit changes what callers see, so a retry that is interrupted can be repeated. */
async function carryOut(plan: Plan, call: Patience): Promise<Head | typeof CONFLICT> {
  const { parts: { runs, gates, system: { clock } }, stored, gate } = plan;
  const { id, head: failed } = stored;
  const now = Math.floor(clock.wall());
  const rewriting = ({ index, facts }: Entry): KvStep[] =>
    facts.some(({ kind }) => kind === "error")
      ? [{ key: runs.keys.log(id, index), value: encode(facts.map((fact) => asAttempt(fact, now))) }]
      : [];
  for (const child of plan.children) {
    const head = await carryOut(child, call);
    if (head === CONFLICT) return CONFLICT;
    plan.parts.findSibling(child.parts.workflow.member)!.worker.expect(head.due);
  }
  for (const step of plan.late.flatMap(rewriting)) {
    if (await runs.commit([runs.unchanged(stored), step], call) === undefined) return CONFLICT;
  }
  const entering = gate === undefined ? undefined : await gates.entering(gate, id);
  const head: Head = {
    ...failed,
    ended: undefined,
    lastEntry: undefined,
    reason: undefined,
    blocks: undefined,
    takeovers: undefined,
    state: "running",
    due: now,
    // Preview 4 knows only new runs at a gate.
    ...entering && { due: undefined, ...entering.admission, requeued: true, format: 2 },
  };
  const revision = await runs.commit([
    ...runs.replacing(stored, head),
    ...rewriting(plan.cause),
    { key: runs.keys.log(id, plan.undo), value: encode([]) },
    { key: runs.keys.log(id, failed.lastEntry!), value: null },
    ...entering?.steps ?? [],
  ], call);
  return revision === undefined ? CONFLICT : head;
}

function asAttempt(fact: Fact, now: number): Fact {
  if (fact.kind !== "error") return fact;
  const { value: _, ...attempt } = fact;
  return { ...attempt, kind: "retry", until: now };
}

function tasksIn(entries: readonly Entry[]): TaskFact[] {
  return entries.flatMap(({ facts }) => facts.filter((fact) => "name" in fact));
}

function refusal(id: string, why: string): MuonError {
  const text = `The run "${publicId(id)}" cannot be retried: ${why}`;
  return new MuonError("failed_precondition", text, { id: ERROR_ID });
}
