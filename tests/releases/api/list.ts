/**
 * The list of public names. Each line has a place and some of its names: `flags service: broker registry`. Lines are
 * only added, so a line that a diff removes is a break.
 *
 * @module
 */

import type { Type } from "typescript/unstable/sync";
import type { Declarations, Names } from "./declarations.ts";

/** Names by place. */
export type List = Map<string, Set<string>>;

const WIDTH = 110;

/** Adds names to a place. */
export function add(list: List, place: string, names: Iterable<string>): void {
  for (const name of names) list.set(place, (list.get(place) ?? new Set()).add(name));
}

/** Reads a list from its lines. */
export function parseList(lines: readonly string[]): List {
  const list: List = new Map();
  for (const line of lines) {
    const colon = line.indexOf(": ");
    if (colon < 0) throw new SyntaxError(`A line of the list has no place: ${line}`);
    add(list, line.slice(0, colon), line.slice(colon + 2).split(" "));
  }
  return list;
}

/** Returns the lines for the names that `list` has and `other` lacks. `f(2)` stands for `f(1)` and `f`, too. */
export function difference(list: List, other: List): string[] {
  return [...list].flatMap(([place, names]) => {
    const known = [...other.get(place) ?? []];
    const implied = new Set([...known, ...[...known, ...names].flatMap(impliedBy)]);
    const lines: string[] = [];
    for (const name of [...names.difference(implied)].sort()) {
      const fits = lines.length > 0 && lines.at(-1)!.length + name.length < WIDTH;
      lines.push(`${fits ? lines.pop() : `${place}:`} ${name}`);
    }
    return lines;
  });
}

function impliedBy(name: string): string[] {
  const [, base = "", count = 0] = /^(.+)\((\d+)\)$/.exec(name) ?? [];
  return Array.from({ length: Number(count) }, (_, at) => at === 0 ? base : `${base}(${at})`);
}

/**
 * Returns all names that can be reached from the exports. A place is the way there, `types muon MeshOptions tls`, so
 * private types may be renamed. A type appears where `listed` has it, or else at the shortest way to it.
 *
 * @param exports The exports, by their places.
 */
export function declaredNames(
  declarations: Declarations,
  { exports, listed }: { readonly exports: ReadonlyMap<string, Names>; readonly listed: List },
): List {
  const places = new Map(exports);
  const seen = new Set<Type>();
  const membersOf = (types: readonly Type[]): Names => {
    const all: Names = new Map();
    for (const type of new Set(types)) {
      seen.add(type);
      for (const [name, next] of declarations.membersOf(type)) {
        all.set(name, [...all.get(name) ?? [], ...next]);
      }
    }
    return all;
  };
  for (const place of listed.keys()) {
    const [kind, entry, ...way] = place.split(" ");
    const start = exports.get(`${kind} ${entry}`);
    if (start !== undefined) {
      places.set(
        place,
        way.reduce((names, step) => membersOf(names.get(step) ?? []), start),
      );
    }
  }
  const list: List = new Map();
  for (const [place, names] of places) {
    add(list, place, names.keys());
    for (const [name, types] of names) {
      if (types.some((type) => !seen.has(type) && declarations.membersOf(type).size > 0)) {
        places.set(`${place} ${name}`, membersOf(types));
      }
    }
  }
  return list;
}
