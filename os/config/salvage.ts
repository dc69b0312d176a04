/**
 * Leaves out the changes in the store that do not fit a schema, and keeps the others. The store does not know the schema,
 * so a wrong change must neither block later ones nor stop the next start.
 *
 * @module
 */

import { isPlainObject } from "../freeze.ts";
import type { Layer } from "./sources.ts";
import { isEqual, leaves, type Tree } from "./tree.ts";

/** Returns `base` with what has changed from `before` to `after`. */
export function withChange(base: Layer, before: Layer, after: Layer): Layer {
  const values = changed(base.values, before.values, after.values);
  const now = leaves(after.values);
  const authors = [...leaves(values)].flatMap(([path, value]) => {
    const author = (isEqual(value, now.get(path)) ? after : base).authors?.[path];
    return author === undefined ? [] : [[path, author]];
  });
  return { ...after, values, authors: Object.fromEntries(authors) };
}

/**
 * Returns the newest version that fits, with each later change that fits on top of it. A process that ran all along has the
 * same settings.
 *
 * @param history The versions, the newest first.
 * @returns `undefined` if none fits.
 */
export async function salvage(
  history: readonly Layer[],
  fits: (layer: Layer) => Promise<boolean>,
): Promise<Layer | undefined> {
  let at = 0;
  while (at < history.length && !await fits(history[at]!)) at++;
  let kept = history[at];
  for (; kept !== undefined && at > 0; at--) {
    const next = withChange(kept, history[at]!, history[at - 1]!);
    if (await fits(next)) kept = next;
  }
  return kept;
}

function changed(base: Tree, before: Tree, after: Tree): Tree {
  const [result, old, now] = [base, before, after].map((tree) => new Map(Object.entries(tree)));
  for (const key of new Set([...old!.keys(), ...now!.keys()])) {
    const [own, from, to] = [result!.get(key), old!.get(key), now!.get(key)];
    if (isEqual(from, to)) continue;
    if (to === undefined) result!.delete(key);
    else if (!isPlainObject(to) || !isPlainObject(from)) result!.set(key, to);
    else result!.set(key, changed(isPlainObject(own) ? own : {}, from, to));
  }
  return Object.fromEntries(result!);
}
