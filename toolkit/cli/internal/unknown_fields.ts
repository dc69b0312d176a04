/**
 * Refuses the fields of an input that a method does not have. Protobuf and most schemas drop such a field, so a call with
 * a misspelt `dryRun` would be real.
 *
 * @module
 */

import { isPlainObject } from "../../../os/shared/freeze.ts";
import type { Shape } from "../../../runtime/base/schema/json_shape.ts";
import { nearest } from "../../../runtime/base/util/suggest.ts";
import { wrongUse } from "../command.ts";

/**
 * Checks the fields of an input at all depths.
 *
 * @param options `next` is the advice of the error. `path` leads to the value, and ends with a dot.
 * @throws {CommandError} If the schema would drop a field.
 */
export function checkFields(
  value: unknown,
  shape: Shape,
  { next, path = "" }: { readonly next: string; readonly path?: string },
): void {
  if (shape.isAny) return;
  if (Array.isArray(value)) {
    return value.forEach((item, index) =>
      checkFields(item, shape.item(index), { next, path: `${path}${index}.` })
    );
  }
  if (!isPlainObject(value)) return;
  const objectShape = shape.narrowed(value);
  for (const [key, inner] of Object.entries(value)) {
    const innerShape = objectShape.field(key) ?? objectShape.others;
    if (innerShape !== undefined) checkFields(inner, innerShape, { next, path: `${path}${key}.` });
    else if (listsAllFields(objectShape)) {
      const meant = nearest(key, [...objectShape.fields.keys()]);
      throw wrongUse(`The method has no field ${path}${key}${meant ? `; did you mean ${meant}?` : ""}`, next);
    }
  }
}

function listsAllFields({ members }: Shape): boolean {
  const objects = members.filter(({ type }) => [type].flat().includes("object"));
  return objects.length > 0 &&
    objects.every(({ properties, additionalProperties, patternProperties }) =>
      properties !== undefined && !additionalProperties && patternProperties === undefined
    );
}
