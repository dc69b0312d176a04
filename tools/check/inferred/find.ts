/**
 * Finds the types that an entry of the package yields, and that a user's declaration file cannot name.
 *
 * The compiler names a type through any entry that exports it and that the user's program has loaded. So most entries load a
 * companion, such as `muon/inferred/os`, which exports the types that nobody needs to import by hand.
 *
 * @module
 */

import { resolve } from "node:path";
import { SymbolFlags } from "typescript/sync";
import type { Entries } from "../../releases.ts";
import type { Declaration, Graph } from "./graph.ts";

/** The companion of the entries that start services. */
const CORE = "muon/inferred";
/** A program with services imports one of these. */
const MAIN_ENTRIES = ["muon", "muon/edge"];
/** A page imports no main entry. */
const PAGE_ENTRIES = ["muon/contract", "muon/browser", "muon/browser/sockets", "muon/query"];

/** The companions by the entries that load them. Any other entry exports the few types that it needs itself. */
export const COMPANIONS: ReadonlyMap<string, string> = new Map([
  ["muon", CORE],
  ["muon/edge", CORE],
  ["muon/contract", "muon/inferred/contract"],
  ["muon/browser", "muon/inferred/browser"],
  ["muon/browser/sockets", "muon/inferred/browser"],
  ["muon/query", "muon/inferred/browser"],
  ["muon/os", "muon/inferred/os"],
  ["muon/os/services", "muon/inferred/os"],
  ["muon/protobuf", "muon/inferred/protobuf"],
  ["muon/gateway", "muon/inferred/gateway"],
  ["muon/web", "muon/inferred/gateway"],
  ["muon/testing", "muon/inferred/testing"],
]);

/** Returns the types that lack an export, by the entry that should have it. */
export function findUnnamed({ exports }: Graph, entries: Entries): Map<string, Set<Declaration>> {
  const byEntry = Map.groupBy(exports, ([name]) => name.split(" ")[0]!);
  const exportsOf = (entry: string): Declaration[] =>
    byEntry.get(entry)?.map(([, exported]) => exported) ?? [];
  const unnamed = new Map<string, Set<Declaration>>();
  const has = (entry: string, type: Declaration): boolean =>
    exportsOf(entry).includes(type) || unnamed.get(entry)?.has(type) === true;
  const entryAt = new Map([...entries].map(([entry, file]) => [resolve(file).toLowerCase(), entry]));
  // The file that declares a type is always loaded.
  const isInEntry = (type: Declaration): boolean =>
    has(entryAt.get(resolve(type.file).toLowerCase()) ?? "", type);
  const companions = new Set(COMPANIONS.values());
  // The main entries come first, as the others rely on their companion.
  for (const entry of new Set([...MAIN_ENTRIES, ...byEntry.keys()])) {
    if (companions.has(entry)) continue;
    const home = COMPANIONS.get(entry) ?? entry;
    for (const type of yieldedBy(exportsOf(entry)).filter(needsName)) {
      if (isInEntry(type) || has(entry, type) || has(home, type)) continue;
      const isForServices = !PAGE_ENTRIES.includes(entry);
      if (isForServices && (has(CORE, type) || MAIN_ENTRIES.every((main) => has(main, type)))) continue;
      const place = isForServices && MAIN_ENTRIES.some((main) => has(main, type)) ? CORE : home;
      unnamed.getOrInsert(place, new Set()).add(type);
    }
  }
  return unnamed;
}

/** Returns all that users can get from some exports: results, members, and the parameters of their own callbacks. */
function yieldedBy(exported: readonly Declaration[]): Declaration[] {
  const [outputs, inputs] = [new Set<Declaration>(), new Set<Declaration>()];
  const visit = (declaration: Declaration, isInput: boolean): void => {
    const seen = isInput ? inputs : outputs;
    if (seen.has(declaration)) return;
    seen.add(declaration);
    for (const use of declaration.uses) {
      // Users call only the constructors of the classes that they import.
      if (!use.isInConstructor || !isInput && exported.includes(declaration)) {
        visit(use.used, isInput !== use.isInput);
      }
    }
  };
  for (const declaration of exported) visit(declaration, false);
  return [...outputs];
}

/** The compiler writes out the type of a value, and an alias that its file does not export. */
function needsName({ flags, statements }: Declaration): boolean {
  if (flags & (SymbolFlags.Interface | SymbolFlags.Class)) return true;
  return (flags & SymbolFlags.TypeAlias) !== 0 &&
    statements.some((one) => one.getText().startsWith("export "));
}
