/**
 * The {@link https://protobuf.dev/reference/protobuf/google.protobuf/ | well-known types} that derived files use, with
 * plain JavaScript values.
 *
 * @module
 */

import type { ProtoFile } from "../../../runtime/base/model/proto_file.ts";
import { isBytes, toBase64 } from "../../../runtime/base/util/bytes.ts";
import { compileFile, type FileDeclaration } from "./descriptor.ts";
import { type Field, type Fields, hasFields, MessageType } from "./message_type.ts";
import { enumType, SCALARS, throwExpected } from "./scalars.ts";

/** Creates a message with one field. Its JavaScript value is the value of that field. */
export function wrapperType(name: string, field: Field): MessageType {
  const { key } = field;
  return new MessageType(name, { wrap: (value) => ({ [key]: value }), unwrap: (fields) => fields[key] })
    .define([field]);
}

/** `google.protobuf.Empty`, whose JavaScript value is `undefined`. */
export const Empty: MessageType = new MessageType("google.protobuf.Empty", {
  wrap: (value) => throwExpected("no value, because the method has no output schema", value),
  unwrap: (): undefined => undefined,
});

/**
 * `google.protobuf.Value`, whose JavaScript value is any JSON value. Dates and bytes are written as strings, as the
 * JSON codec does.
 */
export const Value: MessageType = new MessageType("google.protobuf.Value", {
  nullable: true,
  wrap: toValueFields,
  unwrap: (fields) => "nullValue" in fields ? null : Object.values(fields).at(-1),
});

function toValueFields(input: unknown): Fields {
  if (isBytes(input)) return { stringValue: toBase64(input) };
  const toJson = (input as { readonly toJSON?: unknown } | undefined)?.toJSON;
  const value: unknown = typeof toJson === "function" ? toJson.call(input) : input;
  if (value === null) return { nullValue: "NULL_VALUE" };
  if (typeof value === "string") return { stringValue: value };
  if (typeof value === "boolean") return { boolValue: value };
  if (Number.isFinite(value) || (typeof value === "bigint" && Number.isSafeInteger(Number(value)))) {
    return { numberValue: Number(value) };
  }
  if (Array.isArray(value)) return { listValue: value };
  return hasFields(value) ? { structValue: value } : throwExpected("a JSON value", value);
}

const NullValue = enumType("google.protobuf.NullValue", ["NULL_VALUE"]);
const Struct = wrapperType("google.protobuf.Struct", {
  number: 1,
  key: "fields",
  type: Value,
  mapKey: SCALARS.string,
});
const ListValue = wrapperType("google.protobuf.ListValue", {
  number: 1,
  key: "values",
  type: Value,
  repeated: true,
});
Value.define([
  { number: 1, key: "nullValue", type: NullValue, oneof: "kind" },
  { number: 2, key: "numberValue", type: SCALARS.double, oneof: "kind" },
  { number: 3, key: "stringValue", type: SCALARS.string, oneof: "kind" },
  { number: 4, key: "boolValue", type: SCALARS.bool, oneof: "kind" },
  { number: 5, key: "structValue", type: Struct, oneof: "kind" },
  { number: 6, key: "listValue", type: ListValue, oneof: "kind" },
]);

/** The file that declares {@link Empty}. */
export const EMPTY_FILE: ProtoFile = compileLazily({
  name: "google/protobuf/empty.proto",
  package: "google.protobuf",
  messages: [Empty],
});

/** The file that declares {@link Value}. */
export const STRUCT_FILE: ProtoFile = compileLazily({
  name: "google/protobuf/struct.proto",
  package: "google.protobuf",
  messages: [Struct, Value, ListValue],
  enums: [NullValue],
});

/**
 * Returns a file without imports that is compiled only when its descriptor is first read, because a Worker runs this
 * module at each start.
 */
function compileLazily(file: Omit<FileDeclaration, "imports">): ProtoFile {
  let compiledFile: ProtoFile | undefined;
  return {
    name: file.name,
    imports: [],
    get descriptor() {
      return (compiledFile ??= compileFile(file)).descriptor;
    },
  };
}
