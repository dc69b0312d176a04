/**
 * Warns about methods whose input, as its schema describes it, no request can deliver.
 *
 * @module
 */

import type { ServiceDefinition } from "../../base/model/definition.ts";
import { hasKey, sharedInputSchema } from "../../base/schema/description.ts";
import { Shape } from "../../base/schema/json_shape.ts";
import type { AnySchema } from "../../base/schema/schema.ts";
import type { Logger } from "../../base/log/log.ts";

const FILE_INPUT_WARNING = "no call can carry a File, so z.file() refuses every upload; use " +
  "z.object({ data: z.instanceof(Uint8Array), name: z.string(), type: z.string() })";
const UNTYPED_INPUT_WARNING =
  "the input of this route has no JSON Schema, so every value of its path, query or form arrives as text";
const NON_OBJECT_INPUT_WARNING =
  "no request to this route can carry the input, as a GET has only the fields of its path and its query; " +
  "make the input an object";

/** Logs a warning for each method of a service whose input no request can deliver as its schema describes it. */
export function warnAboutInputs({ name: service, endpoints }: ServiceDefinition, log: Logger): void {
  for (const { member: method, input, http } of endpoints) {
    if (input === undefined) continue;
    const { schema, note } = sharedInputSchema(input);
    const shape = Shape.of(schema);
    // Search for the key first, because that is much faster than creating the shape of each field.
    if (hasKey(schema, "contentEncoding") && shape.contains(isFileClass)) {
      log.warn(FILE_INPUT_WARNING, { service, method });
    }
    if (http?.startsWith("GET ") && cannotBeObjectOrEmpty(shape)) {
      log.warn(NON_OBJECT_INPUT_WARNING, { service, method, http });
    }
    const isUntyped = note !== undefined && Object.keys(schema).length === 0;
    if (http !== undefined && isUntyped && !takesNothing(input, note)) {
      log.warn(UNTYPED_INPUT_WARNING, { service, method, reason: note });
    }
  }
}

function cannotBeObjectOrEmpty({ isAny, types }: Shape): boolean {
  return !isAny && !types.has("object") && !types.has("null") && !types.has("undefined");
}

function isFileClass({ members }: Shape): boolean {
  return members.some(({ contentEncoding }) => contentEncoding === "binary");
}

/**
 * Whether an input schema is `void` or `undefined`. valibot's converter hides the type of a schema, so the type is read
 * from the converter's error message.
 */
function takesNothing(input: AnySchema, note: string): boolean {
  const type = "type" in input ? input.type : /^The "(\w+)" schema/.exec(note)?.[1];
  return type === "void" || type === "undefined";
}
