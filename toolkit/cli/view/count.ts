/**
 * Formats counts for people to read.
 *
 * @module
 */

/** Formats a number with its noun: `1 event`, `2 events`. */
export function countText(count: number, noun: string, plural: string = `${noun}s`): string {
  return `${count} ${count === 1 ? noun : plural}`;
}
