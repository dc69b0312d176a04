/**
 * Warns once if runs wait long because all slots of a node are taken. Such a wait has no other sign: the runs count as running.
 *
 * @module
 */

import type { Timer } from "../../../runtime/system/clock.ts";
import type { EngineParts } from "../parts.ts";
import { DueRuns } from "./due_runs.ts";
import type { Slots } from "./slots.ts";

/** A wait of this length is reported, in ms. A node whose slots are all taken also checks at this interval. */
const LONG_WAIT = 30_000;

/** Watches the slots of one workflow. It reads the store only while all of them are taken. */
export class SlotWaits {
  readonly #parts: EngineParts;
  #timer: Timer | undefined;
  #isOver = false;

  constructor(parts: EngineParts) {
    this.#parts = parts;
  }

  /** Schedules a check if all slots are taken. */
  watch(slots: Slots): void {
    if (slots.room > 0 || this.#isOver) return;
    const options = { background: true, routine: true };
    this.#timer ??= this.#parts.system.clock.after(LONG_WAIT, () => void this.#check(slots), options);
  }

  /** Ends the checks. */
  stop(): void {
    this.#isOver = true;
    this.#timer?.cancel();
  }

  async #check(slots: Slots): Promise<void> {
    const { runs, log, workflow: { settings: { concurrency, version } }, system: { clock } } = this.#parts;
    // The worker reports a store that is down.
    const look = slots.room > 0 ? undefined : await new DueRuns(runs, clock, version)
      .look({ room: 1, ahead: 0, skips: (id) => slots.skips(id) }).catch((): undefined => undefined);
    const waited = clock.wall() - (look?.due[0]?.time ?? Infinity);
    this.#timer = undefined;
    if (waited < LONG_WAIT || this.#isOver) return this.watch(slots);
    this.stop();
    log.warn(
      "runs wait because all slots of this node are taken; raise the workflow's option concurrency, or add nodes",
      {
        concurrency,
        ms: Math.round(waited),
      },
    );
  }
}
