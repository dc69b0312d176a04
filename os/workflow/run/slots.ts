/**
 * Claims runs, as many at a time as `concurrency` allows.
 *
 * @module
 */

import { captureContext, type RunInContext } from "../../../runtime/base/system/async_context.ts";
import { sleep, waitAtMost } from "../../../runtime/base/system/clock.ts";
import { wakeParent } from "../internal/dependencies.ts";
import {
  leaseDurationOf,
  MAX_TAKEOVERS,
  type RunRecord,
  type StoredRunRecord,
  SUSPECT_TAKEOVERS,
} from "../store/run_record.ts";
import { RESUMPTION_ID } from "../store/pause_flag.ts";
import { cleanUpAfterRestart } from "../store/restarts.ts";
import { publicId } from "../store/run_id.ts";
import { dueKeyRepairSteps, type DueRun } from "./due_runs.ts";
import { type ClaimedRun, Execution, type ExecutionOptions } from "./execution.ts";
import type { RunClaim } from "./ownership.ts";
import { ParkedRunCache } from "./parked_runs.ts";
import { ReplayBudget } from "./replay_budget.ts";

/** Options of {@link RunSlots}. */
export interface SlotsOptions extends ExecutionOptions {
  /** Called when a slot is free again, with the time at which a run is next due. */
  readonly onFree: (due: number | undefined) => void;
  /** Called when the workflow's limit has admitted further runs. */
  readonly onAdmitted: () => void;
  /** Called if a run that seemed due has ended, and is only waiting to be deleted. */
  readonly onEnded: () => void;
}

interface Slot {
  execution?: Execution;
  /**
   * Whether the run record may have changed without the slot knowing, so that the run may be due when the slot is
   * freed.
   */
  isTouched?: boolean;
  /** When to scan for due runs again after the slot is freed. */
  nextScanAt?: number | undefined;
  /** Frees the capacity that the run's journal takes in the replay budget. */
  endReplay?: () => void;
  readonly freed: Promise<void>;
}

/** How long a slot stays taken after a store failure, in ms. Otherwise the node would retry without a delay. */
const RETRY_DELAY = 1_000;
/** How long other owners get to renew their leases after a store outage, before this node takes over their runs, in ms. */
const OUTAGE_GRACE_PERIOD = 1_000;
/** How long a node tries to park its runs after its shutdown timeout has passed, in ms. */
const HAND_OVER_TIMEOUT = 1_000;

/** The concurrency slots of one workflow on this node. Each taken slot holds a run that the node is executing. */
export class RunSlots {
  readonly #options: SlotsOptions;
  readonly #slotsByRunId = new Map<string, Slot>();
  /**
   * Runs a function in the async context in which the slots were created. A run must not inherit the context of the
   * call that started or woke it.
   */
  readonly #inOwnContext: RunInContext;
  /** The slot of the suspect run: a run that was taken over so often that it may have crashed other nodes. */
  #suspectSlot: Slot | undefined;
  /** The ids of further suspect runs, which wait until the suspect slot is free. */
  readonly #otherSuspects = new Set<string>();
  readonly #parkedRuns = new ParkedRunCache();
  readonly #replayBudget = new ReplayBudget();
  /** Until when this node takes over no run from another owner, on the monotonic clock. */
  #graceEnd = -Infinity;
  #isAbandoned = false;

  constructor(options: SlotsOptions) {
    this.#options = options;
    this.#inOwnContext = captureContext(options.dependencies.system.platform);
  }

  /** The number of free slots, which is how many more runs this node may claim. */
  get freeSlots(): number {
    return this.#options.isStopping()
      ? 0
      : this.#options.dependencies.workflow.settings.concurrency - this.#slotsByRunId.size;
  }

  /** Whether this node is executing no run. */
  get isEmpty(): boolean {
    return this.#slotsByRunId.size === 0;
  }

  /** Whether this node would not claim a run now, even if a slot were free. */
  shouldSkip(id: string): boolean {
    return this.#slotsByRunId.has(id) || (this.#otherSuspects.has(id) && this.#hasSuspect());
  }

  /** Returns the run record with a new claim by this node. */
  withNewClaim(runRecord: RunRecord): RunRecord {
    const { system: { clock }, workflow, owners } = this.#options.dependencies;
    const takeoverCount = runRecord.owner === undefined
      ? runRecord.takeovers
      : (runRecord.takeovers ?? 0) + 1;
    return {
      ...runRecord,
      // A blocked run stays blocked until its replay has succeeded.
      ...runRecord.state === "waiting" && { state: "running", reason: undefined },
      owner: owners.newOwner(),
      due: Math.ceil(clock.wall() + leaseDurationOf({ takeovers: takeoverCount }, workflow.settings.lease)),
      unclaimed: undefined,
      requeued: undefined,
      begun: runRecord.unclaimed ? Math.floor(clock.wall()) : runRecord.begun,
      takeovers: takeoverCount,
    };
  }

  /** Reserves a slot for a run whose start is being committed. Returns `false` if no slot is free. */
  reserve(id: string, starting: Promise<ClaimedRun | undefined>): boolean {
    return this.#occupySlot(id, async (slot) => {
      const claimedRun = await starting;
      if (claimedRun === undefined) slot.isTouched = true;
      else await this.#executeRun(slot, claimedRun);
    });
  }

  /** Claims a run that a scan has found. Returns `false` if there is no slot for it. */
  take(run: DueRun): boolean {
    return this.#occupySlot(run.id, async (slot) => {
      const { dependencies: { runs, limiters }, isStopping, onAdmitted } = this.#options;
      const storedRun = await runs.read(run.id);
      if (storedRun?.runRecord.due === run.time) return await this.#claimRun(slot, storedRun);
      if (run.id === RESUMPTION_ID && limiters.hasRate) {
        await limiters.admitOverdue(isStopping);
        onAdmitted();
      }
      await runs.commit(dueKeyRepairSteps(runs, run.entry, storedRun));
    });
  }

  /**
   * Continues a run, if it is due, after a call to this node has changed its record. Returns `false` if the run is due,
   * but has to wait for a slot.
   */
  wake(storedRun: StoredRunRecord): boolean {
    const { system: { clock }, workflow } = this.#options.dependencies;
    const { owner, due = Infinity, version } = storedRun.runRecord;
    if (this.notifyRecordChanged(storedRun.id)) return true;
    if (owner !== undefined || due > clock.wall() || version > workflow.settings.version) return true;
    return this.#occupySlot(storedRun.id, (freeSlot) => this.#claimRun(freeSlot, storedRun));
  }

  /** Notifies a run's slot that this node has changed the run record. Returns `false` if the run has no slot here. */
  notifyRecordChanged(id: string): boolean {
    const slot = this.#slotsByRunId.get(id);
    if (slot === undefined) return false;
    slot.isTouched = true;
    slot.execution?.refresh();
    return true;
  }

  /** Returns the execution of a run, if its record names this node as the owner. */
  executionOf({ id, runRecord }: StoredRunRecord): Execution | undefined {
    const execution = this.#slotsByRunId.get(id)?.execution;
    return runRecord.owner !== undefined && execution?.runRecord.owner === runRecord.owner
      ? execution
      : undefined;
  }

  /** Resolves when all runs that have a slot now have been released. */
  async drained(): Promise<void> {
    await Promise.all([...this.#slotsByRunId.values()].map(({ freed }) => freed));
  }

  /**
   * Starts a grace period without takeovers, because the store responds again. A lease that expired during the outage
   * does not show that its owner is dead.
   */
  onOutageEnded(): void {
    this.#graceEnd = this.#options.dependencies.system.clock.now() + OUTAGE_GRACE_PERIOD;
  }

  /** Aborts all steps, and parks their runs, so that other nodes neither wait for the leases nor count a takeover. */
  async handOver(): Promise<void> {
    const { dependencies: { system: { clock } }, isStopping } = this.#options;
    if (isStopping()) {
      for (const { execution } of this.#slotsByRunId.values()) execution?.interrupt();
      await waitAtMost(clock, HAND_OVER_TIMEOUT, this.drained(), { background: false });
    }
    this.#isAbandoned = true;
    for (const { execution } of this.#slotsByRunId.values()) execution?.abandon();
  }

  #occupySlot(id: string, work: (slot: Slot) => Promise<void>): boolean {
    if (this.freeSlots <= 0 || this.#slotsByRunId.has(id)) return false;
    const { dependencies: { log, system: { clock } }, onFree, isStopping } = this.#options;
    const { promise: freed, resolve } = Promise.withResolvers<void>();
    const slot: Slot = { freed };
    this.#slotsByRunId.set(id, slot);
    void this.#inOwnContext(async (): Promise<void> => {
      try {
        await work(slot).finally(() => slot.endReplay?.());
      } catch (error) {
        log.warn("cannot continue a run now; it is tried again", { run: publicId(id), error });
        slot.isTouched = true;
        if (!isStopping()) await sleep(clock, RETRY_DELAY);
      }
      const wasSuspect = this.#suspectSlot === slot;
      if (wasSuspect) {
        this.#suspectSlot = undefined;
        this.#otherSuspects.clear();
      }
      this.#slotsByRunId.delete(id);
      resolve();
      onFree(slot.isTouched || wasSuspect ? clock.wall() : slot.nextScanAt);
    });
    return true;
  }

  async #claimRun(slot: Slot, storedRun: StoredRunRecord): Promise<void> {
    const { runs, limiters, pause, log, system: { clock } } = this.#options.dependencies;
    if (storedRun.runRecord.ended !== undefined) return this.#options.onEnded();
    if (await pause.check()) return void (slot.isTouched = true);
    // Put a queued run back to sleep. Its record may be due since eefecb9 has woken it, which did not know that a
    // retried run can be queued.
    if (storedRun.runRecord.queued !== undefined) {
      return void await runs.replace(storedRun, { ...storedRun.runRecord, due: undefined });
    }
    if (storedRun.runRecord.mebibytes !== undefined && slot.endReplay === undefined) {
      return await this.#claimWithinReplayBudget(slot, storedRun);
    }
    // Wait out the grace period. If the owner renews its lease meanwhile, the store refuses this claim.
    const graceLeft = storedRun.runRecord.owner === undefined ? 0 : this.#graceEnd - clock.now();
    if (graceLeft > 0) await sleep(clock, graceLeft);
    if (await limiters.admitNextOnBegin(storedRun.runRecord)) this.#options.onAdmitted();
    const runRecord = this.withNewClaim(storedRun.runRecord);
    const { takeovers = 0 } = runRecord;
    if (takeovers >= MAX_TAKEOVERS) {
      const reason = `${takeovers} nodes in a row have died or frozen while they worked on the run`;
      const blockedRecord: RunRecord = {
        ...runRecord,
        state: "blocked",
        reason,
        owner: undefined,
        due: undefined,
        takeovers: SUSPECT_TAKEOVERS,
      };
      if (await runs.replace(storedRun, blockedRecord)) {
        log.error("run blocked", { run: publicId(storedRun.id), reason });
      }
      return;
    }
    if (takeovers >= SUSPECT_TAKEOVERS) {
      if (this.#hasSuspect()) return void this.#otherSuspects.add(storedRun.id);
      this.#suspectSlot = slot;
    }
    const sentAt = clock.now();
    const claim = await runs.replace(storedRun, runRecord);
    // Another node has claimed the run, or a call has changed its record and left it due.
    if (claim === undefined) slot.isTouched = true;
    // Return without `await`, or this function would keep the journal in memory for as long as the steps run.
    else {return this.#executeRun(slot, {
        claim: { ...claim, sentAt },
        ...await this.#readJournal(storedRun),
      });}
  }

  /**
   * Claims a run with a large journal once the replay budget has capacity. Waiting before the claim means that no lease
   * expires meanwhile, and that another node may take the run.
   */
  async #claimWithinReplayBudget(slot: Slot, { id, runRecord }: StoredRunRecord): Promise<void> {
    const { dependencies: { runs, workflow, system: { clock } }, isStopping } = this.#options;
    slot.endReplay = await this.#replayBudget.take(runRecord.mebibytes!);
    if (isStopping() || this.#isAbandoned) return;
    const storedRun = await runs.read(id);
    const { due = Infinity, version = Infinity } = storedRun?.runRecord ?? {};
    if (due <= clock.wall() && version <= workflow.settings.version) await this.#claimRun(slot, storedRun!);
    else slot.isTouched = true;
  }

  /** Reads the journal of a run, or only its new entries if this node has cached the state of the run's method. */
  async #readJournal({ id, runRecord }: StoredRunRecord): Promise<Omit<ClaimedRun, "claim">> {
    const { runs } = this.#options.dependencies;
    const parkedRun = this.#parkedRuns.take(id);
    const journal =
      parkedRun?.firstEntry === (runRecord.firstEntry ?? 0) && parkedRun.rewrites === runRecord.rewrites
        ? await runs.journalAfter(id, parkedRun.end)
        : undefined;
    return journal === undefined
      ? { journal: await runs.journal(id, runRecord) }
      : { journal, parked: parkedRun };
  }

  #executeRun(slot: Slot, run: ClaimedRun): Promise<void> {
    return this.#isAbandoned
      ? Promise.resolve()
      : this.#run(slot, new Execution(this.#options, run), run.claim);
  }

  async #run(slot: Slot, execution: Execution, claim: RunClaim): Promise<void> {
    slot.execution = execution;
    void execution.replayed.then(slot.endReplay);
    if (slot.isTouched) execution.refresh();
    await (this.#options.host.inScope?.(() => execution.run()) ?? execution.run());
    const { parked } = execution;
    if (parked !== undefined) this.#parkedRuns.keep(claim.id, parked);
    // If a run that held a permit of the limit has ended, scan again now, because another run may have been admitted.
    const hasFreedPermit = claim.runRecord.gate !== undefined && execution.runRecord.ended !== undefined;
    slot.nextScanAt = hasFreedPermit ? execution.runRecord.ended : execution.runRecord.due;
    if (execution.runRecord.ended !== undefined) {
      wakeParent(this.#options.dependencies, { id: claim.id, runRecord: execution.runRecord });
    }
    const { restart } = execution;
    const { runs, workflow: { settings: { retention } } } = this.#options.dependencies;
    if (restart !== undefined) await cleanUpAfterRestart(runs, claim.id, { ...restart, retention });
  }

  /** Whether a suspect run occupies a slot. A run stops being a suspect once it has recorded a journal entry. */
  #hasSuspect(): boolean {
    const execution = this.#suspectSlot?.execution;
    return this.#suspectSlot !== undefined &&
      (execution === undefined || execution.runRecord.takeovers !== undefined);
  }
}
