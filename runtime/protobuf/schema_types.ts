/**
 * Derives protobuf messages from schemas.
 *
 * @module
 */

import { pascalCase } from "../model/definition.ts";
import { identifierOf, type ProtoFile } from "../model/proto_file.ts";
import { pointed } from "../model/record/value_record.ts";
import { accepts, type AnySchema, jsonSchema } from "../model/schema/schema.ts";
import { EMPTY, utf8 } from "../util/bytes.ts";
import { camelCase, fieldName, shortName } from "./descriptor.ts";
import { type Field, hasFields, MessageType } from "./message_type.ts";
import { type FieldType, SCALARS } from "./scalars.ts";
import { Empty, EMPTY_FILE, STRUCT_FILE, Value, wrapperType } from "./well_known.ts";

type Schema = Readonly<Record<string, unknown>>;

/** Field numbers that protobuf reserves. */
const RESERVED = { from: 19_000, below: 20_000 };
/** The tags of field numbers below this take at most four bytes. */
const FOUR_BYTES = 2 ** 25;
const MAX_NUMBER = 2 ** 29 - 1;
/** Longest chain of `$ref`s that is followed. They may form a cycle. */
const MAX_REFERENCES = 16;

/**
 * Returns the field number for a name: 20,000 plus the 32-bit FNV-1a hash (Fowler, Noll and Vo) of its UTF-8 bytes, modulo
 * 2²⁵ − 20,000. Adding, removing or moving other fields does not change it. This is part of the wire format.
 */
export function fieldNumber(name: string): number {
  let hash = 0x811c9dc5;
  for (const byte of utf8(name)) hash = Math.imul(hash ^ byte, 0x01000193) >>> 0;
  return RESERVED.below + hash % (FOUR_BYTES - RESERVED.below);
}

/** Whether a field number is in the range that `.proto` files usually use. {@link fieldNumber} never returns such a number. */
export function isSmallNumber(number: number): boolean {
  return number < RESERVED.from;
}

/** An `int64` as a `number`. */
const SAFE_INTEGER: FieldType = {
  ...SCALARS.int64,
  zero: 0,
  read(reader) {
    const value = SCALARS.int64.read(reader);
    if (Number.isSafeInteger(Number(value))) return Number(value);
    throw new RangeError(`${value} is beyond 2^53, the range in which a JavaScript number is exact`);
  },
};

/** A `string` in ISO 8601 as a `Date`. The schema refuses an invalid one. */
const DATE: FieldType = {
  ...SCALARS.string,
  zero: undefined,
  write: (writer, value) => SCALARS.string.write(writer, value instanceof Date ? value.toISOString() : value),
  read: (reader) => new Date(reader.string()),
};

const BY_TYPE = new Map<unknown, FieldType>([
  ["string", SCALARS.string],
  ["boolean", SCALARS.bool],
  ["number", SCALARS.double],
  ["date", DATE],
  ["bigint", SCALARS.int64],
  ["bytes", SCALARS.bytes],
]);

/** Makes zod name the types that JSON Schema lacks. Source: https://zod.dev/json-schema#override */
const ZOD_OPTIONS = {
  unrepresentable: "any",
  override(
    { zodSchema, jsonSchema }: {
      readonly zodSchema: AnySchema & { readonly _zod: { readonly def: { readonly type: string } } };
      readonly jsonSchema: Record<string, unknown>;
    },
  ) {
    const { type } = zodSchema._zod.def;
    if (["date", "bigint", "void", "undefined"].includes(type)) jsonSchema.type = type;
    else if (type === "custom" && takesBytes(zodSchema)) jsonSchema.type = "bytes";
  },
};

/** Whether a schema is one for bytes. Schemas of objects accept a `Uint8Array` if all their fields are optional. */
export function takesBytes(schema: AnySchema): boolean {
  return [EMPTY, Uint8Array.of(0)].some((bytes) => accepts(schema, bytes)) &&
    ![{}, { length: 0 }].some((object) => accepts(schema, object));
}

/** One JSON Schema, with the messages that were derived from it, by their `properties`. */
interface Document {
  readonly root: Schema;
  readonly messages: Map<unknown, MessageType>;
}

/** The messages of one package. */
export class SchemaTypes {
  /** The messages that were derived so far. */
  readonly messages: MessageType[] = [];
  /** The files that they need. */
  readonly imports: Set<ProtoFile> = new Set();
  readonly #package: string;
  readonly #names: Set<string>;

  /** @param taken Names in the package that no message may have. */
  constructor(name: string, taken: readonly string[]) {
    this.#package = name;
    this.#names = new Set(taken);
  }

  /**
   * Returns the message for the input or output of a method.
   *
   * @throws {TypeError} If a field number is invalid, or two fields have the same one.
   */
  derive(
    schema: AnySchema | undefined,
    { name, side }: { readonly name: string; readonly side: "input" | "output" },
  ): MessageType {
    const root =
      jsonSchema(schema, side, schema?.["~standard"].vendor === "zod" ? ZOD_OPTIONS : undefined).schema;
    if (schema === undefined || root.type === "void" || root.type === "undefined") {
      this.imports.add(EMPTY_FILE);
      return Empty;
    }
    const document: Document = { root, messages: new Map() };
    const top = resolve(root, root);
    if (isMessage(top)) return this.#message(top, name, document);
    const field = this.#field("value", top, { parent: name, document });
    if (field.type === Value && !field.repeated && field.mapKey === undefined) return Value;
    const wrapper = wrapperType(this.#fullName(name), { ...field, optional: accepts(schema, undefined) });
    this.messages.push(wrapper);
    return wrapper;
  }

  #fullName(wanted: string): string {
    return `${this.#package}.${unique(identifierOf(wanted), this.#names)}`;
  }

  #message({ properties, required }: Schema, name: string, document: Document): MessageType {
    const known = document.messages.get(properties);
    if (known !== undefined) return known;
    const type = new MessageType(this.#fullName(name));
    document.messages.set(properties, type);
    this.messages.push(type);
    const names = new Set<string>();
    const fields = Object.entries(properties as Schema).map(([key, schema]) => ({
      ...this.#field(key, resolve(schema, document.root), { parent: shortName(type.name), document }),
      name: unique(identifierOf(fieldName({ key })).replace(/^_/, "x_"), names),
      optional: !(Array.isArray(required) && required.includes(key)),
    }));
    for (const [number, [first, second]] of Map.groupBy(fields, ({ number }) => number)) {
      if (second === undefined) continue;
      throw new TypeError(
        `The fields "${
          first!.key
        }" and "${second.key}" of ${type.name} both have the protobuf number ${number}. ` +
          `Give the newer one another number with .meta({ proto: … })`,
      );
    }
    return type.define(fields);
  }

  #field(
    key: string,
    schema: Schema,
    { parent, document }: { readonly parent: string; readonly document: Document },
  ): Field {
    const { proto: number = fieldNumber(key), description, additionalProperties = {} } = schema;
    if (!isFieldNumber(number)) {
      throw new TypeError(
        `The protobuf number of the field "${key}" of ${this.#package}.${parent} must be from 1 to ${MAX_NUMBER}, ` +
          `and not from ${RESERVED.from} to ${RESERVED.below - 1}: current value is ${
            JSON.stringify(number)
          }`,
      );
    }
    const field = { key, number, comment: typeof description === "string" ? description : undefined };
    const typeOf = (inner: unknown) =>
      this.#type(resolve(inner, document.root), `${parent}_${pascalCase(key)}`, document);
    if (schema.type === "array" && schema.prefixItems === undefined) {
      return { ...field, repeated: true, type: typeOf(schema.items) };
    }
    if (schema.type === "object" && schema.properties === undefined) {
      return { ...field, mapKey: SCALARS.string, type: typeOf(additionalProperties) };
    }
    return { ...field, type: typeOf(schema) };
  }

  #type(schema: Schema, name: string, document: Document): FieldType {
    if (isMessage(schema)) return this.#message(schema, name, document);
    if (schema.type === "integer") return integerType(schema);
    const scalar = BY_TYPE.get(schema.type);
    if (scalar !== undefined) return scalar;
    this.imports.add(STRUCT_FILE);
    return Value;
  }
}

/** Whether a schema lists all properties of an object. A message would drop other ones. */
function isMessage({ type, properties, additionalProperties = false }: Schema): boolean {
  return type === "object" && hasFields(properties) && additionalProperties === false &&
    !Object.hasOwn(properties, "__proto__");
}

/** All three types have the same wire format, so changing the bounds breaks no caller. */
function integerType(schema: Schema): FieldType {
  const min = Number(schema.minimum ?? schema.exclusiveMinimum);
  const max = Number(schema.maximum ?? schema.exclusiveMaximum);
  if (min >= -(2 ** 31) && max < 2 ** 31) return SCALARS.int32;
  return min >= 0 && max < 2 ** 32 ? SCALARS.uint32 : SAFE_INTEGER;
}

function isFieldNumber(value: unknown): value is number {
  return typeof value === "number" && Number.isInteger(value) && value >= 1 && value <= MAX_NUMBER &&
    (value < RESERVED.from || value >= RESERVED.below);
}

/** Follows `$ref`. Keeps the keywords beside it, and the field number of a type that was made nullable. */
function resolve(given: unknown, root: Schema): Schema {
  let schema = hasFields(given) ? given : {};
  for (let n = 0; n < MAX_REFERENCES && typeof schema.$ref === "string"; n++) {
    const { $ref, ...beside } = schema;
    schema = { ...pointed($ref, root) as Schema | undefined, ...beside };
  }
  const { anyOf } = schema;
  const isNullable = Array.isArray(anyOf) && anyOf.length === 2 && anyOf[1]?.type === "null";
  return isNullable ? { proto: anyOf[0]?.proto, ...schema } : schema;
}

/** Returns a name that is not taken, and takes it. For protoc, names conflict if they are equal in camelCase. */
function unique(wanted: string, taken: Set<string>): string {
  let name = wanted;
  for (let n = 2; taken.has(name) || taken.has(camelCase(name)); n++) name = `${wanted}_${n}`;
  taken.add(camelCase(name));
  return name;
}
