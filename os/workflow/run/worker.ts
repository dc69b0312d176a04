/**
 * The loop with which a node looks for the due runs of a workflow. There is no recovery phase: the runs of a dead node
 * become due when their leases end.
 *
 * @module
 */

import type { HostedJob } from "../../../runtime/mesh/jobs.ts";
import type { WorkflowMethod } from "../../../runtime/model/workflow.ts";
import { savesStatements, SLOW_BEAT, untilBeat } from "../../../runtime/system/beat.ts";
import { sleep, type Timer } from "../../../runtime/system/clock.ts";
import { FOLLOW_ANNOUNCEMENTS, type WithAnnouncements } from "../../store/announcements.ts";
import { bucketOf } from "../../store/kv.ts";
import type { EngineParts } from "../parts.ts";
import { RunIndex } from "../store/run_index.ts";
import { DueRuns } from "./due_runs.ts";
import { SlotWaits } from "./slot_waits.ts";
import { Expiry } from "./expiry.ts";
import { Slots } from "./slots.ts";
import { Wakeup } from "./wakeup.ts";

/** Time between two looks for the runs that other nodes have left, in ms. */
const POLL = 1_000;
/** Time between two looks at all gates of a rate, in ms: at least, and for each page of gates. */
const GATE_PAUSE = { least: 5_000, page: 1_000 } as const;
/** How long a worker on the edge begins steps, in ms. An alarm of Cloudflare may take 15 minutes, and a step 5. */
const EDGE_SHIFT = 9 * 60_000;

/** Works on the runs of one workflow. */
export class Worker {
  /** Finds runs by their state and their start. */
  readonly index: RunIndex;
  readonly #parts: EngineParts;
  readonly #expiry: Expiry;
  readonly #due: DueRuns;
  readonly #wakeup = new Wakeup();
  #slots: Slots | undefined;
  #method: WorkflowMethod | undefined;
  /** When the next run is known to be due, in ms since the epoch. */
  #next = Infinity;
  /** Whether due runs may be waiting because all slots were taken. */
  #isBehind = false;
  #isFailing = false;
  /** Whether the store announces the changes that other nodes make to runs. */
  #hearsOthers = false;

  constructor(parts: EngineParts) {
    this.#parts = parts;
    this.#due = new DueRuns(parts.runs, parts.system.clock, parts.workflow.settings.version);
    this.index = new RunIndex(parts);
    this.#expiry = new Expiry(parts, {
      isBusy: () => this.#slots?.isEmpty === false,
      onDue: (time) => {
        if (time <= parts.system.clock.wall()) this.#due.rewind();
        this.expect(time);
      },
    });
  }

  /** Whether this node works on a run, or deletes some. */
  get isWorking(): boolean {
    return this.#slots?.isEmpty === false || this.#expiry.isWorking;
  }

  /** The runs that this node works on; `undefined` before its start, and in a request on the edge. */
  get slots(): Slots | undefined {
    return this.#slots;
  }

  /** The code of the workflow; `undefined` before the start, and in a request on the edge. */
  get method(): WorkflowMethod | undefined {
    return this.#method;
  }

  /** Returns the slots, unless due runs wait for them: a stream of new runs must not keep older runs waiting. */
  slotsForNewRuns(): Slots | undefined {
    return this.#isBehind ? undefined : this.#slots;
  }

  /** Takes note that a run is due at a time, so that it need not wait for the next look. */
  readonly expect = (time: number = Infinity): void => {
    if (time >= this.#next) return;
    this.#next = time;
    this.#wakeup.raise();
  };

  /** Takes note that this node has changed the head of a run, which may now be due. */
  noteChangeOf(id: string): void {
    if (!this.#slots?.touch(id)) this.expect(this.#parts.system.clock.wall());
  }

  /** Works until the service stops, and then until its runs are parked. */
  async workUntilStop(job: HostedJob): Promise<void> {
    await Promise.all([
      this.#work(job, { stopping: job.stopping, endsWhenIdle: false }),
      this.#applyLimit(job.stopping),
      this.index.followUntil(job.stopping),
    ]);
  }

  /** For the edge: works until no run is due, or its time is over. Returns when the next run is due. */
  async workUntilIdle(job: HostedJob): Promise<number> {
    const { clock } = this.#parts.system;
    const shift = new AbortController();
    const timer = clock.after(EDGE_SHIFT, () => shift.abort());
    await this.#work(job, { stopping: shift.signal, endsWhenIdle: true });
    timer.cancel();
    this.#due.rewind();
    const { next, expired } = await this.#due.look({ room: 0, ahead: Infinity, skips: () => false });
    return Math.min(next, expired?.from ?? Infinity);
  }

  /** Aborts all steps and leaves their runs to other nodes, because the time for the stop is over. */
  async handOver(): Promise<void> {
    await this.#slots?.handOver();
  }

  /** With a rate, once is not enough: nodes with the earlier code give out turns until the deploy is over. */
  async #applyLimit(stopping: AbortSignal): Promise<void> {
    const { gates, log, system: { clock } } = this.#parts;
    let isFailing = false;
    while (!stopping.aborted) {
      let pages = 0;
      try {
        pages = await gates.admitAfterDeploy(stopping);
        isFailing = false;
      } catch (error) {
        if (!isFailing && !stopping.aborted) {
          log.warn(
            "cannot apply the limit to queued runs; they wait for the next start or end of their key",
            {
              error,
            },
          );
        }
        isFailing = true;
      }
      if (!gates.hasRate) return;
      const pause = untilBeat(clock, Math.max(GATE_PAUSE.least, pages * GATE_PAUSE.page));
      await sleep(clock, pause, { signal: stopping, background: true, routine: true }).catch(() => {});
    }
  }

  async #work(
    job: HostedJob,
    { stopping, endsWhenIdle }: { readonly stopping: AbortSignal; readonly endsWhenIdle: boolean },
  ): Promise<void> {
    const { runs: { store, keys }, system: { clock }, nextTurn } = this.#parts;
    const wakeup = this.#wakeup;
    const slots = new Slots({
      parts: this.#parts,
      host: job.host,
      isStopping: () => stopping.aborted,
      onAdmitted: () => this.expect(clock.wall()),
      onEnded: () => {
        this.#due.suspectEnded();
        this.expect(clock.wall());
      },
      onFree: (due) => {
        this.expect(due);
        if (endsWhenIdle || this.#next <= clock.wall()) wakeup.raise();
      },
    });
    this.#slots = slots;
    this.#method = job.host.method;
    stopping.addEventListener("abort", wakeup.raise);
    const isNotified = !endsWhenIdle &&
      await wakeup.followInVirtualTime({ store, clock }, keys.of("due"), stopping);
    const waits = new SlotWaits(this.#parts);
    let pollAt = -Infinity;
    const announced = (): void => {
      pollAt = Math.min(pollAt, clock.now() + untilBeat(clock, POLL));
      wakeup.raise();
    };
    while (!stopping.aborted) {
      // Runs that end in the same turn share one look.
      await nextTurn();
      wakeup.clear();
      if (slots.room > 0 && (isNotified || clock.now() >= pollAt || clock.wall() >= this.#next)) {
        const period = this.#hearsOthers && slots.isEmpty ? SLOW_BEAT : POLL;
        pollAt = clock.now() + untilBeat(clock, period);
        void this.#followOthers(announced, stopping);
        await this.#look(job, slots, { ahead: isNotified ? Infinity : period, stopping });
      }
      if (stopping.aborted || (endsWhenIdle && slots.isEmpty && this.#next > clock.wall())) break;
      // A full node has not looked, so it looks as soon as a slot is free.
      if (slots.room === 0 && (isNotified || clock.now() >= pollAt)) this.#next = -Infinity;
      const needsSlot = slots.room === 0 && this.#next <= clock.wall();
      this.#isBehind ||= needsSlot;
      waits.watch(slots);
      await wakeup.wait((raise): Timer | undefined => {
        if (needsSlot) return undefined;
        if (isNotified) return this.#next === Infinity ? undefined : clock.at!(this.#next, raise);
        return clock.after(Math.max(0, Math.min(pollAt - clock.now(), this.#next - clock.wall())), raise);
      });
    }
    waits.stop();
    await Promise.all([slots.drained(), this.#expiry.idle()]);
    this.#slots = undefined;
  }

  /**
   * Where statements are billed, an idle node looks rarely, unless a change is announced. A node may crash before it has
   * announced its claim, so a lease must last until the next look.
   */
  async #followOthers(announced: () => void, stopping: AbortSignal): Promise<void> {
    const { runs: { store, keys }, workflow, system: { clock } } = this.#parts;
    if (!savesStatements(clock) || workflow.settings.lease < SLOW_BEAT) return;
    const kv = await store.open().catch((): undefined => undefined) as WithAnnouncements | undefined;
    this.#hearsOthers =
      await kv?.[FOLLOW_ANNOUNCEMENTS]?.(bucketOf(keys.of("due")), announced, stopping) === true;
    if (!this.#hearsOthers) announced();
  }

  async #look(
    job: HostedJob,
    slots: Slots,
    { ahead, stopping }: { readonly ahead: number; readonly stopping: AbortSignal },
  ): Promise<void> {
    const { log, system: { clock } } = this.#parts;
    const poll = clock.wall() < this.#next;
    this.#next = Infinity;
    let next = clock.wall() + POLL;
    try {
      const look = await this.#due.look({ room: slots.room, ahead, poll, skips: (id) => slots.skips(id) });
      if (this.#isFailing) slots.noteEndOfOutage();
      this.#isFailing = false;
      if ((look.due.length === 0 && look.expired === undefined) || !await job.isLeftToOthers?.()) {
        if (look.expired !== undefined) this.#expiry.sweep(look.expired, stopping);
        // Starts may have taken the room meanwhile.
        const left = look.due.filter((run) => !slots.take(run));
        next = left[0]?.time ?? look.next;
      }
    } catch (error) {
      if (!this.#isFailing && !job.stopping.aborted) {
        log.warn("cannot look for due runs; it is tried every second", { error });
      }
      this.#isFailing = true;
    }
    this.#isBehind = next <= clock.wall();
    this.#next = Math.min(this.#next, next);
  }
}
