/**
 * Checks the numbers of a limit, which a program gives once, or through functions for each call.
 *
 * @module
 */

import type { Context } from "../../runtime/base/model/context.ts";
import { valueText } from "../../runtime/base/model/errors.ts";
import type { Invocation } from "../../runtime/base/model/interceptor.ts";
import type { LimitsPerKey } from "./internal/admission.ts";
import { checkInputAfterFailure } from "./internal/key.ts";
import type { RateAndBurst } from "./time_slots.ts";
import { perSecond } from "./written_rate.ts";

/** A number of a limit, or a function that returns it for a call or an event. */
export type PerKey<T, I> = T | ((ctx: Context, input: I) => T | Promise<T>);

/** The checked numbers of a limit, or a function that finds and checks those of one call or event. */
export type LimitNumbers = LimitsPerKey | ((call: Invocation) => Promise<LimitsPerKey>);

/** The options of a limit that are numbers. */
interface NumberOptions {
  readonly rate?: PerKey<number | string, never> | undefined;
  readonly burst?: PerKey<number, never> | undefined;
  readonly concurrency?: PerKey<number, never> | undefined;
}

/** The largest allowed `concurrency`. It is bounded because all leases of a key are in one entry of the store. */
const MAX_CONCURRENCY = 1_000;

/**
 * Checks the numbers that are given at once, and prepares the functions among them.
 *
 * @throws {RangeError} If a number is invalid.
 */
export function limitNumbersOf({ rate, burst, concurrency }: NumberOptions): LimitNumbers {
  const options = [rate, burst, concurrency];
  // Any valid number can stand for a function here, because the function's results are checked for each call.
  const limits = checkedLimits(options.map((option) => typeof option === "function" ? 1 : option));
  if (!options.some((option) => typeof option === "function")) return limits;
  return async (call) => {
    try {
      const numbers = options.map(async (option, index) =>
        typeof option === "function"
          ? checkedResult(index, await option(call.context!, call.input as never))
          : option
      );
      return checkedLimits(await Promise.all(numbers));
    } catch (error) {
      await checkInputAfterFailure(call, error);
      throw error;
    }
  };
}

/** Returns the numbers that apply to a call or an event. */
export function limitsOf(call: Invocation, numbers: LimitNumbers): LimitsPerKey | Promise<LimitsPerKey> {
  return typeof numbers === "function" ? numbers(call) : numbers;
}

/** Refuses the results that look like "no limit" or "no calls". Otherwise an unknown plan would have no limit. */
function checkedResult(index: number, result: unknown): unknown {
  if (result !== undefined && result !== null && result !== 0) return result;
  throw new RangeError(
    `limit: the function of ${
      ["rate", "burst", "concurrency"][index]
    } must return a number above 0: current value is ${result}. ` +
      "Return Infinity for no limit, or throw a MuonError to refuse. An event waits only under a number above 0",
  );
}

function checkedLimits([rate, burst, concurrency]: readonly unknown[]): LimitsPerKey {
  const isOnlyConcurrency = concurrency !== undefined && rate === undefined && burst === undefined;
  return {
    pace: isOnlyConcurrency || rate === Infinity
      ? undefined
      : checkedRate(perSecond({ rate: rate as number, burst: burst as number })),
    concurrency: concurrency === undefined || concurrency === Infinity
      ? undefined
      : checkedConcurrency(concurrency as number),
  };
}

function checkedRate(
  { rate, burst = Math.max(1, rate ?? 1) }: { readonly rate: number | undefined; readonly burst?: number },
): RateAndBurst {
  if (rate === undefined || !(Number.isFinite(rate) && rate > 0)) {
    throw new RangeError(`limit: rate must be above 0 calls a second: current value is ${valueText(rate)}`);
  }
  if (!(Number.isFinite(burst) && burst >= 1)) {
    throw new RangeError(`limit: burst must be at least 1: current value is ${valueText(burst)}`);
  }
  return { rate, burst };
}

function checkedConcurrency(concurrency: number): number {
  if (Number.isInteger(concurrency) && concurrency >= 1 && concurrency <= MAX_CONCURRENCY) return concurrency;
  throw new RangeError(
    `limit: concurrency must be a whole number from 1 to ${MAX_CONCURRENCY}: current value is ${
      valueText(concurrency)
    }`,
  );
}
