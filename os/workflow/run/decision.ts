/**
 * Decides what the owner of a run does next. It has no state and no I/O, so after a refused commit it simply decides again.
 *
 * @module
 */

import { MuonError } from "../../../runtime/model/errors.ts";
import { digest } from "../../responses/digest.ts";
import type { RunState } from "../flow.ts";
import { explained } from "../replay/explanation.ts";
import { encodeError, ERROR_ID, reasonOf, type RunFact, type TaskFact } from "../replay/facts.ts";
import type { Replay } from "../replay/replay.ts";
import { isPause, isStep, labelOf, type Step, type Task } from "../replay/tasks.ts";
import { dueAt, endedHead, type Head } from "../store/head.ts";
import type { Attempt } from "./attempt.ts";
import { type Errand, nextErrand } from "./calls.ts";
import type { CallFault } from "./children.ts";
import { activeHead, blockedHead, type Recording, restartedHead } from "./heads.ts";
import { noEffectAdvice, otherFailedSteps } from "./no_effect_advice.ts";
import { beginningOf, endedPauses } from "./pauses.ts";

/** What the owner knows of a run, after the method has got all recorded facts. */
export interface Situation {
  /** Has the open tasks. */
  readonly replay: Replay;
  /** How the method has ended, ready to be recorded. */
  readonly conclusion: Conclusion | undefined;
  /** The head as the owner last saw it. */
  readonly head: Head;
  /** The size of the journal. Its `facts` leave out the attempts that are repeated. */
  readonly size: Readonly<Record<"facts" | "entries" | "bytes", number>>;
  /** The attempts that run, or whose facts are not recorded yet, by name. */
  readonly busy: ReadonlyMap<string, Pick<Attempt, "blocksRun" | "needsOperator" | "hasUnknownOutcome">>;
  /** Those facts, oldest first. */
  readonly finished: readonly TaskFact[];
  /** What an errand has met that a deploy or an operator must mend. */
  readonly callFault: CallFault | undefined;
  /** The version of this node's code. */
  readonly version: number;
  /** The format of the run after a restart. */
  readonly format: 2 | 3;
  /** Whether the node stops, and so begins no step. */
  readonly isStopping: boolean;
  /** How long a run is kept after its end, in ms. */
  readonly retention: number;
  /** Whether a full journal blocks the run, instead of failing it. */
  readonly blocksWhenFull: boolean;
  /** The present time, in ms since the epoch. */
  readonly now: number;
}

/** What the facts `undo` and `end` record. */
type Ending = Omit<RunFact, "kind" | "time">;

/** The end of a method: its encoded output or next input, the encoded error for its callers, or what blocks the run. */
export interface Conclusion extends Ending {
  /** Which of these it is. A `fault` is a `MuonError` that is not deliberate. */
  readonly as: "returned" | "restarted" | "failed" | "fault" | "bug";
}

/** What to do. If it has no facts, no head, no errand and no block, the owner waits. */
export interface Decision extends Recording {
  /** The steps to begin. */
  readonly begin?: readonly Step[];
  /** The work for children that leads to the next facts. */
  readonly errand?: Errand;
  /** The head with which the owner leaves the run: parked, blocked, restarted or ended. */
  readonly leave?: Head;
  /** Whether to block the run for the fault that its method has thrown. */
  readonly blocksForThrown?: true;
  /** When to decide again at the latest. */
  readonly next?: number;
}

/** A run fails or is blocked when its journal reaches one of these sizes. Its undos may then add as much again. */
export const MAX_JOURNAL = { facts: 10_000, bytes: 16 * 2 ** 20 } as const;
const FULL_JOURNAL =
  `The journal has reached its limit of ${MAX_JOURNAL.facts} facts or 16 MiB. Let a long run return flow.restart(…), or start a successor`;
/** A commit takes no further fact after this many facts or bytes of values. So an entry stays below 900 kB. */
const BATCH = { facts: 64, bytes: 256 * 1_024 } as const;

/** Returns how much of the largest journal a run has used: 1 is all. */
export function shareOfLimit({ facts, bytes }: Situation["size"]): number {
  return Math.max(facts / MAX_JOURNAL.facts, bytes / MAX_JOURNAL.bytes);
}

/** Returns what to do next. */
export function decide(situation: Situation): Decision {
  const { replay, conclusion, head, busy, finished, now } = situation;
  if (replay.mismatch !== undefined) return { leave: blockedHead(head, replay.mismatch, now) };
  if (replay.undoing !== undefined) return blockForCall(situation) ?? undo(situation);
  // This fact comes before those of running steps, so that the method reaches no further step.
  const failure = failureOf(situation);
  if (failure !== undefined) {
    const { value, reason, reasonFields } = failure;
    return { facts: [{ kind: "undo", time: now, value, reason, ...reasonFields && { reasonFields } }] };
  }
  if (conclusion === undefined) {
    return blockForFault(situation) ?? blockForCall(situation) ?? proceed(situation, replay.tasks());
  }
  if (conclusion.as === "bug" || conclusion.as === "fault") {
    // A step that needs an operator is recorded last, together with the block.
    if (finished.some(({ name }) => busy.get(name)!.needsOperator)) return blockForFault(situation)!;
    if (busy.size > 0) return { facts: batchOf(finished) };
    return conclusion.as === "fault"
      ? { blocksForThrown: true }
      : { leave: blockedHead(head, conclusion.reason!, now) };
  }
  // A step that the method has not awaited, such as the loser of a race, still gets its first attempt, and a child its time.
  const rest = replay.tasks().filter((task) =>
    task.type === "call" || (isStep(task) && (task.failures === 0 || busy.has(task.name)))
  );
  if (rest.length > 0) return blockForCall(situation) ?? proceed(situation, rest);
  return conclusion.as === "restarted"
    ? restart(situation, conclusion.value!)
    : end(situation, "done", conclusion);
}

function failureOf(
  { head, conclusion, size, blocksWhenFull }: Situation,
): Ending | undefined {
  if (head.canceled) return {};
  if (conclusion?.as === "failed") return conclusion;
  if (conclusion !== undefined || blocksWhenFull || shareOfLimit(size) < 1) return undefined;
  const error = new MuonError(
    "out_of_range",
    FULL_JOURNAL,
    { id: ERROR_ID },
  );
  return { value: encodeError(error), ...explained("", reasonOf(error), { status: error.status }) };
}

/**
 * Blocks a run that has met a fault; `undefined` if it has not. No step begins any more, and the running steps are recorded
 * first. The last failed attempt is recorded together with the block, as its step would otherwise be due at once.
 */
function blockForFault({ replay, head, size, busy, finished, now }: Situation): Decision | undefined {
  const faults = finished.filter(({ name }) => busy.get(name)!.blocksRun);
  const [fault] = faults;
  if (fault === undefined && shareOfLimit(size) < 1) return undefined;
  if (busy.size > faults.length) {
    return { facts: batchOf(finished.filter(({ name }) => !busy.get(name)!.blocksRun)) };
  }
  const active = activeHead(head, replay, replay.tasks());
  // Time does not empty a journal, so that run waits for an operator.
  if (fault === undefined) return { leave: { ...blockedHead(active, FULL_JOURNAL, now), due: undefined } };
  const risky = faults.filter(({ name }) => busy.get(name)!.needsOperator);
  const facts = batchOf([...faults.filter((fact) => !risky.includes(fact)), ...risky]);
  if (facts.length < faults.length) return { facts };
  if (risky[0] !== undefined) {
    const lead = `Only resume repeats ${labelOf(risky[0])}: `;
    const advice = noEffectAdvice(risky[0], otherFailedSteps(risky[0], replay.tasks(), faults));
    const blocked = blockedByAttempt(active, risky[0], { lead, advice, now });
    return { facts, leave: { ...blocked, due: undefined } };
  }
  return { facts, leave: blockedByAttempt(active, fault, { now }) };
}

function blockedByAttempt(
  head: Head,
  attempt: TaskFact,
  { lead = `An attempt of ${labelOf(attempt)} has failed: `, advice = "", now }: {
    readonly lead?: string;
    readonly advice?: string;
    readonly now: number;
  },
): Head {
  const { reason, reasonFields } = explained(lead, attempt.reason! + advice, { step: attempt.name });
  return { ...blockedHead(head, reason!, now), reasonFields };
}

/** Blocks a run whose child cannot be started, found or canceled, after its running steps have been recorded. */
function blockForCall({ replay, head, callFault, busy, finished, now }: Situation): Decision | undefined {
  if (callFault === undefined) return undefined;
  if (busy.size > 0) return { facts: batchOf(finished) };
  const blocked = blockedHead(activeHead(head, replay, replay.tasks()), callFault.reason, now);
  return callFault.fact === undefined
    ? { leave: blocked }
    : { facts: [callFault.fact], leave: { ...blocked, due: undefined } };
}

/** Undos run one at a time, after the last step and the last child have ended. */
function undo(situation: Situation): Decision {
  const { replay, head, size, busy, finished, now } = situation;
  const [first] = finished;
  if (first?.type === "undo") {
    const { blocksRun, hasUnknownOutcome } = busy.get(first.name)!;
    if (first.kind === "error" || (first.kind === "retry" && shareOfLimit(size) >= 2)) {
      const lead = `The last attempt of ${labelOf(first)} has failed: `;
      const blocked = blockedByAttempt(head, first, {
        lead,
        advice: hasUnknownOutcome ? noEffectAdvice(first) : "",
        now,
      });
      return { facts: [first], leave: { ...blocked, due: undefined } };
    }
    if (blocksRun) return { facts: [first], leave: blockedByAttempt(head, first, { now }) };
  }
  const tasks = replay.tasks();
  if (busy.size > 0 && tasks[0]?.type !== "call") return { facts: batchOf(finished) };
  if (tasks.length > 0) return proceed(situation, tasks);
  return head.canceled ? end(situation, "canceled", {}) : end(situation, "failed", replay.undoing!);
}

function proceed(situation: Situation, tasks: readonly Task[]): Decision {
  const { replay, head, busy, finished, isStopping, now } = situation;
  const idle = tasks.filter(isStep).filter(({ name }) => !busy.has(name));
  const begin = isStopping ? [] : idle.filter(({ until = now }) => until <= now);
  const pauses = tasks.filter(isPause);
  // One pause ends in a commit: the method may then ask for a signal that is older than the end of the next pause.
  const [ended] = endedPauses(pauses, head.inbox, now);
  const unopened = pauses.filter((pause) => pause.until === undefined && pause !== ended?.pause);
  const beginnings = unopened.map((pause) => beginningOf(pause, now));
  const calls = tasks.filter((task) => task.type === "call");
  const isUndoing = replay.undoing !== undefined;
  const { errand, at: errandAt = Infinity } =
    nextErrand(calls, { head, isUndoing, now, until: ended?.at ?? Infinity }) ?? {};
  if (errandAt <= now && !isStopping && finished.every(({ time }) => time > errandAt)) {
    // A pause begins when the method asks for it, however long the errands take.
    return beginnings.length > 0 ? { begin, facts: batchOf(beginnings) } : { begin, errand: errand! };
  }
  if (ended !== undefined && errandAt > now && finished.every(({ time }) => time > ended.at)) {
    const { pause: { type, name }, taken } = ended;
    return {
      begin,
      taken,
      facts: [...batchOf(beginnings), {
        kind: "ok",
        type,
        name,
        time: now,
        ...taken && { signal: taken.signal, digest: taken.digest },
      }],
    };
  }
  const facts = batchOf([...beginnings, ...finished]);
  const waiting = [
    ...idle,
    ...pauses.map((pause) => ({ ...pause, until: pause.until ?? pause.deadlineFrom(now) })),
  ];
  if (begin.length > 0 || busy.size > 0 || facts.length < unopened.length) {
    const next = earliestOf(waiting.filter(({ until = now }) => until > now), now);
    return { begin, facts, next: errandAt > now ? Math.min(next, errandAt) : next };
  }
  const due = Math.max(now, Math.min(earliestOf(waiting, now), errandAt));
  const active = activeHead(head, replay, [...waiting, ...calls]);
  const state = active.state === "running" && due > now ? "waiting" : active.state;
  return {
    facts,
    leave: { ...active, state, due: dueAt(due), owner: undefined, takeovers: undefined, blocks: undefined },
  };
}

/** The run is left as due, so that a run which restarts all the time takes turns with the others. */
function restart({ replay, head, size, version, format, now }: Situation, value: Uint8Array): Decision {
  const { seed, isCaused, time, metadata, account } = replay.start!;
  const restart = { restarts: (head.restarts ?? 0) + 1, started: head.started, version };
  const unread = head.inbox.map((signal) => signal.digest);
  return {
    facts: [{
      kind: "start",
      time: now,
      value,
      metadata,
      account,
      seed: digest(seed ?? time),
      ...isCaused && { isCaused },
      restart,
      unread,
    }],
    leave: restartedHead(head, { ...restart, format, firstEntry: size.entries, due: now }),
  };
}

function end(
  { replay: { hasUndone }, head, size, retention, now }: Situation,
  state: RunState,
  { value, reason, reasonFields }: Ending,
): Decision {
  return {
    facts: [{ kind: "end", time: now, value, reason }],
    leave: {
      ...endedHead(head, { state, reason, reasonFields, ended: now, lastEntry: size.entries, retention }),
      ...hasUndone && { hasUndone },
    },
  };
}

function earliestOf(tasks: readonly Task[], now: number): number {
  return tasks.reduce((earliest, { until = now }) => Math.min(earliest, until), Infinity);
}

/** Returns the first facts, as many as fit into one entry of the journal. */
export function batchOf(facts: readonly TaskFact[]): TaskFact[] {
  const batch: TaskFact[] = [];
  let bytes = 0;
  for (const fact of facts) {
    bytes += fact.value?.length ?? 0;
    if (batch.push(fact) === BATCH.facts || bytes >= BATCH.bytes) break;
  }
  return batch;
}
