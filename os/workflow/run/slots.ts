/**
 * Claims runs, as many at a time as `concurrency` allows.
 *
 * @module
 */

import { captureContext, type RunInContext } from "../../../runtime/system/async_context.ts";
import { sleep, waitAtMost } from "../../../runtime/system/clock.ts";
import { wakeParent } from "../parts.ts";
import { type Head, leaseOf, MAX_TAKEOVERS, type StoredHead, SUSPECT_TAKEOVERS } from "../store/head.ts";
import { tidyAfterRestart } from "../store/restarts.ts";
import { publicId } from "../store/run_id.ts";
import { type DueRun, mendingDueKey } from "./due_runs.ts";
import { type ClaimedRun, Execution, type ExecutionOptions } from "./execution.ts";
import type { Claim } from "./ownership.ts";
import { ParkedRuns } from "./parked_runs.ts";
import { ReplayBudget } from "./replay_budget.ts";

/** Options of {@link Slots}. */
export interface SlotsOptions extends ExecutionOptions {
  /** Called when a slot is free again, with the time at which a run is then due. */
  readonly onFree: (due: number | undefined) => void;
  /** Called when further runs have got their turns. */
  readonly onAdmitted: () => void;
  /** Called if a run that seemed due has ended, and only waits for its deletion. */
  readonly onEnded: () => void;
}

interface Slot {
  execution?: Execution;
  /** Whether the head may not be what the slot knows, so that the run may be due when the slot is free. */
  isTouched?: boolean;
  /** When to look again after the slot is free. */
  due?: number | undefined;
  /** Frees the room that its journal has in the budget for replays. */
  endReplay?: () => void;
  readonly freed: Promise<void>;
}

/** How long a slot stays taken after its store has failed, in ms. Otherwise the node would try again without a pause. */
const PAUSE = 1_000;
/** How long owners have to renew their leases after an outage of the store, in ms. */
const GRACE = 1_000;
/** How long a node tries to park its runs after the time for its stop is over, in ms. */
const HAND_OVER = 1_000;

/** The runs of one workflow that this node works on. */
export class Slots {
  readonly #options: SlotsOptions;
  readonly #taken = new Map<string, Slot>();
  /** A run must not inherit the async context of the call that has started or woken it. */
  readonly #inOwnContext: RunInContext;
  /** The slot of the run that may have killed other nodes. */
  #suspect: Slot | undefined;
  /** The ids of further such runs, which wait for that slot. */
  readonly #otherSuspects = new Set<string>();
  readonly #parked = new ParkedRuns();
  readonly #replays = new ReplayBudget();
  /** Until when this node takes over no run from another owner, on the steady clock. */
  #graceEnd = -Infinity;
  #isAbandoned = false;

  constructor(options: SlotsOptions) {
    this.#options = options;
    this.#inOwnContext = captureContext(options.parts.system.platform);
  }

  /** Number of further runs that this node may claim. */
  get room(): number {
    return this.#options.isStopping()
      ? 0
      : this.#options.parts.workflow.settings.concurrency - this.#taken.size;
  }

  /** Whether this node works on no run. */
  get isEmpty(): boolean {
    return this.#taken.size === 0;
  }

  /** Whether this node would not claim a run now, even if it had room. */
  skips(id: string): boolean {
    return this.#taken.has(id) || (this.#otherSuspects.has(id) && this.#hasSuspect());
  }

  /** Returns a head with a new claim of this node. */
  claimed(head: Head): Head {
    const { system: { clock }, workflow, owners } = this.#options.parts;
    const takeovers = head.owner === undefined ? head.takeovers : (head.takeovers ?? 0) + 1;
    return {
      ...head,
      // A blocked run stays blocked until its replay has succeeded.
      ...head.state === "waiting" && { state: "running", reason: undefined },
      owner: owners.newOwner(),
      due: Math.ceil(clock.wall() + leaseOf({ takeovers }, workflow.settings.lease)),
      unclaimed: undefined,
      requeued: undefined,
      begun: head.unclaimed ? Math.floor(clock.wall()) : head.begun,
      takeovers,
    };
  }

  /** Keeps a slot for a run whose start is being committed. Returns `false` if there is none. */
  reserve(id: string, starting: Promise<ClaimedRun | undefined>): boolean {
    return this.#occupy(id, async (slot) => {
      const started = await starting;
      if (started === undefined) slot.isTouched = true;
      else await this.#execute(slot, started);
    });
  }

  /** Claims a run that a look has found. Returns `false` if there is no slot for it. */
  take(run: DueRun): boolean {
    return this.#occupy(run.id, async (slot) => {
      const { runs } = this.#options.parts;
      const stored = await runs.head(run.id);
      if (stored?.head.due === run.time) await this.#claim(slot, stored);
      else await runs.commit(mendingDueKey(runs, run.entry, stored));
    });
  }

  /** Acts on a head that a call to this node has just written. Returns `false` if the run is due, and has to wait. */
  wake(stored: StoredHead): boolean {
    const { system: { clock }, workflow } = this.#options.parts;
    const { owner, due = Infinity, version } = stored.head;
    if (this.touch(stored.id)) return true;
    if (owner !== undefined || due > clock.wall() || version > workflow.settings.version) return true;
    return this.#occupy(stored.id, (free) => this.#claim(free, stored));
  }

  /** Takes note that this node has changed the head of a run. Returns `false` if the run has no slot here. */
  touch(id: string): boolean {
    const slot = this.#taken.get(id);
    if (slot === undefined) return false;
    slot.isTouched = true;
    slot.execution?.refresh();
    return true;
  }

  /** Returns the execution of a run, if its head names this node as the owner. */
  executionOf({ id, head }: StoredHead): Execution | undefined {
    const execution = this.#taken.get(id)?.execution;
    return head.owner !== undefined && execution?.head.owner === head.owner ? execution : undefined;
  }

  /** Resolves when the runs of this moment have been left. */
  async drained(): Promise<void> {
    await Promise.all([...this.#taken.values()].map(({ freed }) => freed));
  }

  /** Takes note that the store responds again. The leases that have ended meanwhile say nothing about their owners. */
  noteEndOfOutage(): void {
    this.#graceEnd = this.#options.parts.system.clock.now() + GRACE;
  }

  /** Aborts all steps, and parks their runs. So other nodes neither wait for the leases nor count a takeover. */
  async handOver(): Promise<void> {
    const { parts: { system: { clock } }, isStopping } = this.#options;
    if (isStopping()) {
      for (const { execution } of this.#taken.values()) execution?.interrupt();
      await waitAtMost(clock, HAND_OVER, this.drained(), { background: false });
    }
    this.#isAbandoned = true;
    for (const { execution } of this.#taken.values()) execution?.abandon();
  }

  #occupy(id: string, work: (slot: Slot) => Promise<void>): boolean {
    if (this.room <= 0 || this.#taken.has(id)) return false;
    const { parts: { log, system: { clock } }, onFree, isStopping } = this.#options;
    const { promise: freed, resolve } = Promise.withResolvers<void>();
    const slot: Slot = { freed };
    this.#taken.set(id, slot);
    void this.#inOwnContext(async (): Promise<void> => {
      try {
        await work(slot).finally(() => slot.endReplay?.());
      } catch (error) {
        log.warn("cannot continue a run now; it is tried again", { run: publicId(id), error });
        slot.isTouched = true;
        if (!isStopping()) await sleep(clock, PAUSE);
      }
      const wasSuspect = this.#suspect === slot;
      if (wasSuspect) {
        this.#suspect = undefined;
        this.#otherSuspects.clear();
      }
      this.#taken.delete(id);
      resolve();
      onFree(slot.isTouched || wasSuspect ? clock.wall() : slot.due);
    });
    return true;
  }

  async #claim(slot: Slot, stored: StoredHead): Promise<void> {
    const { runs, gates, log, system: { clock } } = this.#options.parts;
    if (stored.head.ended !== undefined) return this.#options.onEnded();
    // A node of preview 4 does not know that a run which was retried can be in a queue, and has woken it.
    if (stored.head.queued !== undefined) {
      return void await runs.replace(stored, { ...stored.head, due: undefined });
    }
    if (stored.head.mebibytes !== undefined && slot.endReplay === undefined) {
      return await this.#claimInTurn(slot, stored);
    }
    // If the owner renews its lease meanwhile, the store refuses the claim.
    const grace = stored.head.owner === undefined ? 0 : this.#graceEnd - clock.now();
    if (grace > 0) await sleep(clock, grace);
    if (await gates.beginning(stored.head)) this.#options.onAdmitted();
    const head = this.claimed(stored.head);
    const { takeovers = 0 } = head;
    if (takeovers >= MAX_TAKEOVERS) {
      const reason = `${takeovers} nodes in a row have died or frozen while they worked on the run`;
      const blocked: Head = {
        ...head,
        state: "blocked",
        reason,
        owner: undefined,
        due: undefined,
        takeovers: SUSPECT_TAKEOVERS,
      };
      if (await runs.replace(stored, blocked)) log.error("run blocked", { run: publicId(stored.id), reason });
      return;
    }
    if (takeovers >= SUSPECT_TAKEOVERS) {
      if (this.#hasSuspect()) return void this.#otherSuspects.add(stored.id);
      this.#suspect = slot;
    }
    const sentAt = clock.now();
    const claim = await runs.replace(stored, head);
    // Another node has claimed the run, or a call has changed its head and left it due.
    if (claim === undefined) slot.isTouched = true;
    // With `await`, this function would keep the journal in memory for as long as the steps run.
    else return this.#execute(slot, { claim: { ...claim, sentAt }, ...await this.#read(stored) });
  }

  /** A large journal waits for its turn before the claim. So no lease runs out meanwhile, and another node may take the run. */
  async #claimInTurn(slot: Slot, { id, head }: StoredHead): Promise<void> {
    const { parts: { runs, workflow, system: { clock } }, isStopping } = this.#options;
    slot.endReplay = await this.#replays.take(head.mebibytes!);
    if (isStopping() || this.#isAbandoned) return;
    const stored = await runs.head(id);
    const { due = Infinity, version = Infinity } = stored?.head ?? {};
    if (due <= clock.wall() && version <= workflow.settings.version) await this.#claim(slot, stored!);
    else slot.isTouched = true;
  }

  /** Reads the journal of a run, or only its new facts if this node still has the run's method. */
  async #read({ id, head }: StoredHead): Promise<Omit<ClaimedRun, "claim">> {
    const { runs } = this.#options.parts;
    const parked = this.#parked.take(id);
    const journal = parked?.firstEntry === (head.firstEntry ?? 0) && parked.rewrites === head.rewrites
      ? await runs.journalAfter(id, parked.end)
      : undefined;
    return journal === undefined ? { journal: await runs.journal(id, head) } : { journal, parked };
  }

  #execute(slot: Slot, run: ClaimedRun): Promise<void> {
    return this.#isAbandoned
      ? Promise.resolve()
      : this.#run(slot, new Execution(this.#options, run), run.claim);
  }

  async #run(slot: Slot, execution: Execution, claim: Claim): Promise<void> {
    slot.execution = execution;
    void execution.replayed.then(slot.endReplay);
    if (slot.isTouched) execution.refresh();
    await (this.#options.host.inScope?.(() => execution.run()) ?? execution.run());
    const { parked } = execution;
    if (parked !== undefined) this.#parked.keep(claim.id, parked);
    // The end of a run with a place may have let another run in.
    const hasFreedPlace = claim.head.gate !== undefined && execution.head.ended !== undefined;
    slot.due = hasFreedPlace ? execution.head.ended : execution.head.due;
    if (execution.head.ended !== undefined) wakeParent(this.#options.parts, execution.head);
    const { restart } = execution;
    const { runs, workflow: { settings: { retention } } } = this.#options.parts;
    if (restart !== undefined) await tidyAfterRestart(runs, claim.id, { ...restart, retention });
  }

  /** A run is no longer suspected once it has recorded a fact. */
  #hasSuspect(): boolean {
    const execution = this.#suspect?.execution;
    return this.#suspect !== undefined && (execution === undefined || execution.head.takeovers !== undefined);
  }
}
