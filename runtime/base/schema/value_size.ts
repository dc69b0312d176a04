/**
 * Measures a value by its items and fields, which determine the memory that its validation needs.
 *
 * @module
 */

/** The number of items and fields, at any depth, above which a value counts as large. */
export const LARGE_VALUE_SIZE = 1_000;
/**
 * The number of characters or bytes that count as one item. They count because a transformation may turn them into a
 * list.
 */
const CHARACTERS_PER_ITEM = 16;

/**
 * Counts the items and fields of a value, at any depth. Stops soon after the count exceeds `limit`.
 *
 * @param perItem The number of characters or bytes that count as one more item.
 */
export function sizeOf(value: unknown, limit: number, perItem = Infinity): number {
  let size = lengthOf(value) / perItem;
  let pendingContainers: object[] | undefined;
  for (let container = value; isContainer(container); container = pendingContainers?.pop()) {
    const childValues = Array.isArray(container) ? container : childValuesOf(container);
    size += childValues.length;
    if (size > limit) break;
    for (let i = 0; i < childValues.length; i++) {
      const childValue = childValues[i];
      if (typeof childValue === "string") size += childValue.length / perItem;
      else if (isContainer(childValue)) (pendingContainers ??= []).push(childValue);
      else size += lengthOf(childValue) / perItem;
    }
  }
  return size;
}

/** Returns the size of a value, in which long strings and bytes count as several items. Stops counting above `LARGE_VALUE_SIZE`. */
export function weightOf(value: unknown): number {
  return sizeOf(value, LARGE_VALUE_SIZE, CHARACTERS_PER_ITEM);
}

function lengthOf(value: unknown): number {
  return typeof value === "string" ? value.length : ArrayBuffer.isView(value) ? value.byteLength : 0;
}

/** Whether a value has items or fields. Bytes do not count as items. */
export function isContainer(value: unknown): value is object {
  return typeof value === "object" && value !== null && !ArrayBuffer.isView(value);
}

/** Returns the items of a list, a set or a map, or the values of an object's fields. */
export function childValuesOf(value: object): readonly unknown[] {
  return value instanceof Map || value instanceof Set ? [...value] : Object.values(value);
}
