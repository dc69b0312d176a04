/**
 * Derives protobuf messages from schemas.
 *
 * @module
 */

import { pascalCase } from "../../../runtime/base/model/definition.ts";
import { identifierOf, type ProtoFile } from "../../../runtime/base/model/proto_file.ts";
import { resolveJsonPointer } from "../../../runtime/base/model/record/value_record.ts";
import { accepts, type AnySchema, jsonSchema } from "../../../runtime/base/schema/schema.ts";
import { EMPTY, utf8 } from "../../../runtime/base/util/bytes.ts";
import { camelCase, fieldName, shortName } from "./descriptor.ts";
import { type Field, hasFields, MessageType } from "./message_type.ts";
import { type FieldType, SCALARS } from "./scalars.ts";
import { Empty, EMPTY_FILE, STRUCT_FILE, Value, wrapperType } from "./well_known.ts";

type Schema = Readonly<Record<string, unknown>>;

/** Field numbers that protobuf reserves. */
const RESERVED_FIELD_NUMBERS = { from: 19_000, below: 20_000 };
/** The upper bound of derived field numbers. The tag of a field number below this takes at most four bytes. */
const FOUR_BYTE_TAG_LIMIT = 2 ** 25;
const MAX_FIELD_NUMBER = 2 ** 29 - 1;
/** The longest chain of `$ref`s that is followed. The limit is needed because references may form a cycle. */
const MAX_REFERENCES = 16;

/**
 * Returns the field number for a name: 20,000 plus the 32-bit FNV-1a hash (Fowler, Noll and Vo) of its UTF-8 bytes, modulo
 * 2²⁵ − 20,000. Adding, removing or moving other fields does not change it. This is part of the wire format.
 */
export function fieldNumber(name: string): number {
  let hash = 0x811c9dc5;
  for (const byte of utf8(name)) hash = Math.imul(hash ^ byte, 0x01000193) >>> 0;
  return RESERVED_FIELD_NUMBERS.below + hash % (FOUR_BYTE_TAG_LIMIT - RESERVED_FIELD_NUMBERS.below);
}

/** Whether a field number is in the range that `.proto` files usually use. {@link fieldNumber} never returns such a number. */
export function isSmallFieldNumber(number: number): boolean {
  return number < RESERVED_FIELD_NUMBERS.from;
}

/** A field type that is an `int64` on the wire, and a `number` in JavaScript. */
const SAFE_INTEGER: FieldType = {
  ...SCALARS.int64,
  zero: 0,
  read(reader) {
    const value = SCALARS.int64.read(reader);
    if (Number.isSafeInteger(Number(value))) return Number(value);
    throw new RangeError(`${value} is beyond 2^53, the range in which a JavaScript number is exact`);
  },
};

/**
 * A field type that is an ISO 8601 `string` on the wire, and a `Date` in JavaScript. An invalid date is refused later,
 * by the schema.
 */
const DATE_FIELD_TYPE: FieldType = {
  ...SCALARS.string,
  zero: undefined,
  write: (writer, value) => SCALARS.string.write(writer, value instanceof Date ? value.toISOString() : value),
  read: (reader) => new Date(reader.string()),
};

const FIELD_TYPE_BY_JSON_TYPE = new Map<unknown, FieldType>([
  ["string", SCALARS.string],
  ["boolean", SCALARS.bool],
  ["number", SCALARS.double],
  ["date", DATE_FIELD_TYPE],
  ["bigint", SCALARS.int64],
  ["bytes", SCALARS.bytes],
]);

/**
 * Options that make zod write the names of the types that JSON Schema lacks, such as `date`. Source:
 * https://zod.dev/json-schema#override
 */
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

/**
 * Whether a schema describes bytes. Accepting a `Uint8Array` is not enough, because an object schema with only optional
 * fields accepts one, too.
 */
export function takesBytes(schema: AnySchema): boolean {
  return [EMPTY, Uint8Array.of(0)].some((bytes) => accepts(schema, bytes)) &&
    ![{}, { length: 0 }].some((object) => accepts(schema, object));
}

/** One JSON Schema, and the messages that were derived from it, keyed by their `properties` object. */
interface SchemaDocument {
  readonly root: Schema;
  readonly messages: Map<unknown, MessageType>;
}

/** Derives and collects the protobuf messages of one package. */
export class SchemaTypes {
  /** The messages that were derived so far. */
  readonly messages: MessageType[] = [];
  /** The files that the derived messages import. */
  readonly imports: Set<ProtoFile> = new Set();
  readonly #packageName: string;
  readonly #takenNames: Set<string>;

  /** @param taken Names that are already used in the package, so that no message may have them. */
  constructor(name: string, taken: readonly string[]) {
    this.#packageName = name;
    this.#takenNames = new Set(taken);
  }

  /**
   * Returns the message for the input or output of a method.
   *
   * @throws {TypeError} If a field number is invalid, or two fields have the same number.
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
    const document: SchemaDocument = { root, messages: new Map() };
    const resolvedRoot = resolveRef(root, root);
    if (isMessage(resolvedRoot)) return this.#deriveMessage(resolvedRoot, name, document);
    const field = this.#deriveField("value", resolvedRoot, { parent: name, document });
    if (field.type === Value && !field.repeated && field.mapKey === undefined) return Value;
    const wrapper = wrapperType(this.#fullName(name), { ...field, optional: accepts(schema, undefined) });
    this.messages.push(wrapper);
    return wrapper;
  }

  #fullName(preferredName: string): string {
    return `${this.#packageName}.${claimUniqueName(identifierOf(preferredName), this.#takenNames)}`;
  }

  #deriveMessage({ properties, required }: Schema, name: string, document: SchemaDocument): MessageType {
    const existingMessage = document.messages.get(properties);
    if (existingMessage !== undefined) return existingMessage;
    const type = new MessageType(this.#fullName(name));
    document.messages.set(properties, type);
    this.messages.push(type);
    const names = new Set<string>();
    const fields = Object.entries(properties as Schema).map(([key, schema]) => ({
      ...this.#deriveField(key, resolveRef(schema, document.root), {
        parent: shortName(type.name),
        document,
      }),
      name: claimUniqueName(identifierOf(fieldName({ key })).replace(/^_/, "x_"), names),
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

  #deriveField(
    key: string,
    schema: Schema,
    { parent, document }: { readonly parent: string; readonly document: SchemaDocument },
  ): Field {
    const { proto: number = fieldNumber(key), description, additionalProperties = {} } = schema;
    if (!isFieldNumber(number)) {
      throw new TypeError(
        `The protobuf number of the field "${key}" of ${this.#packageName}.${parent} must be from 1 to ${MAX_FIELD_NUMBER}, ` +
          `and not from ${RESERVED_FIELD_NUMBERS.from} to ${
            RESERVED_FIELD_NUMBERS.below - 1
          }: current value is ${JSON.stringify(number)}`,
      );
    }
    const field = { key, number, comment: typeof description === "string" ? description : undefined };
    const typeOf = (inner: unknown) =>
      this.#deriveType(resolveRef(inner, document.root), `${parent}_${pascalCase(key)}`, document);
    if (schema.type === "array" && schema.prefixItems === undefined) {
      return { ...field, repeated: true, type: typeOf(schema.items) };
    }
    if (schema.type === "object" && schema.properties === undefined) {
      return { ...field, mapKey: SCALARS.string, type: typeOf(additionalProperties) };
    }
    return { ...field, type: typeOf(schema) };
  }

  #deriveType(schema: Schema, name: string, document: SchemaDocument): FieldType {
    if (isMessage(schema)) return this.#deriveMessage(schema, name, document);
    if (schema.type === "integer") return integerType(schema);
    const scalar = FIELD_TYPE_BY_JSON_TYPE.get(schema.type);
    if (scalar !== undefined) return scalar;
    this.imports.add(STRUCT_FILE);
    return Value;
  }
}

/**
 * Whether a schema is an object with a fixed list of properties. Only such an object can be a message, because a
 * message would drop additional properties.
 */
function isMessage({ type, properties, additionalProperties = false }: Schema): boolean {
  return type === "object" && hasFields(properties) && additionalProperties === false &&
    !Object.hasOwn(properties, "__proto__");
}

/**
 * Returns the field type that fits an integer's bounds. All three possible types have the same wire format, so changing
 * the bounds breaks no caller.
 */
function integerType(schema: Schema): FieldType {
  const min = Number(schema.minimum ?? schema.exclusiveMinimum);
  const max = Number(schema.maximum ?? schema.exclusiveMaximum);
  if (min >= -(2 ** 31) && max < 2 ** 31) return SCALARS.int32;
  return min >= 0 && max < 2 ** 32 ? SCALARS.uint32 : SAFE_INTEGER;
}

function isFieldNumber(value: unknown): value is number {
  return typeof value === "number" && Number.isInteger(value) && value >= 1 && value <= MAX_FIELD_NUMBER &&
    (value < RESERVED_FIELD_NUMBERS.from || value >= RESERVED_FIELD_NUMBERS.below);
}

/**
 * Resolves a schema's `$ref`. Keeps the keywords next to the `$ref`, and the field number of a type that was made
 * nullable.
 */
function resolveRef(input: unknown, root: Schema): Schema {
  let schema = hasFields(input) ? input : {};
  for (
    let referenceCount = 0;
    referenceCount < MAX_REFERENCES && typeof schema.$ref === "string";
    referenceCount++
  ) {
    const { $ref, ...siblingKeywords } = schema;
    schema = { ...resolveJsonPointer($ref, root) as Schema | undefined, ...siblingKeywords };
  }
  const { anyOf } = schema;
  const isNullable = Array.isArray(anyOf) && anyOf.length === 2 && anyOf[1]?.type === "null";
  return isNullable ? { proto: anyOf[0]?.proto, ...schema } : schema;
}

/** Returns a name that is not in `taken`, and adds it there. For protoc, names conflict if they are equal in camelCase. */
function claimUniqueName(preferredName: string, taken: Set<string>): string {
  let name = preferredName;
  for (let suffixNumber = 2; taken.has(name) || taken.has(camelCase(name)); suffixNumber++) {
    name = `${preferredName}_${suffixNumber}`;
  }
  taken.add(camelCase(name));
  return name;
}
