/**
 * A clock for tests over real sockets, in which muon's own limits must not pass because the machine is busy.
 *
 * @module
 */

import { machineClock } from "../../adapters/machine/clock.ts";
import { system } from "../../preset.ts";
import type { Clock } from "../../runtime/base/system/clock.ts";
import type { System } from "../../runtime/base/system/platform.ts";

/** Time between two readings while nothing else happens, in ms. */
const BEAT = 10;
/** The most that counts of the time between two readings, in ms. */
const LONGEST_STEP = 25;

let lastReading = machineClock.now();
let lost = 0;
let isBeating = false;

/**
 * Returns a real clock that stands still while this process does: when it gets no CPU, or loads a module. Its wall time
 * is the machine's. Each call returns another object, as what is in memory belongs to a clock.
 */
export function runningClock(): Clock {
  if (!isBeating) beat();
  isBeating = true;
  return {
    now,
    wall: machineClock.wall,
    after(ms, callback, options) {
      const due = now() + ms;
      const check = (): void => {
        const left = due - now();
        if (left > 0) timer = machineClock.after(Math.ceil(left), check, options);
        else callback();
      };
      let timer = machineClock.after(ms, check, options);
      return { cancel: () => timer.cancel() };
    },
  };
}

/** Returns the machine with a {@link runningClock}. */
export async function runningSystem(): Promise<System> {
  return { ...await system(), clock: runningClock() };
}

function now(): number {
  const reading = machineClock.now();
  lost += Math.max(0, reading - lastReading - LONGEST_STEP);
  lastReading = reading;
  return reading - lost;
}

function beat(): void {
  now();
  machineClock.after(BEAT, beat);
}
