/**
 * Helpers with which tests wait in real time for servers, sockets and processes. Where muon controls the time, a test
 * advances a virtual clock instead.
 *
 * @module
 */

import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";

/**
 * The factor by which all real-time limits of tests are multiplied. The variable `MUON_TEST_SLOWNESS` raises it for a
 * machine that is slow or busy.
 */
export const SLOWNESS: number = readSlowness();

/** The longest pause between two checks of a condition, in ms. */
const LONGEST_PAUSE = 20;

/**
 * Returns a real-time limit: `ms` multiplied by {@link SLOWNESS}. Use it for limits that a passing test never reaches,
 * so `ms` can be generous.
 */
export function realLimit(ms: number): number {
  return Math.ceil(ms * SLOWNESS);
}

/** Options of {@link until}. */
export interface UntilOptions {
  /** A description of what the test waits for, used in the error message. @default {the source code of the condition} */
  readonly what?: string;
  /** Returns additional state to show in the error message, such as a program's output. @default {nothing} */
  readonly state?: () => unknown;
  /** Whether an error that the condition throws means "not yet". Otherwise such an error ends the wait. @default {false} */
  readonly despiteErrors?: boolean;
  /** How long to wait, in ms, before {@link realLimit} is applied. @default {60_000} */
  readonly limit?: number;
}

/**
 * Waits until a condition returns a truthy value, and returns that value.
 *
 * @throws {Error} If the limit is reached. The message says what was awaited, and includes the state and the
 *   condition's last error.
 *
 * @example
 * ```ts
 * await until(() => heard.length === 2, { state: () => service.stderr });
 * const entry = await until(() => kv.get("a"), { what: "the restarted server", despiteErrors: true });
 * ```
 */
export async function until<T>(
  condition: () => T | Promise<T>,
  options: UntilOptions = {},
): Promise<NonNullable<T>> {
  const { what: description = String(condition), state, despiteErrors = false } = options;
  const limit = realLimit(options.limit ?? 60_000);
  const deadline = performance.now() + limit;
  let cause: unknown;
  for (let pauseMs = 1;; pauseMs = Math.min(pauseMs + 1, LONGEST_PAUSE)) {
    // Read the time before the check, so that the last check begins after the limit, even if this process was frozen.
    const isLast = performance.now() >= deadline;
    try {
      const value = await condition();
      if (value) return value;
    } catch (error) {
      if (!despiteErrors) throw error;
      cause = error;
    }
    if (isLast) break;
    await sleep(pauseMs);
  }
  const lines = [`Waited ${limit / 1_000} s in vain for ${description}`];
  if (state !== undefined) lines.push(`The last state: ${await state()}`);
  if (cause !== undefined) lines.push(`The last error: ${cause}`);
  throw new Error(lines.join("\n"), cause === undefined ? {} : { cause });
}

function readSlowness(): number {
  let text: string | undefined;
  try {
    text = process.env.MUON_TEST_SLOWNESS;
  } catch {
    // Ignore the error, because users may run a conformance suite on Deno without the permission to read environment
    // variables.
  }
  const slownessFactor = Number(text || 1);
  if (slownessFactor >= 1 && Number.isFinite(slownessFactor)) return slownessFactor;
  throw new RangeError(`MUON_TEST_SLOWNESS must be a number of at least 1, not "${text}"`);
}
