/**
 * Finds the types that users only pass to the package, such as most options. These may accept more than they did.
 *
 * @module
 */

import { SymbolFlags } from "typescript/unstable/sync";
import type { Declaration, Graph } from "./graph.ts";

/** Returns the declarations that the exports have only as inputs. */
export function onlyPassed({ exports }: Graph): ReadonlySet<Declaration> {
  const [received, passed] = [new Set<Declaration>(), new Set<Declaration>()];
  const visit = (declaration: Declaration, isPassed: boolean): void => {
    const seen = isPassed ? passed : received;
    if (seen.has(declaration)) return;
    seen.add(declaration);
    for (const { used, isInput } of declaration.uses) visit(used, isPassed !== isInput);
  };
  const all = [...exports.values()];
  for (const value of all.filter(({ flags }) => flags & SymbolFlags.Value)) visit(value, false);
  // Nothing tells how users get a type that no value leads to.
  for (const type of all.filter((each) => !received.has(each) && !passed.has(each))) {
    visit(type, false);
    visit(type, true);
  }
  return passed.difference(received);
}
