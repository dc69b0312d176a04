/**
 * Positions in a topic of Kafka: the next offset of each partition, as `3.0.12`.
 *
 * @module
 */

/** Returns a position. */
export function writePosition(offsets: readonly number[]): string {
  return offsets.join(".");
}

/**
 * Returns the offsets of a position. Partitions that were added since begin at 0.
 *
 * @throws {TypeError} If it is no position of a topic with that many partitions.
 */
export function readPosition(position: string, partitions: number): number[] {
  const offsets = position.split(".", partitions + 1);
  if (offsets.length <= partitions && offsets.every((offset) => /^\d{1,15}$/.test(offset))) {
    return Array.from({ length: partitions }, (_, index) => Number(offsets[index] ?? 0));
  }
  throw new TypeError(
    `"${position}" is not a position of this topic on the kafka broker: take one from an event that was read`,
  );
}
