/**
 * Encodes and decodes the parts of `google/protobuf/descriptor.proto` that reflection needs.
 *
 * @module
 */

import type { Kind } from "../model/endpoint.ts";
import type { ProtoFile } from "../model/proto_file.ts";
import { type Field, type Fields, MessageType } from "./message_type.ts";
import { ENUM_ID, type EnumType, enumType, type FieldType, MESSAGE_ID, SCALARS } from "./scalars.ts";

/** A method in a `.proto` file. */
export interface MethodDeclaration {
  /** Its name: `Hello`. */
  readonly name: string;
  /** Which side streams. */
  readonly kind: Kind;
  /** Full name of the request's type. */
  readonly input: string;
  /** Full name of the response's type. */
  readonly output: string;
  /** Its `idempotency_level`. @default {unknown} */
  readonly idempotency?: "NO_SIDE_EFFECTS" | "IDEMPOTENT";
  /** Its comment. */
  readonly comment?: string;
}

/** The content of a proto3 file. */
export interface FileDeclaration {
  /** Its path in `import` statements. */
  readonly name: string;
  /** Its package. */
  readonly package: string;
  /** Files that it imports. @default {[]} */
  readonly imports?: readonly ProtoFile[];
  /** Its messages. None is nested in another. */
  readonly messages: readonly MessageType[];
  /** Its enums. Their full names say in which message they are nested. @default {[]} */
  readonly enums?: readonly EnumType[];
  /** Its services. @default {[]} */
  readonly services?: readonly { readonly name: string; readonly methods: readonly MethodDeclaration[] }[];
}

const { string, int32, bool } = SCALARS;
const one = (number: number, key: string, type: FieldType): Field => ({ number, key, type, optional: true });
const many = (number: number, key: string, type: FieldType): Field => ({ number, key, type, repeated: true });
const message = (name: string, ...fields: Field[]) => new MessageType(name).define(fields);
const NAME = one(1, "name", string);

const FieldDescriptor = message(
  "FieldDescriptorProto",
  NAME,
  one(2, "extendee", string),
  one(3, "number", int32),
  one(4, "label", enumType("Label", ["", "OPTIONAL", "REQUIRED", "REPEATED"])),
  one(5, "type", int32),
  one(6, "typeName", string),
  one(9, "oneofIndex", int32),
  one(10, "jsonName", string),
  one(17, "proto3Optional", bool),
);
const EnumValueDescriptor = message("EnumValueDescriptorProto", NAME, one(2, "number", int32));
const EnumDescriptor = message("EnumDescriptorProto", NAME, many(2, "values", EnumValueDescriptor));
const MessageDescriptor = new MessageType("DescriptorProto");
MessageDescriptor.define([
  NAME,
  many(2, "fields", FieldDescriptor),
  many(3, "messages", MessageDescriptor),
  many(4, "enums", EnumDescriptor),
  many(6, "extensions", FieldDescriptor),
  one(7, "options", message("MessageOptions", one(7, "mapEntry", bool))),
  many(8, "oneofs", message("OneofDescriptorProto", NAME)),
]);
const Idempotency = enumType("IdempotencyLevel", ["IDEMPOTENCY_UNKNOWN", "NO_SIDE_EFFECTS", "IDEMPOTENT"]);
const MethodDescriptor = message(
  "MethodDescriptorProto",
  NAME,
  one(2, "inputType", string),
  one(3, "outputType", string),
  one(4, "options", message("MethodOptions", one(34, "idempotency", Idempotency))),
  one(5, "clientStreaming", bool),
  one(6, "serverStreaming", bool),
);
const FileDescriptor = message(
  "FileDescriptorProto",
  NAME,
  one(2, "package", string),
  many(3, "imports", string),
  many(4, "messages", MessageDescriptor),
  many(5, "enums", EnumDescriptor),
  many(6, "services", message("ServiceDescriptorProto", NAME, many(2, "methods", MethodDescriptor))),
  many(7, "extensions", FieldDescriptor),
  one(12, "syntax", string),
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

/** Compiles a file, as protoc would compile its text. */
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
    const described = describeField(field);
    if (field.oneof !== undefined) return { ...described, oneofIndex: oneofs.indexOf(field.oneof) };
    if (hasOptionalKeyword(field)) {
      // In descriptors, `optional` is a oneof with one field.
      return { ...described, proto3Optional: true, oneofIndex: oneofs.push(`_${fieldName(field)}`) - 1 };
    }
    if (field.mapKey === undefined) return described;
    const name = `${camelCase(`_${fieldName(field)}`)}Entry`;
    const pair = [one(1, "key", field.mapKey), one(2, "value", field.type)];
    entries.push({ name, fields: pair.map(describeField), options: { mapEntry: true } });
    return { ...described, label: "REPEATED", type: MESSAGE_ID, typeName: `.${type.name}.${name}` };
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

/** Something that a file declares. */
export interface ProtoSymbol {
  /** Its full name. */
  readonly name: string;
  /** For an extension: the full name of the message that it extends, and its field number. */
  readonly extension?: { readonly of: string; readonly number: number };
}

const CHILDREN = ["messages", "fields", "oneofs", "enums", "extensions", "services", "methods"] as const;

type Described =
  & { readonly name: string; readonly package?: string; readonly extendee?: string; readonly number: number }
  & { readonly [K in typeof CHILDREN[number] | "values"]?: readonly Described[] };

/** Lists everything that a file declares. */
export function symbolsOf(file: ProtoFile): ProtoSymbol[] {
  const root = FileDescriptor.decode(file.descriptor) as Described;
  return [...symbolsIn(root, root.package ? `${root.package}.` : "")];
}

function* symbolsIn(parent: Described, prefix: string): Generator<ProtoSymbol> {
  for (const child of CHILDREN.flatMap((kind) => parent[kind] ?? [])) {
    const { extendee, number } = child;
    const name = prefix + child.name;
    yield { name, extension: extendee === undefined ? undefined : { of: extendee.slice(1), number } };
    // The values of an enum are in the same scope as the enum.
    for (const value of child.values ?? []) yield { name: prefix + value.name };
    yield* symbolsIn(child, `${name}.`);
  }
}
