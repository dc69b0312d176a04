/**
 * Enforces the option `limit` of a workflow. A run takes a permit from the limiter state of its key in the commit of
 * its start, and passes the permit on in the commit of its end. So no permit is lost when a node dies.
 *
 * Runs that wait for the rate limit use the same queue. While runs are queued, a run that has been given a time slot
 * also holds a permit, and admits the next runs when it begins.
 *
 * @module
 */

import { valueText } from "../../../runtime/base/model/errors.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { CONFLICT } from "../../kv/key_mutexes.ts";
import type { RateAndTime } from "../../limits/time_slots.ts";
import { digest } from "../../responses/digest.ts";
import { type KvStep, MAX_TTL } from "../../store/kv.ts";
import type { LimitNumbers, WorkflowSettings } from "../options.ts";
import { decode, encode } from "../replay/journal_entries.ts";
import type { NamedWorkflow } from "../replay/replay.ts";
import { isWaitingToBegin, type ParentRunRef, type RunRecord, toDueTime } from "./run_record.ts";
import { idOfKey } from "./keys.ts";
import {
  bookTimeSlot,
  canBeginSooner,
  cancelBookedTimeSlot,
  isBookedOut,
  type RunRateState,
} from "./pacing.ts";
import type { PauseFlag } from "./pause_flag.ts";
import type { RunStore } from "./run_store.ts";

/** The stored limiter state of one key. */
interface RunLimiterState extends RunRateState {
  /** The number of runs that hold a permit. */
  running: number;
  /** The number of runs that are queued for a permit. */
  waiting: number;
  /** The queue position that was assigned last. */
  last: number;
  /**
   * The queue position of the run that was admitted last. A read of the queue begins after this position, because a
   * store may retain traces of deleted keys for a long time. A stored value may be too low, which only makes that read
   * longer. @default {0}
   */
  passed?: number;
  /** What the functions of the limit have returned at the key's latest start. @default {the limit had no function} */
  numbers?: LimitNumbers;
}

/** The limiter that applies to a run. */
export interface RunLimit {
  /** The name of the limiter state for the run's key. */
  readonly name: string;
  /** What the functions of the limit return for the run's input. @default {the limit has no function} */
  readonly numbers: LimitNumbers | undefined;
}

/** The fields of a run record that say whether the limiter has admitted or queued the run. */
export type RunAdmission = Pick<RunRecord, "state" | "due" | "gate" | "queued" | "reason">;

/**
 * The maximum number of runs that one commit admits. Several runs can be admitted at once at a high rate, or after the
 * limit was raised.
 */
const MAX_ADMITTED_PER_COMMIT = 16;
/** The maximum number of limiter states that one read lists. */
const PAGE_SIZE = 256;
const NO_LIMIT: LimitNumbers = { runs: Infinity, rate: Infinity, burst: 1 };
/** The `reason` of a run that waits for the limit. */
const WAIT_REASONS = {
  runs: "Its key has as many runs as the limit allows",
  rate: "Its key begins runs as fast as the limit allows",
} as const;

/** The limiters of one workflow, one for each key of its option `limit`. */
export class RunLimiters {
  readonly #runs: RunStore;
  readonly #workflowName: string;
  readonly #limit: WorkflowSettings["limit"];
  readonly #clock: Clock;
  readonly #pause: PauseFlag;

  constructor(
    runs: RunStore,
    { member, settings }: NamedWorkflow,
    { clock, pause }: { readonly clock: Clock; readonly pause: PauseFlag },
  ) {
    this.#pause = pause;
    this.#runs = runs;
    this.#workflowName = member;
    this.#limit = settings.limit;
    this.#clock = clock;
  }

  /** Whether the limit has a rate, at least for some keys. */
  get hasRate(): boolean {
    return (this.#limit?.numbers ?? NO_LIMIT).rate < Infinity;
  }

  /**
   * Returns the limiter for an input, or `undefined` if the workflow has no limit. It is also
   * `undefined` for a child whose ancestor holds a permit of the same limiter, because the two runs would wait for each
   * other.
   *
   * @throws {TypeError | RangeError} If a function of the limit returns a wrong value.
   */
  limitFor(input: unknown, parent?: ParentRunRef): RunLimit | undefined {
    if (this.#limit === undefined) return undefined;
    const key: unknown = this.#limit.by(input);
    if (typeof key !== "string") {
      throw new TypeError(`limit.by must return a text: it returned ${valueText(key)}`);
    }
    const name = digest(key).slice(0, 32);
    if (parent?.places.includes(`${this.#workflowName}/${name}`)) return undefined;
    return { name, numbers: this.#limit.numbersFor?.(input) };
  }

  /** Returns the permits that a run and its ancestors hold, as {@link ParentRunRef.places} for the run's children. */
  permitsOf({ gate: limiterName, parent }: RunRecord): readonly string[] {
    const holdsPermit = limiterName !== undefined && (this.#limit?.numbers ?? NO_LIMIT).runs < Infinity;
    return [...parent?.places ?? [], ...holdsPermit ? [`${this.#workflowName}/${limiterName}`] : []];
  }

  /**
   * Retries a commit that changes a limiter state until it has no conflict. Within this process, the commits for one
   * limiter state run one at a time.
   */
  commitExclusively<T>(name: string, attempt: () => Promise<T | typeof CONFLICT>): Promise<T> {
    return this.#runs.store.keyMutexes.run(this.#runs.keys.of("gate", name), attempt);
  }

  /** Returns the steps with which a new run takes a permit or joins the queue, and the fields for its run record. */
  async prepareEntry(
    { name, numbers }: RunLimit,
    id: string,
  ): Promise<{ readonly steps: KvStep[]; readonly admission: RunAdmission }> {
    const { limiter, revision } = await this.#readLimiterState(name);
    if (numbers !== undefined) limiter.numbers = numbers;
    const steps = await this.#admitWaiting(name, limiter);
    let admission: RunAdmission;
    if (limiter.waiting === 0 && this.#canAdmit(limiter)) {
      admission = this.#admitRun(name, limiter, { id, isLast: true });
    } else {
      limiter.waiting++;
      limiter.last++;
      steps.push({ key: this.#runs.keys.queue(name, limiter.last), value: encode(id) });
      admission = {
        state: "waiting",
        gate: name,
        queued: limiter.last,
        reason: this.#freePermits(limiter) > 0 && this.#isPaced(limiter)
          ? WAIT_REASONS.rate
          : WAIT_REASONS.runs,
      };
    }
    return { steps: [...steps, this.#writeStepOf(name, limiter, revision)], admission };
  }

  /** Returns the steps with which a run releases its permit, or leaves the queue. */
  async prepareExit(runRecord: RunRecord): Promise<KvStep[]> {
    const { gate: name, queued, due } = runRecord;
    if (name === undefined) return [];
    const { limiter, revision } = await this.#readLimiterState(name);
    if (queued !== undefined) {
      limiter.waiting--;
      return [
        { key: this.#runs.keys.queue(name, queued), value: null },
        this.#writeStepOf(name, limiter, revision),
      ];
    }
    limiter.running--;
    if (isWaitingToBegin(runRecord) && limiter.booked !== undefined && limiter.booked.at === due) {
      cancelBookedTimeSlot(limiter);
    }
    const steps = await this.#admitWaiting(name, limiter);
    return [...steps, this.#writeStepOf(name, limiter, revision)];
  }

  /**
   * Admits the next queued runs when a run begins, and returns whether any were admitted. Call it before the run is
   * claimed, so that a crash after the claim cannot skip this step.
   */
  async admitNextOnBegin(runRecord: RunRecord): Promise<boolean> {
    const { gate: name, state } = runRecord;
    if (name === undefined || !isWaitingToBegin(runRecord) || !(this.hasRate || state === "waiting")) {
      return false;
    }
    return await this.commitExclusively(name, () => this.#admitBatch(name));
  }

  /**
   * Admits the queued runs that a deploy or a pause has left waiting, because the next start or end of their key may be months
   * away. Returns the number of pages that were read.
   */
  async admitOverdue(isStopping: () => boolean): Promise<number> {
    let afterKey: string | undefined;
    for (let pageCount = 1;; pageCount++) {
      const page = await this.#runs.list(this.#runs.keys.of("gate"), {
        after: afterKey,
        limit: PAGE_SIZE,
        poll: afterKey === undefined,
      });
      for (const { key, value } of page) {
        const name = idOfKey(key);
        let isBehind = this.#isBehind(decode<RunLimiterState>(value));
        while (isBehind && !isStopping()) {
          isBehind = await this.commitExclusively(name, () => this.#admitBatch(name));
        }
      }
      if (page.length < PAGE_SIZE || isStopping()) return pageCount;
      afterKey = page.at(-1)!.key;
    }
  }

  /**
   * Admits as many queued runs as one commit allows. Returns whether the queue has become shorter, or a run begins
   * sooner.
   */
  async #admitBatch(name: string): Promise<boolean | typeof CONFLICT> {
    const { limiter, revision } = await this.#readLimiterState(name);
    if (!this.#isBehind(limiter)) return false;
    const steps = await this.#admitWaiting(name, limiter);
    return await this.#runs.commit([...steps, this.#writeStepOf(name, limiter, revision)]) === undefined
      ? CONFLICT
      : steps.length > 0;
  }

  /**
   * Returns the steps that admit the runs at the front of the queue. Every change of the queue also changes the limiter
   * state, so the commit is refused if these reads are stale.
   */
  async #admitWaiting(name: string, limiter: RunLimiterState): Promise<KvStep[]> {
    const steps = canBeginSooner(limiter, this.#rateAndTime(limiter))
      ? await this.#rebookTimeSlot(name, limiter)
      : [];
    if (limiter.waiting <= 0 || !this.#canAdmit(limiter)) return steps;
    const limit = Math.min(limiter.waiting, this.#freePermits(limiter), MAX_ADMITTED_PER_COMMIT);
    const queue = this.#runs.keys.under("queue", name);
    const frontEntries = await this.#runs.list(queue, {
      after: this.#runs.keys.queue(name, limiter.passed ?? 0),
      limit,
    });
    for (const entry of frontEntries) {
      if (!this.#canAdmit(limiter)) break;
      const storedRun = await this.#runs.read(decode(entry.value));
      limiter.waiting--;
      limiter.passed = Number(entry.key.slice(queue.length));
      steps.push({ key: entry.key, value: null });
      if (storedRun?.runRecord.queued === undefined) continue;
      const admission = this.#admitRun(name, limiter, {
        id: storedRun.id,
        isLast: entry === frontEntries.at(-1),
      });
      steps.push(...this.#runs.replacing(storedRun, { ...storedRun.runRecord, ...admission }));
    }
    return steps;
  }

  /** Returns the steps that move the run with a distant time slot to its slot under the current rate. */
  async #rebookTimeSlot(name: string, limiter: RunLimiterState): Promise<KvStep[]> {
    const { id, at } = limiter.booked!;
    const storedRun = await this.#runs.read(id);
    // Check that the run still waits for this slot, because the stored state may name a run that eefecb9 has canceled.
    if (
      storedRun === undefined || !isWaitingToBegin(storedRun.runRecord) ||
      storedRun.runRecord.gate !== name ||
      storedRun.runRecord.due !== at
    ) {
      limiter.booked = undefined;
      return [];
    }
    cancelBookedTimeSlot(limiter);
    return this.#runs.replacing(storedRun, { ...storedRun.runRecord, ...this.#assignTimeSlot(limiter, id) });
  }

  /** @param run `isLast`: whether this is the last run that the commit admits. */
  #admitRun(
    name: string,
    limiter: RunLimiterState,
    run: { readonly id: string; readonly isLast: boolean },
  ): RunAdmission {
    const slotFields = this.#assignTimeSlot(limiter, run.id);
    // A queue may be left over from earlier code that had `limit.runs`. Without a rate, each admitted run must then
    // hold a permit, so that its end admits further runs.
    const leadsQueue = limiter.waiting > 0 && (run.isLast || !this.#isPaced(limiter));
    const takesPermit = this.#freePermits(limiter) < Infinity || leadsQueue || this.#isHeld(limiter) ||
      !this.#canAdmit(limiter);
    if (takesPermit) limiter.running++;
    return { ...slotFields, gate: takesPermit ? name : undefined, queued: undefined };
  }

  #assignTimeSlot(limiter: RunLimiterState, id: string): Pick<RunRecord, "state" | "due" | "reason"> {
    const { pace, now } = this.#rateAndTime(limiter);
    const slotAt = bookTimeSlot(limiter, id, { pace, now });
    return slotAt > now
      ? { state: "waiting", due: toDueTime(slotAt), reason: WAIT_REASONS.rate }
      : { state: "running", due: now, reason: undefined };
  }

  /** Whether a run waits for longer than the limit requires. */
  #isBehind(limiter: RunLimiterState): boolean {
    return (limiter.waiting > 0 && this.#canAdmit(limiter)) ||
      canBeginSooner(limiter, this.#rateAndTime(limiter));
  }

  /** Whether the limiter can admit another run. */
  #canAdmit(limiter: RunLimiterState): boolean {
    return this.#freePermits(limiter) > 0 && !isBookedOut(limiter, this.#clock.wall()) &&
      !(limiter.running > 0 && this.#isHeld(limiter));
  }

  /**
   * Whether a pause holds back the key's time slots. One run then takes a permit, and the others queue behind it.
   * Otherwise their slots would pass during the pause, and they would all begin at its end.
   */
  #isHeld(limiter: RunLimiterState): boolean {
    return this.#pause.isPaused && this.#isPaced(limiter);
  }

  #isPaced(limiter: RunLimiterState): boolean {
    return this.#numbersOf(limiter).rate < Infinity;
  }

  #numbersOf({ numbers }: RunLimiterState): LimitNumbers {
    return (this.#limit?.numbersFor && numbers) ?? this.#limit?.numbers ?? NO_LIMIT;
  }

  #rateAndTime(limiter: RunLimiterState): RateAndTime {
    const { rate, burst } = this.#numbersOf(limiter);
    return { pace: { rate, burst }, now: Math.floor(this.#clock.wall()) };
  }

  #freePermits(limiter: RunLimiterState): number {
    return this.#numbersOf(limiter).runs - limiter.running;
  }

  async #readLimiterState(
    name: string,
  ): Promise<{ readonly limiter: RunLimiterState; readonly revision: number }> {
    // Confirm a pause, because after its end nothing might admit the runs that an old flag would hold.
    if (this.#pause.isPaused) await this.#pause.check();
    const entry = await this.#runs.get(this.#runs.keys.of("gate", name));
    if (entry === undefined) {
      return { limiter: { running: 0, waiting: 0, last: 0, restedAt: 0 }, revision: 0 };
    }
    return { limiter: decode<RunLimiterState>(entry.value), revision: entry.revision };
  }

  /**
   * Returns the step that writes a limiter state. A state without runs is stored only as long as its rate limit needs
   * it.
   */
  #writeStepOf(name: string, limiter: RunLimiterState, revision: number): KvStep {
    const step = { key: this.#runs.keys.of("gate", name), value: encode(limiter), revision };
    if (limiter.running > 0 || limiter.waiting > 0) return step;
    const ttl = Math.min(MAX_TTL, Math.ceil(limiter.restedAt - this.#clock.wall()));
    return ttl > 0 ? { ...step, ttl } : { ...step, value: null };
  }
}
