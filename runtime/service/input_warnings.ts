/**
 * Warns about inputs that requests cannot reach as their schema says.
 *
 * @module
 */

import type { ServiceDefinition } from "../model/definition.ts";
import { Shape } from "../model/schema/json_shape.ts";
import { type AnySchema, jsonSchema } from "../model/schema/schema.ts";
import type { Logger } from "../system/log.ts";

const NO_FILE = "no call can carry a File, so z.file() refuses every upload; use " +
  "z.object({ data: z.instanceof(Uint8Array), name: z.string(), type: z.string() })";
const ONLY_TEXTS =
  "the input of this route has no JSON Schema, so every value of its path, query or form arrives as text";

/** Logs a warning for each method of a service that has such an input. */
export function warnAboutInputs({ name: service, endpoints }: ServiceDefinition, log: Logger): void {
  for (const { member: method, input, http } of endpoints) {
    if (input === undefined) continue;
    const { schema, note } = jsonSchema(input, "input");
    if (Shape.of(schema).contains(isFileClass)) log.warn(NO_FILE, { service, method });
    const isUntyped = note !== undefined && Object.keys(schema).length === 0;
    if (http !== undefined && isUntyped && !takesNothing(input, note)) {
      log.warn(ONLY_TEXTS, { service, method, reason: note });
    }
  }
}

function isFileClass({ members }: Shape): boolean {
  return members.some(({ contentEncoding }) => contentEncoding === "binary");
}

/** valibot's converter hides the type of a schema, but names it in its error. */
function takesNothing(input: AnySchema, note: string): boolean {
  const type = "type" in input ? input.type : /^The "(\w+)" schema/.exec(note)?.[1];
  return type === "void" || type === "undefined";
}
