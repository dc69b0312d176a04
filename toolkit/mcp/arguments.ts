/**
 * The input of a method as the arguments of a tool. The APIs of models refuse a whole conversation if one tool's schema
 * is no plain object at its top.
 *
 * @module
 */

import type { EndpointDescription, EndpointRecord } from "../../plugin.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import {
  choicesOf,
  type Fields,
  fieldsOf,
  isObject,
  isVoid,
  jsonForm,
  mapSchema,
  resolved,
  type Schema,
} from "../../web/openapi/json_schema.ts";
import { withNativeTypes } from "../../runtime/model/schema/json_input.ts";
import { Shape } from "../../runtime/model/schema/json_shape.ts";
import { schemaOf } from "../../web/routing/value_schema.ts";

/** The arguments of a tool. */
export interface Arguments {
  /** Their JSON Schema. */
  readonly schema: Schema;
  /**
   * Returns the input of the method.
   *
   * @throws {MuonError} `invalid_argument` if bytes are not base64, or a stream is no list.
   */
  inputOf(given: Schema): unknown;
}

/** Names of arguments that the APIs of all models accept. */
const NAME = /^[\w.-]{1,64}$/;
/** Name of the whole input in `$defs`, if it refers to itself. */
const SELF = "_input";
const NOT_DESCRIBED =
  "The arguments are not described. The tool checks them, and its error says what is wrong.";
/** The fields of a schema that allows anything. */
const ANY_FIELDS: Fields = { properties: new Map(), required: new Set() };

/** Returns the arguments for a method: the fields of its input, else the input as `input`, or a stream as `items`. */
export function argumentsOf(endpoint: EndpointRecord, described: EndpointDescription | undefined): Arguments {
  const original = described?.input ?? schemaOf(endpoint.request);
  const typed = (value: unknown) => withNativeTypes(Shape.of(original), value);
  const root = portable(original);
  const { $defs, ...input } = root;
  const whole = (schema: Schema) => ({ ...schema, type: "object", ...$defs === undefined ? {} : { $defs } });
  const { kind } = endpoint.metadata;
  if (kind === "client" || kind === "bidi") {
    return {
      schema: whole({ properties: { items: { type: "array", items: input } }, required: ["items"] }),
      inputOf({ items = [] }) {
        if (!Array.isArray(items)) throw new MuonError("invalid_argument", "items must be a list");
        return streamOf(items.map(typed));
      },
    };
  }
  const isOptional = described?.inputOptional === true;
  if (described?.input && isVoid(described, "input")) {
    return { schema: whole({ properties: {} }), inputOf: () => undefined };
  }
  const top = resolved(input, root);
  const fields = Object.keys(top).length === 0 ? ANY_FIELDS : fieldsOf(top, root);
  if (fields === undefined || ![...fields.properties.keys()].every((name) => NAME.test(name))) {
    return {
      schema: whole({ properties: { input }, ...isOptional ? {} : { required: ["input"] } }),
      inputOf: (given) => typed(given.input),
    };
  }
  const { anyOf: _any, oneOf: _one, allOf: _all, required: _required, ...rest } = top;
  const isUnknown = fields === ANY_FIELDS && described?.notes?.some((note) => note.startsWith("input: "));
  const description = [top.description, alternativesOf(top, root), isUnknown && NOT_DESCRIBED].filter(Boolean)
    .join("\n");
  // `{}` would lack the required fields. A schema that could not be converted may have some.
  const prefersNothing = isOptional &&
    (fields.required.size > 0 || fields === ANY_FIELDS && described.notes !== undefined);
  return {
    schema: whole({
      ...rest,
      ...description === "" ? {} : { description },
      properties: Object.fromEntries(fields.properties),
      ...fields.required.size === 0 || isOptional ? {} : { required: [...fields.required] },
    }),
    inputOf: (given) => prefersNothing && Object.keys(given).length === 0 ? undefined : typed(given),
  };
}

/** Returns a schema whose references still hold inside of another, and whose lists have the `items` that models need. */
function portable(original: Schema): Schema {
  let refersToItself = false;
  const { $defs, ...root } = mapSchema(jsonForm(original), (part) => {
    const { $ref, type, items } = part;
    if (type === "array" && !isObject(items)) return { ...part, items: {} };
    if (typeof $ref !== "string" || !$ref.startsWith("#") || $ref.startsWith("#/$defs/")) return part;
    refersToItself = true;
    return { ...part, $ref: `#/$defs/${SELF}${$ref.slice(1)}` };
  });
  const all = { ...Object($defs), ...refersToItself ? { [SELF]: root } : {} };
  return Object.keys(all).length === 0 ? root : { ...root, $defs: all };
}

/** Says in words which fields of a union belong together. */
function alternativesOf(schema: Schema, root: Schema): string {
  const union = [schema, ...Array.isArray(schema.allOf) ? schema.allOf : []]
    .map((part) => choicesOf(resolved(Object(part), root))).find((choices) => choices !== undefined);
  const sets = (union ?? []).flatMap((choice) => fieldsOf(choice, root) ?? []).map((
    { properties, required },
  ) =>
    Array.from(properties, ([name, field]) => {
      const value = isObject(field) && "const" in field ? `=${JSON.stringify(field.const)}` : "";
      return `${name}${required.has(name) ? "" : "?"}${value}`;
    }).join(", ")
  );
  return sets.length < 2
    ? ""
    : `Give the arguments of one of these: ${sets.map((set) => `(${set})`).join(" or ")}`;
}

async function* streamOf(items: readonly unknown[]): AsyncGenerator<unknown> {
  yield* items;
}
