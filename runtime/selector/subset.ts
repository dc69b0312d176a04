/**
 * How many nodes of a service a client calls.
 *
 * @module
 */

/**
 * The default subset size: the number of nodes of each service that a client calls, as long as those nodes are not
 * busy.
 */
export const SUBSET = 20;

/**
 * Checks the size of a subset.
 *
 * @param configured The configured size, or `false` for all nodes. @default {SUBSET}
 * @returns The size; `Infinity` for all nodes.
 * @throws {RangeError} If the size is not a whole number of at least 1.
 *
 * @example
 * ```ts
 * subsetOf(false); // Infinity
 * ```
 */
export function subsetOf(configured: number | false | null | undefined): number {
  if (configured === false) return Infinity;
  const size = configured ?? SUBSET;
  if (Number.isInteger(size) && size > 0) return size;
  throw new RangeError(
    `subset must be a whole number from 1, or false for all nodes: current value is ${size}`,
  );
}
