/**
 * Formats and parses positions in a Kafka topic. A position lists the next offset of each partition, such as `3.0.12`.
 *
 * @module
 */

/** Formats the next offset of each partition as a position. */
export function writePosition(offsets: readonly number[]): string {
  return offsets.join(".");
}

/**
 * Parses a position into one offset for each partition. Partitions that were added after the position was written begin
 * at 0.
 *
 * @throws {TypeError} If the text is not a valid position for a topic with that many partitions.
 */
export function readPosition(position: string, partitionCount: number): number[] {
  const offsets = position.split(".", partitionCount + 1);
  if (offsets.length <= partitionCount && offsets.every((offset) => /^\d{1,15}$/.test(offset))) {
    return Array.from({ length: partitionCount }, (_, index) => Number(offsets[index] ?? 0));
  }
  throw new TypeError(
    `"${position}" is not a position of this topic on the kafka broker: take one from an event that was read`,
  );
}
