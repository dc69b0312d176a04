/**
 * Starts, reads and cancels the children of a run. The owner of the run commits what comes of it, so a child is stored in the
 * same commit as the fact of its call.
 *
 * @module
 */

import { MuonError, valueText } from "../../../runtime/model/errors.ts";
import { utf8 } from "../../../runtime/util/bytes.ts";
import type { KvStep } from "../../store/kv.ts";
import { accountAt } from "../accounts.ts";
import type { ChildRun } from "../flow.ts";
import { type EngineParts, onFaultOf } from "../parts.ts";
import {
  decode,
  encodeError,
  ERROR_ID,
  MAX_VALUE,
  reasonOf,
  type StartFact,
  type TaskFact,
} from "../replay/facts.ts";
import { type Call, labelOf } from "../replay/tasks.ts";
import { canceledError, endOf } from "../result.ts";
import { type CheckedInput, creating, inputOf } from "../new_run.ts";
import { deleteRun } from "../store/deletion.ts";
import type { Head, Notice, Parent, StoredHead } from "../store/head.ts";
import { withNotice } from "../store/notices.ts";
import { LONGEST_ID, publicId, storedId } from "../store/run_id.ts";
import type { Patience } from "../store/run_store.ts";
import { type Errand, MOST_CHILDREN } from "./calls.ts";

/** The run whose children are meant. */
export interface Family {
  /** What all parts of its engine share. */
  readonly parts: EngineParts;
  /** Its stored id. */
  readonly id: string;
  /** Its head. */
  readonly head: Head;
  /** Has the metadata and the account that its children inherit. */
  readonly start: StartFact;
  /** Whether it has failed or is canceled. */
  readonly isUndoing: boolean;
  /** Limits the waits for the store. */
  readonly patience: Patience;
  /** The present time, in ms since the epoch. */
  readonly now: number;
}

/** What blocks a run as soon as its running steps have ended. */
export interface CallFault {
  /** For people. */
  readonly reason: string;
  /** Recorded with the block. Such a run waits for an operator. @default {the run is tried again later} */
  readonly fact?: TaskFact;
}

/** What to commit after an errand. */
export interface Report {
  /** The facts of the calls. */
  readonly facts: readonly TaskFact[];
  /** The new notices of the head. @default {they stay} */
  readonly notices?: readonly Notice[];
  /** The steps that store children. */
  readonly steps?: readonly KvStep[];
  /** Call it after the commit. */
  readonly onCommit?: () => void;
  /** If it is set, there is nothing to commit. */
  readonly fault?: CallFault;
}

/** Prepares the commit of an errand. It can be repeated. */
export function perform(family: Family, { to, calls }: Errand): Promise<Report> {
  return { start, collect, cancel, check }[to](family, calls);
}

/** Starts the first child, and as many of the next as can share its commit. */
async function start(family: Family, calls: readonly Call[]): Promise<Report> {
  const together = canShareCommit(family, calls);
  const reports = await Promise.all(together.map((call) => startOne(family, call)));
  const steps = reports.flatMap(({ steps = [] }) => steps);
  const bytes = steps.reduce((sum, { value }) => sum + (value?.length ?? 0), 0);
  if (bytes > MAX_VALUE || reports.some(({ fault, notices }) => (fault ?? notices) !== undefined)) {
    return reports[0]!;
  }
  return {
    facts: reports.flatMap(({ facts }) => facts),
    steps,
    onCommit: () => reports.forEach(({ onCommit }) => onCommit?.()),
  };
}

/** A commit can change each key only once, so it has at most one child with a limit, and no id twice. */
function canShareCommit({ parts }: Family, calls: readonly Call[]): readonly Call[] {
  let bytes = 0;
  const end = calls.findIndex(({ workflow, id, input }, index) =>
    parts.findSibling(workflow)?.parts.workflow.settings.limit !== undefined ||
    (id !== undefined && calls.findIndex((other) => other.id === id) < index) ||
    (bytes += input.length) > MAX_VALUE / 2
  );
  return end < 0 ? calls : calls.slice(0, Math.max(1, end));
}

async function startOne(family: Family, call: Call): Promise<Report> {
  const { parts, id, head, start: { metadata, account, isCaused }, patience, now } = family;
  const { workflow, tag } = call;
  const parent: Parent = {
    workflow: parts.workflow.member,
    id,
    call: tag,
    places: parts.gates.placesOf(head),
    onFault: onFaultOf(parts, head),
  };
  const engine = parts.findSibling(workflow);
  if (engine === undefined) {
    return refused(call, `${parts.workflow.service} has no workflow ${valueText(workflow)}`);
  }
  let input: CheckedInput;
  try {
    input = await inputOf(engine.parts, decode(call.input), parent);
  } catch (error) {
    return refused(call, reasonOf(error));
  }
  const { runs, workflow: { member, settings } } = engine.parts;
  const starter = head.account ?? accountAt(family.start);
  const child: ChildRun = {
    workflow: member,
    id: call.id ?? defaultId(publicId(id), call),
    ...settings.perAccount && starter !== undefined && { account: starter },
  };
  const childId = storedId(child.id, child.account);
  const opened: TaskFact = { ...factOf(call, "open", now), child };
  const existing = await runs.head(childId, patience);
  const isOwn = existing?.head.parent?.call === tag;
  // A restore may have brought the head of a child that has ended, but not its result.
  const isLost = isOwn && existing.head.ended !== undefined &&
    await endOf(runs, existing, patience) === undefined;
  if (existing?.head.deleting || isLost) await deleteRun(runs, existing);
  else if (isOwn) return { facts: [opened], notices: noticing(family, [call]) };
  else if (existing !== undefined) {
    const text = `The run "${child.id}" of ${workflow} has been started by another caller`;
    return { facts: [failureOf(call, new MuonError("already_exists", text, { id: ERROR_ID }), now)] };
  }
  const fact = {
    kind: "start",
    value: input.value,
    metadata,
    account,
    seed: tag,
    ...isCaused && { isCaused },
  } as const;
  const created = await creating(engine.parts, {
    ...input,
    id: childId,
    fact,
    account: starter,
    parent,
    parentHead: head,
  });
  return {
    facts: [opened],
    steps: [...runs.replacing({ id: childId, revision: 0 }, created.head), ...created.steps],
    onCommit: () => engine.worker.expect(created.head.due),
  };
}

function refused(call: Call, why: string): Report {
  return { facts: [], fault: { reason: `Cannot begin ${labelOf(call)}: ${why}` } };
}

/** The tag keeps the children of each start and restart apart, and keeps strangers from taking the id first. */
function defaultId(parentId: string, { name, tag }: Call): string {
  const suffix = `/${tag.slice(0, 12)}`;
  const characters = [...`${parentId}/${name}`].slice(0, LONGEST_ID);
  while (utf8(characters.join("") + suffix).length > LONGEST_ID) characters.pop();
  return characters.join("") + suffix;
}

async function collect(family: Family, calls: readonly Call[]): Promise<Report> {
  const found = await Promise.all(calls.map((call) => resultOf(family, call)));
  const facts = found.filter((fact) => fact !== undefined);
  const missing = facts.find(({ kind }) => kind === "retry");
  if (missing !== undefined) return { facts: [], fault: { reason: missing.reason!, fact: missing } };
  // A call with a fact keeps its notice until the fact is recorded, as an entry may not have room for all facts.
  const running = new Set(calls.filter((_, index) => found[index] === undefined).map(({ tag }) => tag));
  return { facts, notices: (family.head.notices ?? []).filter(({ call }) => !running.has(call)) };
}

/** Returns the fact that a child results in; `undefined` if it has not ended. */
async function resultOf(family: Family, call: Call): Promise<TaskFact | undefined> {
  const { parts, isUndoing, patience, now } = family;
  const { workflow, id } = call.child!;
  const stored = await childOf(family, call);
  if (stored !== undefined && stored.head.ended === undefined) return undefined;
  const end = stored && await endOf(parts.runs.ofSibling(workflow), stored, patience);
  if (end === undefined) {
    const missing = `The child "${id}" of ${workflow} has been deleted or lost`;
    if (isUndoing) return failureOf(call, new MuonError("not_found", missing, { id: ERROR_ID }), now);
    return { ...factOf(call, "retry", now), reason: `${missing}. To start it again, resume this run` };
  }
  if (end.state === "done") return { ...factOf(call, "ok", now), value: end.value };
  const failure = end.state === "failed"
    ? { ...factOf(call, "error", now), value: end.value, reason: stored!.head.reason! }
    : failureOf(call, canceledError(id), now);
  return { ...failure, child: call.child!, ...stored!.head.hasUndone && { hasUndone: true } };
}

/** Each child gets a notice: it may have ended already. */
async function cancel(family: Family, calls: readonly Call[]): Promise<Report> {
  const { parts, patience, now } = family;
  const unknown: string[] = [];
  await Promise.all(calls.map(async (call) => {
    const stored = await childOf(family, call);
    if (stored === undefined || stored.head.ended !== undefined) return;
    const { workflow, id } = call.child!;
    const engine = parts.findSibling(workflow);
    if (engine === undefined) {
      return void unknown.push(`the child "${id}": this code lacks its workflow ${workflow}`);
    }
    try {
      await engine.operations.cancel({ id: stored.id, byParent: true }, patience);
    } catch (error) {
      if (!["failed_precondition", "not_found"].includes(MuonError.from(error).status)) throw error;
    }
  }));
  if (unknown.length > 0) return { facts: [], fault: { reason: `Cannot cancel ${unknown[0]}` } };
  return { facts: calls.map((call) => factOf(call, "cancel", now)), notices: noticing(family, calls) };
}

async function check(family: Family, calls: readonly Call[]): Promise<Report> {
  const over: Call[] = [];
  for (let from = 0; from < calls.length; from += MOST_CHILDREN) {
    await Promise.all(
      calls.slice(from, from + MOST_CHILDREN).map(async (call) => {
        const stored = await childOf(family, call);
        if (stored === undefined || stored.head.ended !== undefined) over.push(call);
      }),
    );
  }
  return { facts: [], notices: noticing(family, over) };
}

/** After the deletion of a child, another run may have its id. */
async function childOf({ parts, patience }: Family, { child, tag }: Call): Promise<StoredHead | undefined> {
  const stored = await parts.runs.ofSibling(child!.workflow).head(
    storedId(child!.id, child!.account),
    patience,
  );
  return stored?.head.parent?.call === tag && !stored.head.deleting ? stored : undefined;
}

function noticing({ head: { notices = [] }, now }: Family, calls: readonly Call[]): readonly Notice[] {
  return calls.reduce((all, { tag }) => withNotice(all, { call: tag, time: now }), notices);
}

function factOf({ type, name }: Call, kind: TaskFact["kind"], time: number): TaskFact {
  return { kind, type, name, time };
}

function failureOf(call: Call, error: MuonError, time: number): TaskFact {
  return { ...factOf(call, "error", time), value: encodeError(error), reason: reasonOf(error) };
}
