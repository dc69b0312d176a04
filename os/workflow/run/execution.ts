/**
 * Works on one run from its claim until it is parked, blocked or ended: replay, decide, commit, and again.
 *
 * @module
 */

import { MuonError } from "../../../runtime/model/errors.ts";
import { captureContext } from "../../../runtime/system/async_context.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import type { KvEntry, KvStep } from "../../store/kv.ts";
import { getsFormat3, judgesErrors, onFaultOf } from "../parts.ts";
import { decode, ERROR_ID, type Fact, type TaskFact } from "../replay/facts.ts";
import { type Outcome, Replay } from "../replay/replay.ts";
import type { Step } from "../replay/tasks.ts";
import type { Head, StoredSignal, UnreadSignal } from "../store/head.ts";
import { spending } from "../store/restarts.ts";
import { publicId } from "../store/run_id.ts";
import type { Journal } from "../store/run_store.ts";
import { Attempt, type AttemptScope } from "./attempt.ts";
import type { Errand } from "./calls.ts";
import { type CallFault, perform } from "./children.ts";
import { concluded } from "./conclusion.ts";
import { batchOf, type Conclusion, decide, type Decision, shareOfLimit } from "./decision.ts";
import { activeHead, blockedHead, changesHead, headAfter } from "./heads.ts";
import { logLeaving } from "./leaving_log.ts";
import { methodTurns } from "./method_turns.ts";
import { type Claim, LostRun, Ownership } from "./ownership.ts";
import type { ParkedRun } from "./parked_runs.ts";
import { blockOf, isDeliberate } from "./uncaught_faults.ts";
import { Wakeup } from "./wakeup.ts";

/** What an {@link Execution} needs from its worker. */
export interface ExecutionOptions extends Pick<AttemptScope, "parts" | "host"> {
  /** Whether the run should be parked as soon as its running steps have ended. */
  readonly isStopping: () => boolean;
}

/** A run that this node has just claimed, or started as its owner. */
export interface ClaimedRun {
  /** The head that this node has written. */
  readonly claim: Claim;
  /** Has the facts that `parked` lacks. */
  readonly journal: Journal;
  /** The run as this node has left it earlier. @default {the method is called anew} */
  readonly parked?: ParkedRun | undefined;
}

/** A run in the memory of its owner. */
export class Execution {
  readonly #options: ExecutionOptions;
  readonly #id: string;
  readonly #ownership: Ownership;
  readonly #replay: Replay;
  readonly #wakeup = new Wakeup();
  /** The attempts that run, or whose facts are not recorded yet, by name. */
  readonly #busy = new Map<string, Attempt>();
  #finished: TaskFact[] = [];
  /** The recorded facts that the replay has not got yet. */
  #unapplied: readonly Fact[];
  /** Whether no method has got those facts yet. */
  #areNew: boolean;
  #conclusion: Conclusion | undefined;
  #callFault: CallFault | undefined;
  #restart: Execution["restart"];
  #isHeadStale = false;
  #isAbandoned = false;
  readonly #replayed = Promise.withResolvers<void>();
  /** Settles when {@link Execution.run} has ended. */
  readonly #left = Promise.withResolvers<void>();

  constructor(options: ExecutionOptions, { claim, journal, parked }: ClaimedRun) {
    const { parts, host, isStopping } = options;
    this.#options = options;
    this.#id = claim.id;
    this.#ownership = new Ownership(
      { parts, isStopping, onLapse: (error) => this.#lapse(error) },
      claim,
      journal,
    );
    this.#unapplied = parked?.unapplied.concat(journal.facts) ?? journal.facts;
    this.#areNew = journal.skipped === 0 && journal.facts.length === 1;
    const log = this.#log;
    this.#replay = parked?.replay ?? new Replay({
      workflow: parts.workflow,
      method: host.method,
      id: publicId(claim.id),
      version: claim.head.version,
      begun: claim.head.begun,
      log,
      inTurn: methodTurns(parts, log),
    });
    this.#replay.onLateBug = (reason) => void this.#blockLate(reason);
    this.#replay.mismatch = journal.damage;
  }

  /** Resolves when the method has got the journal, or this node has left the run. */
  get replayed(): Promise<void> {
    return Promise.race([this.#replayed.promise, this.#left.promise]);
  }

  /** The head as this node last saw it. */
  get head(): Head {
    return this.#ownership.head;
  }

  /** What a later claim can continue with; `undefined` unless this node has parked the run. */
  get parked(): ParkedRun | undefined {
    const { owner, state, firstEntry = 0, rewrites } = this.head;
    // A retry may take back the beginning of the undos.
    if (owner !== undefined || (state !== "running" && state !== "waiting") || this.restart !== undefined) {
      return undefined;
    }
    const end = this.#ownership.journalEnd;
    return { replay: this.#replay, unapplied: this.#unapplied, end, firstEntry, rewrites };
  }

  /** The entry of the journal with which this node has restarted the run, if it has. */
  get restart(): Readonly<Record<"index" | "revision", number>> | undefined {
    return this.#restart;
  }

  /** Describes the tasks that have not ended; `undefined` during a replay. */
  openTasks(): Head["open"] {
    return this.#unapplied.length > 0
      ? undefined
      : activeHead(this.head, this.#replay, this.#replay.tasks()).open;
  }

  /** Reads the head again at once, because a call to this node has changed it. */
  refresh(): void {
    this.#isHeadStale = true;
    this.#wakeup.raise();
  }

  /** Aborts the running steps. A node that stops then records the finished steps, and parks the run. */
  interrupt(): void {
    this.#giveUpAttempts("This node no longer works on the run");
    this.#wakeup.raise();
  }

  /** Aborts the running steps, and records nothing more. Another node continues when the lease has ended. */
  abandon(): void {
    this.#isAbandoned = true;
    this.interrupt();
  }

  /** Resolves when this node has left the run. Never rejects. */
  async run(): Promise<void> {
    try {
      while (this.head.owner !== undefined && !this.#isAbandoned) await this.#round();
    } catch (error) {
      if (error instanceof LostRun) this.#reportLoss();
      else if (!this.#isAbandoned) {
        this.#log.warn("cannot record a run; it continues when its lease has ended", { error });
      }
    }
    this.abandon();
    this.#left.resolve();
  }

  get #log(): Logger {
    return this.#options.parts.log.with({ run: publicId(this.#id) });
  }

  #reportLoss(): void {
    if (!this.#ownership.hasLapsed()) {
      return this.#log.info("the run has been taken over, parked or ended meanwhile");
    }
    this.#log.warn(
      "the run has been taken over, because its lease was not renewed in time; if a step blocks the process, raise the option lease",
      { lease: this.#options.parts.workflow.settings.lease },
    );
  }

  /** Ends the steps that can be aborted, as they could overlap with those of a new owner. The others may still be recorded. */
  #lapse(error: unknown): void {
    this.#log.warn("cannot record a run; its lease ends, and this node waits for the store", { error });
    for (const [name, attempt] of this.#busy) {
      attempt.whenAbortable(() => {
        if (this.#busy.get(name) !== attempt || this.#ownership.isSure()) return;
        this.#giveUpAttempts("The lease of the run has ended", [name]);
        this.#wakeup.raise();
      });
    }
  }

  async #round(): Promise<void> {
    const { parts, isStopping } = this.#options;
    const { workflow, system: { clock } } = parts;
    const ownership = this.#ownership;
    const replay = this.#replay;
    await this.#catchUp();
    this.#wakeup.clear();
    if (this.#isHeadStale) {
      this.#isHeadStale = false;
      await ownership.refresh();
    }
    if (replay.outcome !== undefined) this.#conclusion ??= await this.#conclude(replay.outcome);
    if (this.#isAbandoned) return;
    if (this.head.canceled && replay.undoing === undefined) {
      const reason = new MuonError("canceled", "The run is canceled", { id: ERROR_ID });
      for (const attempt of this.#busy.values()) attempt.abort(reason);
    }
    const now = Math.floor(clock.wall());
    const decision = decide({
      replay,
      conclusion: this.#conclusion,
      head: this.head,
      size: ownership.size,
      busy: this.#busy,
      finished: this.#finished,
      callFault: this.#callFault,
      version: workflow.settings.version,
      format: getsFormat3(parts, this.head) ? 3 : 2,
      isStopping: isStopping(),
      retention: workflow.settings.retention,
      blocksWhenFull: onFaultOf(parts, this.head) === "block",
      now,
    });
    for (const step of decision.begin ?? []) if (ownership.isSure()) this.#begin(step);
    if (decision.errand !== undefined) return await this.#runErrand(decision.errand, now);
    if (decision.blocksForThrown) return await this.#blockForThrown(now);
    const writesHead = changesHead(this.head, replay, decision) || ownership.untilRenewal() <= 0;
    const head = decision.leave ?? (writesHead ? headAfter(this.head, replay, decision) : undefined);
    if (head !== undefined || decision.facts?.length) return await this.#record(decision, head);
    const pause = Math.min(ownership.untilRenewal(), (decision.next ?? Infinity) - now);
    await this.#wakeup.wait((raise) => clock.after(Math.max(0, Math.ceil(pause)), raise));
  }

  /** Passes the recorded facts to the method. On a busy node, a long journal takes longer than a lease. */
  async #catchUp(): Promise<void> {
    for (const [index, fact] of this.#unapplied.entries()) {
      if (this.#isAbandoned) return;
      if (index > 0 && this.#ownership.untilRenewal() <= 0) {
        await this.#ownership.commit({ facts: [], head: this.head });
      }
      await this.#replay.apply(fact, this.#areNew);
    }
    this.#unapplied = [];
    this.#replayed.resolve();
  }

  async #conclude(outcome: Outcome): Promise<Conclusion> {
    const { parts, host } = this.#options;
    const isFault = outcome.as === "failed" && judgesErrors(parts, this.head) &&
      !this.#replay.thrown.every(({ error }) => isDeliberate(error));
    return isFault ? { as: "fault" } : await concluded(outcome, parts.workflow, host.service);
  }

  async #blockForThrown(now: number): Promise<void> {
    const { parts, host: { method } } = this.#options;
    const run = { parts, method, id: this.#id, head: this.head, replay: this.#replay, now };
    const journal = await this.#ownership.untilStoreResponds(() => parts.runs.journal(run.id, run.head));
    const { entries, head } = await blockOf(run, journal);
    for (const replaced of entries.slice(0, -1)) {
      if (!await this.#ownership.commit({ facts: [], replaced })) return;
    }
    if (!await this.#ownership.commit({ facts: [], replaced: entries.at(-1), head })) return;
    logLeaving(this.#log, head, this.#replay.outcome);
  }

  #begin(step: Step): void {
    const { parts, host } = this.#options;
    const attempt = new Attempt({
      parts,
      host,
      id: this.#id,
      start: this.#replay.start!,
      onFault: onFaultOf(parts, this.head),
      judgesErrors: judgesErrors(parts, this.head),
      newKeys: this.head.newKeys,
    }, step);
    this.#busy.set(step.name, attempt);
    // The copy has what the method has entered, and keeps what the step enters from the next step.
    const inOwnContext = host.inScope ?? captureContext(parts.system.platform);
    void inOwnContext(() => attempt.run()).then((fact) => {
      if (this.#busy.get(step.name) !== attempt) return;
      this.#finished.push(fact);
      this.#wakeup.raise();
    });
  }

  async #runErrand(errand: Errand, now: number): Promise<void> {
    const { head } = this;
    const { start, undoing } = this.#replay;
    const family = {
      parts: this.#options.parts,
      id: this.#id,
      head,
      start: start!,
      isUndoing: undoing !== undefined,
      now,
    };
    const report = await this.#ownership.untilStoreResponds(async (patience) =>
      await perform({ ...family, patience }, errand)
    );
    this.#callFault = report.fault;
    if (report.fault !== undefined) return;
    const facts = batchOf(report.facts);
    const informed: Head = {
      ...head,
      format: head.format ?? 2,
      notices: report.notices ?? head.notices,
      checked: now,
    };
    await this.#record({ facts }, headAfter(informed, this.#replay, { facts }), report.steps);
    if (this.#unapplied.length > 0) report.onCommit?.();
  }

  async #record(
    { facts: decided = [], taken }: Decision,
    head: Head | undefined,
    further: readonly KvStep[] = [],
  ): Promise<void> {
    const { endings, workflow: { settings: { retention } } } = this.#options.parts;
    const { entries } = this.#ownership.size;
    const facts = [...decided];
    const steps = [...further];
    if (taken !== undefined) {
      const entry = await this.#entryOf(taken);
      const value = entry && decode<StoredSignal>(entry.value).value;
      if (value === undefined) {
        this.#replay.mismatch = `The data of the signal "${taken.signal}" is missing in the store`;
        return;
      }
      facts.push({ ...facts.pop()!, value });
      if (this.head.restarts !== undefined) steps.push(spending(entry!, { spentBy: entries, retention }));
    }
    const shareBefore = shareOfLimit(this.#ownership.size);
    if (!await this.#ownership.commit({ facts, head, steps })) return;
    this.#unapplied = facts;
    this.#areNew = true;
    if (facts[0]?.kind === "start") {
      this.#restart = { index: entries, revision: this.#ownership.lastRevision };
    }
    // Undos go on without the child that could not be started.
    if (facts[0]?.kind === "undo") this.#callFault = undefined;
    for (const fact of this.#finished) if (facts.includes(fact)) this.#busy.delete(fact.name);
    this.#finished = this.#finished.filter((fact) => this.#busy.has(fact.name));
    if (shareBefore < 0.5 && shareOfLimit(this.#ownership.size) >= 0.5) {
      this.#log.warn(
        "the journal of a run has half of its largest size; return flow.restart(…), or start a successor",
        this.#ownership.size,
      );
    }
    if (head === undefined || head.owner !== undefined) return;
    logLeaving(this.#log, head, this.#replay.outcome);
    if (head.ended !== undefined) endings.ended(this.#id, { state: head.state, value: facts.at(-1)?.value });
  }

  #entryOf({ digest }: UnreadSignal): Promise<KvEntry | undefined> {
    const { runs } = this.#options.parts;
    const key = runs.keys.under("in", this.#id) + digest;
    return this.#ownership.untilStoreResponds((patience) => runs.get(key, patience));
  }

  /** The results of these attempts are not recorded, so their steps run again with all their attempts. */
  #giveUpAttempts(why: string, names: Iterable<string> = this.#busy.keys()): void {
    const finished = new Set(this.#finished.map(({ name }) => name));
    for (const name of names) {
      if (finished.has(name)) continue;
      const attempt = this.#busy.get(name)!;
      this.#busy.delete(name);
      attempt.giveUp(new MuonError("canceled", why, { id: ERROR_ID }));
    }
  }

  /** With a wait still open, a method that awaits a timer looks like a waiting method. So it may be parked already. */
  async #blockLate(reason: string): Promise<void> {
    if (this.#replay.undoing !== undefined) {
      return this.#log.error(
        "a run that undoes cannot use flow; an undo that does so waits until its timeout",
        { reason },
      );
    }
    // A step that uses `flow` would wait until its timeout.
    this.#giveUpAttempts(reason);
    this.#wakeup.raise();
    await this.#left.promise;
    if (this.head.state !== "waiting") return;
    const head = blockedHead(this.head, reason, this.#options.parts.system.clock.wall());
    await this.#record({}, head).catch((error) => this.#log.error("a run cannot go on", { reason, error }));
  }
}
