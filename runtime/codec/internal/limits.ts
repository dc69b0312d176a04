/**
 * Helpers that the codecs share.
 *
 * @module
 */

/**
 * Checks a depth limit, and returns it.
 *
 * @throws {RangeError} If it is not a whole number from 1 to 1,000. The codecs' checks recurse that deep.
 */
export function checkMaxDepth(maxDepth: number): number {
  if (!Number.isInteger(maxDepth) || maxDepth < 1 || maxDepth > 1_000) {
    throw new RangeError(
      `Codec's maxDepth must be a whole number from 1 to 1000: current value is ${maxDepth}`,
    );
  }
  return maxDepth;
}
