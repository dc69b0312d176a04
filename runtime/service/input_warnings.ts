/**
 * Warns about inputs that requests cannot reach as their schema says.
 *
 * @module
 */

import type { ServiceDefinition } from "../model/definition.ts";
import { hasKey, sharedInputSchema } from "../model/schema/description.ts";
import { Shape } from "../model/schema/json_shape.ts";
import type { AnySchema } from "../model/schema/schema.ts";
import type { Logger } from "../system/log.ts";

const NO_FILE = "no call can carry a File, so z.file() refuses every upload; use " +
  "z.object({ data: z.instanceof(Uint8Array), name: z.string(), type: z.string() })";
const ONLY_TEXTS =
  "the input of this route has no JSON Schema, so every value of its path, query or form arrives as text";
const NO_FIELDS =
  "no request to this route can carry the input, as a GET has only the fields of its path and its query; " +
  "make the input an object";

/** Logs a warning for each method of a service that has such an input. */
export function warnAboutInputs({ name: service, endpoints }: ServiceDefinition, log: Logger): void {
  for (const { member: method, input, http } of endpoints) {
    if (input === undefined) continue;
    const { schema, note } = sharedInputSchema(input);
    const shape = Shape.of(schema);
    // Looking for the key is much faster than creating the shape of each field.
    if (hasKey(schema, "contentEncoding") && shape.contains(isFileClass)) {
      log.warn(NO_FILE, { service, method });
    }
    if (http?.startsWith("GET ") && isOnlyValue(shape)) log.warn(NO_FIELDS, { service, method, http });
    const isUntyped = note !== undefined && Object.keys(schema).length === 0;
    if (http !== undefined && isUntyped && !takesNothing(input, note)) {
      log.warn(ONLY_TEXTS, { service, method, reason: note });
    }
  }
}

function isOnlyValue({ isAny, types }: Shape): boolean {
  return !isAny && !types.has("object") && !types.has("null") && !types.has("undefined");
}

function isFileClass({ members }: Shape): boolean {
  return members.some(({ contentEncoding }) => contentEncoding === "binary");
}

/** valibot's converter hides the type of a schema, but names it in its error. */
function takesNothing(input: AnySchema, note: string): boolean {
  const type = "type" in input ? input.type : /^The "(\w+)" schema/.exec(note)?.[1];
  return type === "void" || type === "undefined";
}
