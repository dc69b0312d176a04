/**
 * The required members of the types that users can implement, fake or pass. A new required member breaks their code.
 *
 * The list has them as `required types muon Topic: {name,schema}`. A place with several types, such as a union, has a
 * pair of braces for each type. So a new alternative is no break.
 *
 * @module
 */

import type { Declarations, Names, Shape } from "./declarations.ts";
import { add, type List } from "./list.ts";

/** How the places of required members begin. */
export const REQUIRED = "required ";

/** The object types at each place of required members. */
export type Shapes = ReadonlyMap<string, readonly Shape[]>;

/** Returns the shapes of exported types, of parameters, and of all types that these lead to. */
export function shapesAt(
  declarations: Declarations,
  { exports, places }: { readonly exports: ReadonlyMap<string, Names>; readonly places: Iterable<string> },
): Shapes {
  const shapes = new Map<string, Shape[]>();
  for (const place of places) {
    const [kind, entry, exported = "", ...way] = place.split(" ");
    // Only muon creates a result whose type has no public name.
    if (kind === "values" && !place.includes("(")) continue;
    const types = way.reduce(
      (outer, step) => [...new Set(outer.flatMap((type) => declarations.membersOf(type).get(step) ?? []))],
      exports.get(`${kind} ${entry}`)?.get(exported) ?? [],
    );
    shapes.set(REQUIRED + place, types.flatMap((type) => declarations.shapeOf(type) ?? []));
  }
  return shapes;
}

/** Returns the required members as the list has them. */
export function requiredMembers(shapes: Shapes): List {
  const list: List = new Map();
  for (const [place, found] of shapes) {
    add(list, place, found.map(({ required }) => `{${[...required].sort().join()}}`));
  }
  return list;
}

/** Returns the members that a value with the listed members now lacks. */
export function newlyRequired(shapes: Shapes, listed: List): List {
  const list: List = new Map();
  for (const [place, found] of shapes) {
    for (const braces of listed.get(place) ?? []) {
      const given = new Set(braces.match(/[^{,}]+/g));
      const [fewest = []] = found.filter(({ members }) => given.isSubsetOf(members))
        .map(({ required }) => required.difference(given))
        .sort((a, b) => a.size - b.size);
      add(list, place, fewest);
    }
  }
  return list;
}
