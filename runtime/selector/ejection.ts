/**
 * Ejection: when nodes that fail get no calls, and for how long.
 *
 * @module
 */

import { checkNames } from "../base/model/policy.ts";
import { backoff } from "../base/util/backoff.ts";

/**
 * When a node is ejected. Fields that are missing have the values of {@link EJECTION}.
 * Source: Envoy's {@link https://www.envoyproxy.io/docs/envoy/latest/intro/arch_overview/upstream/outlier | outlier detection}.
 */
export interface EjectionPolicy {
  /** Failures in a row after which a node is ejected, from 1. @default {3} */
  readonly consecutiveFailures: number;
  /** How long the first time, in ms; each further time twice as long. @default {5000} */
  readonly baseTime: number;
  /** How long at most, in ms. @default {60000} */
  readonly maxTime: number;
}

/** The default policy. */
export const EJECTION: EjectionPolicy = { consecutiveFailures: 3, baseTime: 5_000, maxTime: 60_000 };

/**
 * Completes a policy.
 *
 * @param given `false`: no node is ever ejected. Missing fields have the values of {@link EJECTION}; a missing `maxTime` is
 * at least `baseTime`.
 * @throws {TypeError} If it is not an object, or has an unknown field.
 * @throws {RangeError} If a number is out of range.
 *
 * @example
 * ```ts
 * ejectionOf({ consecutiveFailures: 10 }); // { consecutiveFailures: 10, baseTime: 5000, maxTime: 60000 }
 * ```
 */
export function ejectionOf(given: Partial<EjectionPolicy> | false | null | undefined): EjectionPolicy {
  if (given === false) return { ...EJECTION, consecutiveFailures: Infinity };
  checkNames(given, { names: Object.keys(EJECTION), of: "ejection" });
  const consecutiveFailures = given?.consecutiveFailures ?? EJECTION.consecutiveFailures;
  const baseTime = given?.baseTime ?? EJECTION.baseTime;
  const maxTime = given?.maxTime ?? Math.max(EJECTION.maxTime, baseTime);
  if (!(Number.isInteger(consecutiveFailures) && consecutiveFailures > 0)) {
    throw new RangeError(
      `consecutiveFailures of ejection must be a whole number from 1 (or ejection false, to eject no node): ` +
        `current value is ${consecutiveFailures}`,
    );
  }
  if (!(baseTime > 0 && baseTime <= maxTime && Number.isFinite(maxTime))) {
    throw new RangeError(
      `baseTime of ejection must be above 0 ms, and maxTime finite and no less: current values are ${baseTime} ms and ` +
        `${maxTime} ms`,
    );
  }
  return { consecutiveFailures, baseTime, maxTime };
}

/**
 * The failures in a row of a node, or of one of its methods, and the ejection that they cause. An answer ends the row,
 * and its owner then drops this object. All times are in ms, on the steady clock.
 */
export class Failures {
  /** When the first of the calls began. */
  readonly since: number;
  /** When the ejection ends; 0 if there has been none. */
  until = 0;
  readonly #policy: EjectionPolicy;
  #count = 0;
  #ejections = 0;

  constructor(policy: EjectionPolicy, since: number) {
    this.#policy = policy;
    this.since = since;
  }

  /** Length of the latest ejection. */
  get time(): number {
    const { baseTime, maxTime } = this.#policy;
    return backoff({ first: baseTime, longest: maxTime }, this.#ejections);
  }

  /** Returns whether a call that begins now is the probe. Then the ejection goes on, so that no other call follows. */
  startProbe(now: number): boolean {
    if (this.#ejections === 0 || now < this.until) return false;
    this.until = now + this.time;
    return true;
  }

  /**
   * Counts a failure, and returns whether an ejection begins. Calls that were in flight at an ejection say nothing new.
   *
   * @param call `isProbe`: what {@link Failures.startProbe} returned. `isEnough`: whether this one failure ejects.
   */
  add(now: number, call: { readonly isProbe: boolean; readonly isEnough: boolean }): boolean {
    const { consecutiveFailures } = this.#policy;
    const ejects = this.#ejections > 0
      ? call.isProbe
      : ++this.#count >= consecutiveFailures || (call.isEnough && consecutiveFailures !== Infinity);
    if (!ejects) return false;
    this.#ejections++;
    this.until = now + this.time;
    return true;
  }
}
