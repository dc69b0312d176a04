/**
 * Refuses the fields of an input that a method does not have, for every tool whose callers have no types. Protobuf and
 * most schemas drop such a field, so a call with a misspelt `dryRun` would be real.
 *
 * @module
 */

import { isPlainObject } from "../../os/shared/freeze.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { type Schema, Shape } from "../../runtime/base/schema/json_shape.ts";
import { nearest } from "../../runtime/base/util/suggest.ts";

/** The longest name of a field that an error repeats, in characters. */
const MAX_SHOWN_NAME = 100;

/**
 * Checks the fields of an input at all depths.
 *
 * @param schema The input's schema as the nodes describe it. That of a registry record does not say whether an object
 *   keeps other fields. Without a schema, every input passes.
 * @throws {MuonError} `invalid_argument`, if the schema would drop a field.
 */
export function checkFields(input: unknown, schema: Schema | null | undefined): void {
  if (schema) checkPart(input, Shape.of(schema), "");
}

/** @param path Leads to the value, and ends with a dot. */
function checkPart(value: unknown, shape: Shape, path: string): void {
  if (shape.isAny || shape.members.some((member) => member["x-preprocess"])) return;
  if (Array.isArray(value)) {
    return value.forEach((item, index) => checkPart(item, shape.item(index), `${path}${index}.`));
  }
  if (!isPlainObject(value)) return;
  const objectShape = shape.narrowed(value);
  for (const [key, inner] of Object.entries(value)) {
    const name = key.slice(0, MAX_SHOWN_NAME).toWellFormed();
    const innerShape = objectShape.field(key) ?? objectShape.others;
    if (innerShape !== undefined) checkPart(inner, innerShape, `${path}${name}.`);
    else if (listsAllFields(objectShape)) {
      const meant = nearest(name, [...objectShape.fields.keys()]);
      throw new MuonError(
        "invalid_argument",
        `The method has no field ${path}${name}${meant ? `; did you mean ${meant}?` : ""}`,
        { notProcessed: true },
      );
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
