/**
 * Pairs the declarations of a release with the current ones, and finds those that have changed.
 *
 * Each export is compared on its own: where it names another export, both sides get the current one. So a break is
 * reported once, and not for all that leads to it. The same holds for a class with private members, because the compiler
 * never takes one declaration of such a class for another. Other private types are compared as parts of what uses them.
 *
 * @module
 */

import type { Declaration, Graph } from "./graph.ts";

/** A released declaration that is compared with its successor. */
export interface Change {
  /** The name of the export, such as `muon/os Query`, or of a private class. */
  readonly name: string;
  readonly released: Declaration;
  readonly current: Declaration;
}

/** How the current declarations follow from the released ones. */
export interface Succession {
  /** The released declarations that the comparison replaces with current ones. */
  readonly shared: ReadonlyMap<Declaration, Declaration>;
  readonly changes: readonly Change[];
  /** The names of the exports without a successor. */
  readonly gone: readonly string[];
}

/** Whether a declaration is a class that users cannot implement, as it has private members. */
export function isNominal({ text }: Declaration): boolean {
  return /^ {4}(?:#private;|(?:private|protected) (?!constructor\())/m.test(text);
}

/** Returns what has become of the declarations of a release. */
export function successionOf(release: Graph, today: Graph): Succession {
  const compared: Change[] = [];
  const gone: string[] = [];
  for (const [name, released] of release.exports) {
    const current = today.exports.get(name);
    if (current === undefined) gone.push(name);
    else if (!compared.some((pair) => pair.released === released && pair.current === current)) {
      compared.push({ name, released, current });
    }
  }
  const shared = new Map(compared.toReversed().map(({ released, current }) => [released, current]));
  const byName = Map.groupBy(today.all, ({ name }) => name);
  const unchanged = new Set<Declaration>();
  for (const released of release.all.filter((each) => !shared.has(each))) {
    const current = likeliest(released, byName.get(released.name) ?? []);
    if (current === undefined) continue;
    shared.set(released, current);
    if (isNominal(released)) compared.push({ name: `class ${released.name}`, released, current });
    else unchanged.add(released);
  }

  const isSame = (released: Declaration, current: Declaration): boolean =>
    released.text === current.text &&
    released.uses.every(({ used }, at) => shared.get(used) === current.uses[at]?.used);
  // A private type has changed if one that it uses has, and types may use each other.
  for (let before = Infinity; unchanged.size < before;) {
    before = unchanged.size;
    for (const released of unchanged) {
      if (isSame(released, shared.get(released)!)) continue;
      unchanged.delete(released);
      shared.delete(released);
    }
  }
  return { shared, gone, changes: compared.filter(({ released, current }) => !isSame(released, current)) };
}

/** Files move, so the text decides. A wrong choice hides no break: the types that use this one count as changed. */
function likeliest(released: Declaration, namesakes: readonly Declaration[]): Declaration | undefined {
  const lines = new Set(released.text.split("\n"));
  const score = ({ text }: Declaration): number => lines.intersection(new Set(text.split("\n"))).size;
  return namesakes.toSorted((a, b) => score(b) - score(a))[0];
}
