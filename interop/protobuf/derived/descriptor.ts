/**
 * Encodes and decodes the parts of `google/protobuf/descriptor.proto` that reflection needs.
 *
 * @module
 */

import type { Kind } from "../../../runtime/base/model/endpoint.ts";
import type { ProtoFile } from "../../../runtime/base/model/proto_file.ts";
import { type Field, type Fields, MessageType } from "./message_type.ts";
import { ENUM_ID, type EnumType, enumType, type FieldType, MESSAGE_ID, SCALARS } from "./scalars.ts";

/** A method in a `.proto` file. */
export interface MethodDeclaration {
  /** The method's name, such as `Hello`. */
  readonly name: string;
  /** Which side streams. */
  readonly kind: Kind;
  /** Full name of the request's type. */
  readonly input: string;
  /** Full name of the response's type. */
  readonly output: string;
  /** The method's `idempotency_level`. @default {unknown} */
  readonly idempotency?: "NO_SIDE_EFFECTS" | "IDEMPOTENT";
  /** The comment above the method in the `.proto` file. */
  readonly comment?: string;
}

/** The content of a proto3 file. */
export interface FileDeclaration {
  /** The file's path in `import` statements. */
  readonly name: string;
  /** The file's package. */
  readonly package: string;
  /** The files that this file imports. @default {[]} */
  readonly imports?: readonly ProtoFile[];
  /** The file's messages. None is nested in another. */
  readonly messages: readonly MessageType[];
  /** The file's enums. The full name of an enum shows in which message it is nested. @default {[]} */
  readonly enums?: readonly EnumType[];
  /** The file's services. @default {[]} */
  readonly services?: readonly { readonly name: string; readonly methods: readonly MethodDeclaration[] }[];
}

const { string, int32, bool } = SCALARS;
const optionalField = (number: number, key: string, type: FieldType): Field => ({
  number,
  key,
  type,
  optional: true,
});
const repeatedField = (number: number, key: string, type: FieldType): Field => ({
  number,
  key,
  type,
  repeated: true,
});
const message = (name: string, ...fields: Field[]) => new MessageType(name).define(fields);
const NAME_FIELD = optionalField(1, "name", string);

const FieldDescriptor = message(
  "FieldDescriptorProto",
  NAME_FIELD,
  optionalField(2, "extendee", string),
  optionalField(3, "number", int32),
  optionalField(4, "label", enumType("Label", ["", "OPTIONAL", "REQUIRED", "REPEATED"])),
  optionalField(5, "type", int32),
  optionalField(6, "typeName", string),
  optionalField(9, "oneofIndex", int32),
  optionalField(10, "jsonName", string),
  optionalField(17, "proto3Optional", bool),
);
const EnumValueDescriptor = message(
  "EnumValueDescriptorProto",
  NAME_FIELD,
  optionalField(2, "number", int32),
);
const EnumDescriptor = message(
  "EnumDescriptorProto",
  NAME_FIELD,
  repeatedField(2, "values", EnumValueDescriptor),
);
const MessageDescriptor = new MessageType("DescriptorProto");
MessageDescriptor.define([
  NAME_FIELD,
  repeatedField(2, "fields", FieldDescriptor),
  repeatedField(3, "messages", MessageDescriptor),
  repeatedField(4, "enums", EnumDescriptor),
  repeatedField(6, "extensions", FieldDescriptor),
  optionalField(7, "options", message("MessageOptions", optionalField(7, "mapEntry", bool))),
  repeatedField(8, "oneofs", message("OneofDescriptorProto", NAME_FIELD)),
]);
const Idempotency = enumType("IdempotencyLevel", ["IDEMPOTENCY_UNKNOWN", "NO_SIDE_EFFECTS", "IDEMPOTENT"]);
const MethodDescriptor = message(
  "MethodDescriptorProto",
  NAME_FIELD,
  optionalField(2, "inputType", string),
  optionalField(3, "outputType", string),
  optionalField(4, "options", message("MethodOptions", optionalField(34, "idempotency", Idempotency))),
  optionalField(5, "clientStreaming", bool),
  optionalField(6, "serverStreaming", bool),
);
const FileDescriptor = message(
  "FileDescriptorProto",
  NAME_FIELD,
  optionalField(2, "package", string),
  repeatedField(3, "imports", string),
  repeatedField(4, "messages", MessageDescriptor),
  repeatedField(5, "enums", EnumDescriptor),
  repeatedField(
    6,
    "services",
    message("ServiceDescriptorProto", NAME_FIELD, repeatedField(2, "methods", MethodDescriptor)),
  ),
  repeatedField(7, "extensions", FieldDescriptor),
  optionalField(12, "syntax", string),
);

/** Returns the last part of a full name. */
export function shortName(name: string): string {
  return name.slice(name.lastIndexOf(".") + 1);
}

/** Returns the name of a field in a `.proto` file. */
export function fieldName({ name, key }: Pick<Field, "name" | "key">): string {
  return name ?? key.replace(/([a-z\d])([A-Z])/g, "$1_$2").toLowerCase();
}

/** Converts a field's name to camelCase, as protoc does for its name in JSON. */
export function camelCase(name: string): string {
  return name.replace(/_+(.?)/g, (_, letter: string) => letter.toUpperCase());
}

/** Whether a field has the keyword `optional`. Messages do not need it, and lists and maps cannot have it. */
export function hasOptionalKeyword({ optional = false, repeated, mapKey, type }: Field): boolean {
  return optional && !repeated && mapKey === undefined && type.id !== MESSAGE_ID;
}

/** Compiles a file declaration into a binary descriptor, as protoc would compile the file's text. */
export function compileFile(file: FileDeclaration): ProtoFile {
  const { name, imports = [], enums = [] } = file;
  const enumsIn = (scope: string) =>
    enums.filter(({ name }) => name === `${scope}.${shortName(name)}`).map(({ name, values }) => ({
      name: shortName(name),
      values: values.map((name, number) => ({ name, number })),
    }));
  const descriptor = FileDescriptor.encode({
    name,
    package: file.package,
    imports: imports.map(({ name }) => name),
    messages: file.messages.map((type) => ({ ...describeMessage(type), enums: enumsIn(type.name) })),
    enums: enumsIn(file.package),
    services: file.services?.map(({ name, methods }) => ({ name, methods: methods.map(describeMethod) })),
    syntax: "proto3",
  });
  return { name, imports, descriptor: descriptor.slice() };
}

function describeMethod({ name, kind, input, output, idempotency }: MethodDeclaration): Fields {
  return {
    name,
    inputType: `.${input}`,
    outputType: `.${output}`,
    options: idempotency && { idempotency },
    clientStreaming: kind === "client" || kind === "bidi" || undefined,
    serverStreaming: kind === "server" || kind === "bidi" || undefined,
  };
}

function describeMessage(type: MessageType): Fields {
  const oneofs = [...new Set(type.fields.map(({ oneof }) => oneof).filter((oneof) => oneof !== undefined))];
  const entries: Fields[] = [];
  const fields = type.fields.map((field): Fields => {
    const fieldDescriptor = describeField(field);
    if (field.oneof !== undefined) return { ...fieldDescriptor, oneofIndex: oneofs.indexOf(field.oneof) };
    if (hasOptionalKeyword(field)) {
      // In a descriptor, an `optional` field is represented as a oneof with a single field.
      return {
        ...fieldDescriptor,
        proto3Optional: true,
        oneofIndex: oneofs.push(`_${fieldName(field)}`) - 1,
      };
    }
    if (field.mapKey === undefined) return fieldDescriptor;
    const name = `${camelCase(`_${fieldName(field)}`)}Entry`;
    const mapEntryFields = [optionalField(1, "key", field.mapKey), optionalField(2, "value", field.type)];
    entries.push({ name, fields: mapEntryFields.map(describeField), options: { mapEntry: true } });
    return { ...fieldDescriptor, label: "REPEATED", type: MESSAGE_ID, typeName: `.${type.name}.${name}` };
  });
  return { name: shortName(type.name), fields, messages: entries, oneofs: oneofs.map((name) => ({ name })) };
}

function describeField(field: Field): Fields {
  const { number, key, type: { id, name } } = field;
  return {
    name: fieldName(field),
    number,
    label: field.repeated ? "REPEATED" : "OPTIONAL",
    type: id,
    typeName: id === MESSAGE_ID || id === ENUM_ID ? `.${name}` : undefined,
    jsonName: key,
  };
}

/** A name that a `.proto` file declares, such as a message, a field or a method. */
export interface ProtoSymbol {
  /** The symbol's full name. */
  readonly name: string;
  /** For an extension: the full name of the message that it extends, and its field number. */
  readonly extension?: { readonly of: string; readonly number: number };
}

const CHILD_KINDS = ["messages", "fields", "oneofs", "enums", "extensions", "services", "methods"] as const;

type DescriptorNode =
  & { readonly name: string; readonly package?: string; readonly extendee?: string; readonly number: number }
  & { readonly [K in typeof CHILD_KINDS[number] | "values"]?: readonly DescriptorNode[] };

/** Lists everything that a file declares. */
export function symbolsOf(file: ProtoFile): ProtoSymbol[] {
  const root = FileDescriptor.decode(file.descriptor) as DescriptorNode;
  return [...symbolsIn(root, root.package ? `${root.package}.` : "")];
}

function* symbolsIn(parent: DescriptorNode, prefix: string): Generator<ProtoSymbol> {
  for (const child of CHILD_KINDS.flatMap((kind) => parent[kind] ?? [])) {
    const { extendee, number } = child;
    const name = prefix + child.name;
    yield { name, extension: extendee === undefined ? undefined : { of: extendee.slice(1), number } };
    // The values of an enum are in the same scope as the enum.
    for (const value of child.values ?? []) yield { name: prefix + value.name };
    yield* symbolsIn(child, `${name}.`);
  }
}
