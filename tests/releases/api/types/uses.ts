/**
 * Two uses of a type that can break although each of its versions is assignable to the other: `ids.map(f)` if `f` gets
 * a second, optional parameter, and `interface A extends B` if `B` becomes a union.
 *
 * @module
 */

import { type Checker, SignatureKind, type Type } from "typescript/unstable/sync";

/** The type of what `map` and `forEach` take, for any item. */
export const CALLBACK = "(item: never, index: number, all: never[]) => unknown";

/** How many members and results are followed. A generic type can lead to new types without end. */
const MAX_DEPTH = 6;

/**
 * Returns the uses that a type and its parts no longer allow.
 *
 * @param types `callback` is the type of {@link CALLBACK}.
 */
export function lostUses(
  checker: Checker,
  types: { readonly released: Type; readonly current: Type; readonly callback: Type },
): string[] {
  const lost: string[] = [];
  const seen = new Set<string>();
  const open: [Type | undefined, Type | undefined, string[]][] = [[types.released, types.current, []]];
  for (const [before, after, path] of open) {
    if (before === undefined || after === undefined || before === after || path.length > MAX_DEPTH) continue;
    const [released, current] = [checker.getNonNullableType(before)!, checker.getNonNullableType(after)!];
    const pair = `${released.id} ${current.id}`;
    if (seen.has(pair) || !(released.isObjectType() || released.isIntersectionType())) continue;
    seen.add(pair);
    const subject = path.length === 0 ? "It" : `'${path.join("").replace(/^\./, "")}'`;
    if (current.isUnionType()) lost.push(`${subject} is now a union, which an interface cannot extend.`);
    if (
      checker.isTypeAssignableTo(released, types.callback) &&
      !checker.isTypeAssignableTo(current, types.callback)
    ) lost.push(`${subject} is no longer assignable to '${CALLBACK}', so it cannot be passed to map.`);

    const members = new Map(checker.getPropertiesOfType(current).map((member) => [member.name, member]));
    for (const member of checker.getPropertiesOfType(released)) {
      const successor = members.get(member.name);
      // What both have from one declaration is a library's, or is compared on its own.
      if (successor === undefined || successor === member) continue;
      open.push([checker.getTypeOfSymbol(member), checker.getTypeOfSymbol(successor), [
        ...path,
        `.${member.name}`,
      ]]);
    }
    const [was, is] = [released, current].map((type) =>
      checker.getSignaturesOfType(type, SignatureKind.Call)
    );
    if (was!.length !== 1 || is!.length !== 1) continue;
    open.push([checker.getReturnTypeOfSignature(was![0]!), checker.getReturnTypeOfSignature(is![0]!), [
      ...path,
      "()",
    ]]);
  }
  return lost;
}
