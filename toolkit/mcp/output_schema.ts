/**
 * Converts a method's output schema to that of an MCP tool.
 *
 * @module
 */

import type { EndpointDescription } from "../../plugin.ts";
import { Shape } from "../../runtime/base/schema/json_shape.ts";
import { mapSchema, type Schema, toJsonRepresentation } from "../../web/openapi/json_schema.ts";

/**
 * Returns the `outputSchema` of a method that returns one object. MCP allows no other type there, and the JSON of a
 * protobuf message differs from its schema.
 *
 * The schema has no rule that a valid output may break, because a client would report a call that has succeeded as
 * failed: libraries disagree about formats and patterns, and another version may have more or fewer fields.
 */
export function toolOutputSchemaOf(described: EndpointDescription | undefined): Schema | undefined {
  const { output, kind = "unary" } = described ?? {};
  const returnsOneValue = kind === "unary" || kind === "client";
  if (!returnsOneValue || output?.type !== "object" || Shape.of(output).isProtobuf) return undefined;
  return mapSchema(
    toJsonRepresentation(output),
    ({ format: _format, pattern: _pattern, required: _required, additionalProperties, oneOf, ...rest }) => ({
      ...rest,
      ...additionalProperties ? { additionalProperties } : {},
      ...oneOf === undefined ? {} : { anyOf: oneOf },
    }),
  );
}
