/**
 * Leaves out the changes in the store that do not fit a schema, and keeps the others. The store does not know the
 * schema, so it accepts wrong changes. Those must neither block later changes nor stop the next start.
 *
 * @module
 */

import { isPlainObject } from "../../shared/freeze.ts";
import type { Layer } from "./sources.ts";
import { isEqual, leaves, type Tree } from "../tree.ts";

/** Applies the difference between `before` and `after` to `base`, and returns the result. */
export function withChange(base: Layer, before: Layer, after: Layer): Layer {
  const values = applyDifference(base.values, before.values, after.values);
  const afterLeaves = leaves(after.values);
  const authors = [...leaves(values)].flatMap(([path, value]) => {
    const author = (isEqual(value, afterLeaves.get(path)) ? after : base).authors?.[path];
    return author === undefined ? [] : [[path, author]];
  });
  return { ...after, values, authors: Object.fromEntries(authors) };
}

/**
 * Returns the newest version that fits the schema, plus each later change that fits on top of it. The result equals the
 * settings of a process that has been running all along.
 *
 * @param history The versions, the newest first.
 * @returns `undefined` if no version fits.
 */
export async function salvage(
  history: readonly Layer[],
  fits: (layer: Layer) => Promise<boolean>,
): Promise<Layer | undefined> {
  let index = 0;
  while (index < history.length && !await fits(history[index]!)) index++;
  let salvagedLayer = history[index];
  for (; salvagedLayer !== undefined && index > 0; index--) {
    const candidateLayer = withChange(salvagedLayer, history[index]!, history[index - 1]!);
    if (await fits(candidateLayer)) salvagedLayer = candidateLayer;
  }
  return salvagedLayer;
}

function applyDifference(base: Tree, before: Tree, after: Tree): Tree {
  const [result, beforeEntries, afterEntries] = [base, before, after].map((tree) =>
    new Map(Object.entries(tree))
  );
  for (const key of new Set([...beforeEntries!.keys(), ...afterEntries!.keys()])) {
    const [baseValue, beforeValue, afterValue] = [
      result!.get(key),
      beforeEntries!.get(key),
      afterEntries!.get(key),
    ];
    if (isEqual(beforeValue, afterValue)) continue;
    if (afterValue === undefined) result!.delete(key);
    else if (!isPlainObject(afterValue) || !isPlainObject(beforeValue)) result!.set(key, afterValue);
    else {result!.set(
        key,
        applyDifference(isPlainObject(baseValue) ? baseValue : {}, beforeValue, afterValue),
      );}
  }
  return Object.fromEntries(result!);
}
