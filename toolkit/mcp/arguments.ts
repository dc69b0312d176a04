/**
 * Converts a method's input schema to the arguments of an MCP tool. The top level must be a plain object, because the
 * APIs of AI models refuse a whole conversation if one tool's schema is not.
 *
 * @module
 */

import type { EndpointDescription, EndpointRecord } from "../../plugin.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import {
  type Fields,
  fieldsOf,
  isObject,
  isVoid,
  mapSchema,
  resolveSchemaRefs,
  type Schema,
  toJsonRepresentation,
  unionMembersOf,
} from "../../web/openapi/json_schema.ts";
import { checkFields } from "../inspect/unknown_fields.ts";
import { withNativeTypes } from "../../runtime/base/schema/json_input.ts";
import { Shape } from "../../runtime/base/schema/json_shape.ts";
import { schemaOfValueRecord } from "../../web/routing/value_schema.ts";

/** The schema of a tool's arguments, and their conversion to the method's input. */
export interface ToolArguments {
  /** The JSON Schema of the arguments. */
  readonly schema: Schema;
  /**
   * Converts the arguments of a tool call to the method's input.
   *
   * @throws {MuonError} `invalid_argument` if a field is unknown, bytes are not base64, or the items of a stream are
   *   not a list.
   */
  inputOf(args: Schema): unknown;
}

/** Matches the argument names that the APIs of all AI models accept. */
const VALID_ARGUMENT_NAME = /^[\w.-]{1,64}$/;
/** The name under which the whole input schema is added to `$defs`, if the schema refers to itself. */
const SELF_DEFINITION_NAME = "_input";
const NOT_DESCRIBED_NOTICE =
  "The arguments are not described. The tool checks them, and its error says what is wrong.";
/** The fields of a schema that allows anything. */
const ANY_FIELDS: Fields = { properties: new Map(), required: new Set() };
/** The arguments of the tools whose arguments are not the fields of their input. */
const NO_ARGUMENTS: Schema = { type: "object", properties: {} };
const ONLY_INPUT: Schema = { type: "object", properties: { input: {} } };
const ONLY_ITEMS: Schema = { type: "object", properties: { items: {} } };

/**
 * Returns the tool arguments for a method. They are the fields of its input, if possible. Otherwise the whole input is
 * one argument `input`, and a stream is a list `items`.
 */
export function toolArgumentsOf(
  endpoint: EndpointRecord,
  described: EndpointDescription | undefined,
): ToolArguments {
  const originalSchema = described?.input ?? schemaOfValueRecord(endpoint.request);
  const toInput = (value: unknown) => {
    checkFields(value, described?.input);
    return withNativeTypes(Shape.of(originalSchema), value);
  };
  const rootSchema = makeNestable(originalSchema);
  const { $defs, ...input } = rootSchema;
  const asObjectSchema = (schema: Schema) => ({
    ...schema,
    type: "object",
    ...$defs === undefined ? {} : { $defs },
  });
  const { kind } = endpoint.metadata;
  if (kind === "client" || kind === "bidi") {
    return {
      schema: asObjectSchema({ properties: { items: { type: "array", items: input } }, required: ["items"] }),
      inputOf(args) {
        checkFields(args, ONLY_ITEMS);
        const { items = [] } = args;
        if (!Array.isArray(items)) throw new MuonError("invalid_argument", "items must be a list");
        return streamOf(items.map(toInput));
      },
    };
  }
  const isOptional = described?.inputOptional === true;
  if (described?.input && isVoid(described, "input")) {
    return { schema: asObjectSchema({ properties: {} }), inputOf: (args) => checkFields(args, NO_ARGUMENTS) };
  }
  const resolvedSchema = resolveSchemaRefs(input, rootSchema);
  const fields = Object.keys(resolvedSchema).length === 0 ? ANY_FIELDS : fieldsOf(resolvedSchema, rootSchema);
  if (
    fields === undefined || ![...fields.properties.keys()].every((name) => VALID_ARGUMENT_NAME.test(name))
  ) {
    return {
      schema: asObjectSchema({ properties: { input }, ...isOptional ? {} : { required: ["input"] } }),
      inputOf(args) {
        checkFields(args, ONLY_INPUT);
        return toInput(args.input);
      },
    };
  }
  const { anyOf: _any, oneOf: _one, allOf: _all, required: _required, ...rest } = resolvedSchema;
  const isUnknown = fields === ANY_FIELDS && described?.notes?.some((note) => note.startsWith("input: "));
  const description = [
    resolvedSchema.description,
    alternativesOf(resolvedSchema, rootSchema),
    isUnknown && NOT_DESCRIBED_NOTICE,
  ].filter(
    Boolean,
  )
    .join("\n");
  // If the input is optional, pass no input instead of `{}` when `{}` would lack required fields. A schema that could
  // not be converted may also have required fields.
  const omitsEmptyInput = isOptional &&
    (fields.required.size > 0 || fields === ANY_FIELDS && described.notes !== undefined);
  return {
    schema: asObjectSchema({
      ...rest,
      ...description === "" ? {} : { description },
      properties: Object.fromEntries(fields.properties),
      ...fields.required.size === 0 || isOptional ? {} : { required: [...fields.required] },
    }),
    inputOf: (args) => omitsEmptyInput && Object.keys(args).length === 0 ? undefined : toInput(args),
  };
}

/**
 * Rewrites a schema so that its references stay valid when it is nested in another schema. Also gives every array the
 * keyword `items`, which AI models require.
 */
function makeNestable(original: Schema): Schema {
  let refersToItself = false;
  const { $defs, ...root } = mapSchema(toJsonRepresentation(original), (part) => {
    const { $ref, type, items } = part;
    if (type === "array" && !isObject(items)) return { ...part, items: {} };
    if (typeof $ref !== "string" || !$ref.startsWith("#") || $ref.startsWith("#/$defs/")) return part;
    refersToItself = true;
    return { ...part, $ref: `#/$defs/${SELF_DEFINITION_NAME}${$ref.slice(1)}` };
  });
  const definitions = { ...Object($defs), ...refersToItself ? { [SELF_DEFINITION_NAME]: root } : {} };
  return Object.keys(definitions).length === 0 ? root : { ...root, $defs: definitions };
}

/**
 * Returns a sentence that lists which fields of a union belong together, or an empty string if the schema is not such a
 * union.
 */
function alternativesOf(schema: Schema, root: Schema): string {
  const unionMembers = [schema, ...Array.isArray(schema.allOf) ? schema.allOf : []]
    .map((part) => unionMembersOf(resolveSchemaRefs(Object(part), root))).find((choices) =>
      choices !== undefined
    );
  const fieldSets = (unionMembers ?? []).flatMap((choice) => fieldsOf(choice, root) ?? []).map((
    { properties, required },
  ) =>
    Array.from(properties, ([name, field]) => {
      const constantSuffix = isObject(field) && "const" in field ? `=${JSON.stringify(field.const)}` : "";
      return `${name}${required.has(name) ? "" : "?"}${constantSuffix}`;
    }).join(", ")
  );
  return fieldSets.length < 2
    ? ""
    : `Give the arguments of one of these: ${fieldSets.map((set) => `(${set})`).join(" or ")}`;
}

async function* streamOf(items: readonly unknown[]): AsyncGenerator<unknown> {
  yield* items;
}
