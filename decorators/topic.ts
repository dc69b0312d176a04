/**
 * A topic with the schema of its events.
 *
 * @module
 */

import type { Topic } from "../runtime/base/model/context.ts";
import { checkTopicName } from "../runtime/base/model/definition.ts";
import { isSchema, schemaProblem, type StandardSchemaV1 } from "../runtime/base/schema/schema.ts";

/**
 * Creates a topic with a schema for its events. `@Subscribe` and `publish` are checked against it.
 *
 * @param name Name of the topic: 1 to 255 visible characters without a space.
 * @param schema Schema of the events, of any Standard Schema library.
 * @throws {TypeError} If the name or the schema is invalid. The message names the value.
 *
 * @example
 * ```ts
 * export const userCreated = topic("user.created", z.object({ id: z.string() }));
 * ```
 */
export function topic<S extends StandardSchemaV1>(name: string, schema: S): Topic<S> {
  checkTopicName(name);
  if (!isSchema(schema)) {
    throw new TypeError(
      `Topic "${name}" must have a Standard Schema (zod 4.2 or later, valibot, arktype): current value is ${typeof schema}; ` +
        `for events without one, use the name alone; for a protobuf message, use message(…) of @muon/muon/protobuf`,
    );
  }
  const problem = schemaProblem({ schema }, "schema");
  if (problem !== undefined) throw new TypeError(`Topic "${name}": ${problem}`);
  return Object.freeze({ name, schema });
}
