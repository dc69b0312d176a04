/**
 * Warns once if runs wait a long time because all concurrency slots of a node are taken.
 *
 * @module
 */

import type { Timer } from "../../../runtime/base/system/clock.ts";
import type { EngineDependencies } from "../internal/dependencies.ts";
import { DueRunScanner } from "./due_runs.ts";
import type { RunSlots } from "./slots.ts";

/**
 * How long a run must have waited for a slot before a warning is logged, in ms. It is also the interval of the checks
 * while all slots are taken.
 */
const SLOT_WAIT_WARNING_THRESHOLD = 30_000;

/** Monitors the concurrency slots of one workflow. It reads the store only while all slots are taken. */
export class SlotWaitMonitor {
  readonly #dependencies: EngineDependencies;
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(dependencies: EngineDependencies) {
    this.#dependencies = dependencies;
  }

  /** Schedules a check if all slots are taken. */
  watch(slots: RunSlots): void {
    if (slots.freeSlots > 0 || this.#isStopped) return;
    const options = { background: true, routine: true };
    this.#timer ??= this.#dependencies.system.clock.after(
      SLOT_WAIT_WARNING_THRESHOLD,
      () => void this.#checkSlotWait(slots),
      options,
    );
  }

  /** Ends the checks. */
  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  async #checkSlotWait(slots: RunSlots): Promise<void> {
    const { runs, log, workflow: { settings: { concurrency, version } }, system: { clock } } =
      this.#dependencies;
    // Ignore errors here, because the worker already reports a store that is down.
    const scan = slots.freeSlots > 0 ? undefined : await new DueRunScanner(runs, clock, version)
      .scan({ capacity: 1, lookaheadMs: 0, shouldSkip: (id) => slots.shouldSkip(id) }).catch((): undefined =>
        undefined
      );
    const waitedMs = clock.wall() - (scan?.due[0]?.time ?? Infinity);
    this.#timer = undefined;
    if (waitedMs < SLOT_WAIT_WARNING_THRESHOLD || this.#isStopped) return this.watch(slots);
    this.stop();
    log.warn(
      "runs wait because all slots of this node are taken; raise the workflow's option concurrency, or add nodes",
      {
        concurrency,
        ms: Math.round(waitedMs),
      },
    );
  }
}
