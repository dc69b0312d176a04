/**
 * Exponential backoff.
 *
 * @module
 */

/**
 * Returns a delay that doubles from `first` up to `longest`. It has no jitter: where many processes retry together,
 * multiply it by a random number.
 *
 * @param count Number of the delay, from 1.
 *
 * @example
 * ```ts
 * backoff({ first: 20, longest: 1_000 }, 3); // 80
 * ```
 */
export function backoff(
  { first, longest }: { readonly first: number; readonly longest: number },
  count: number,
): number {
  return Math.min(longest, first * 2 ** (count - 1));
}
