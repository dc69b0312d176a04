/**
 * What a row measures, and how it is compared with the row's goal.
 *
 * @module
 */

/** The result of a row. Times are in seconds, and `null` means that it did not happen while the row waited. */
export interface Figures {
  /** The number of calls that were made. */
  readonly calls?: number;
  readonly failed?: number;
  /** How many of the failed calls were idempotent. */
  readonly failedIdempotent?: number;
  /** From the fault to the beginning of the last call that failed. */
  readonly lastFailure?: number;
  /** From the repair to the node's first answer. */
  readonly back?: number | null;
  /** From the fault until both ends of a stream know of it. */
  readonly known?: number | null;
  /** In MB/s. */
  readonly speed?: number;
  /** One error of each kind. */
  readonly errors?: readonly string[];
}

/** The most that each figure may be. A time is compared in whole seconds. */
export type Goal = Readonly<Partial<Record<"failed" | "failedIdempotent" | "back" | "known", number>>>;

/** Returns a sentence for each figure that misses its goal. */
export function misses(figures: Figures, goal: Goal): string[] {
  return Object.entries(goal).flatMap(([name, most]) => {
    const value = figures[name as keyof Goal] ?? Infinity;
    return Math.round(value) <= most ? [] : [`${name} is ${value}, and may be at most ${most}`];
  });
}
