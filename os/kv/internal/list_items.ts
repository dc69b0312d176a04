/**
 * Recognizes the items of a list in another version of that list, in which they may have moved or changed.
 *
 * @module
 */

import { comparisonTextOf, isRecord } from "../stored_value.ts";

/**
 * Returns for each item the index of the candidate that is the same item, or `undefined` if there is none. No candidate
 * is used twice, and an item that is `undefined` is skipped. These rules apply in turn:
 *
 * 1. The two are equal.
 * 2. They share the most values that no other candidate has, such as an id.
 * 3. They have the same index, and share any value.
 *
 * @param takenIndexes The candidates that are known to be other items.
 */
export function pairItems(
  items: readonly unknown[],
  candidates: readonly unknown[],
  takenIndexes: ReadonlySet<number> = new Set(),
): (number | undefined)[] {
  const pairs = items.map((): number | undefined => undefined);
  const freeIndexes = new Set([...candidates.keys()].filter((at) => !takenIndexes.has(at)));
  const pair = (index: number, at: number | undefined): void => {
    if (pairs[index] === undefined && at !== undefined && freeIndexes.delete(at)) pairs[index] = at;
  };

  const indexesByText = Map.groupBy([...freeIndexes].reverse(), (at) => comparisonTextOf(candidates[at]));
  for (const [index, item] of items.entries()) pair(index, indexesByText.get(comparisonTextOf(item))?.pop());

  const ownersByField = Map.groupBy(
    candidates.flatMap((candidate, at) => fieldTextsOf(candidate).map((text) => ({ at, text }))),
    ({ text }) => text,
  );
  const matches = items.flatMap((item, index) => {
    if (pairs[index] !== undefined) return [];
    const owners = fieldTextsOf(item).map((text) => ownersByField.get(text) ?? []);
    const votes = Map.groupBy(owners.filter(({ length }) => length === 1).flat(), ({ at }) => at);
    return Array.from(votes, ([at, { length }]) => ({ index, at, score: 2 * length + Number(at === index) }));
  });
  for (const { index, at } of matches.sort((a, b) => b.score - a.score)) pair(index, at);

  for (const at of [...freeIndexes]) {
    const fields = new Set(fieldTextsOf(candidates[at]));
    if (fieldTextsOf(items[at]).some((text) => fields.has(text))) pair(at, at);
  }
  return pairs;
}

function fieldTextsOf(item: unknown): string[] {
  return isRecord(item) ? Object.entries(item).map(comparisonTextOf) : [];
}
