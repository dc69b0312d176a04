/**
 * Validates a message, and converts it to the object form, which is the form of the generated types. Each part of the
 * message may come in either of the forms that `fields.ts` describes. Unknown keys are not an error, because a newer
 * program may have written them.
 *
 * @module
 */

import {
  create,
  type DescField,
  type DescMessage,
  type DescOneof,
  fromJson,
  type Registry,
  ScalarType,
} from "@bufbuild/protobuf";
import { messageOf } from "../../../runtime/base/model/errors.ts";
import { MAX_ISSUES } from "../../../runtime/base/schema/limited_zod.ts";
import type { StandardIssue } from "../../../runtime/base/schema/schema.ts";
import { type Fields, fieldsOf, hasFields, parseMapKey, valueIn } from "../derived/message_type.ts";
import { SCALARS, throwExpected } from "../derived/scalars.ts";
import {
  fieldsByAlias,
  hasSpecialJsonForm,
  isSpecialJsonForm,
  isUnwrappedField,
  toProtoJsonValue,
} from "./fields.ts";
import { enumOf, scalarOf } from "./scalar_forms.ts";

/** The result of {@link objectFormOf}. */
export interface ObjectForm {
  /**
   * The converted value, as `create` of protobuf-es takes it. A part that is invalid, or needs no change, is the same
   * object as in the input.
   */
  readonly value: unknown;
  /** The validation issues; empty if the message is valid. */
  readonly issues: readonly StandardIssue[];
}

/**
 * Converts a value to the form of the generated type, without modifying the input.
 *
 * @param types Returns the types that an `Any` in the JSON form may contain.
 */
export function objectFormOf(desc: DescMessage, value: unknown, types: () => Registry): ObjectForm {
  const conversion = new Conversion(types);
  return {
    value: conversion.at(undefined, value, () => conversion.message(desc, value)),
    issues: conversion.issues,
  };
}

class Conversion {
  readonly issues: StandardIssue[] = [];
  readonly #path: (string | number)[] = [];
  readonly #getTypeRegistry: () => Registry;
  /**
   * Whether the part that is being converted is inside a message with `$typeName`. `create` does not look into such a
   * message.
   */
  #isInsideTypedMessage = false;

  constructor(types: () => Registry) {
    this.#getTypeRegistry = types;
  }

  /** Converts one part of the message. If that throws, records the issue, and returns the part unchanged. */
  at(key: string | number | undefined, input: unknown, convert: () => unknown): unknown {
    if (this.issues.length > MAX_ISSUES) return input;
    if (key !== undefined) this.#path.push(key);
    try {
      return convert();
    } catch (error) {
      this.issues.push({ message: messageOf(error), path: [...this.#path] });
      return input;
    } finally {
      if (key !== undefined) this.#path.pop();
    }
  }

  message(desc: DescMessage, input: unknown): unknown {
    if (hasSpecialJsonForm(desc) && isSpecialJsonForm(desc, input)) {
      return fromJson(desc, toProtoJsonValue(input), {
        registry: this.#getTypeRegistry(),
        ignoreUnknownFields: true,
      });
    }
    if (!hasFields(input)) throw new TypeError(`expected a ${desc.typeName}`);
    // `create` returns a message with `$typeName` unchanged, so the fields that a stored message lacks must be added
    // here.
    const emptyMessage = input.$typeName === desc.typeName ? emptyMessageOf(desc) : undefined;
    const changes = new Map<string, unknown>();
    const wasInsideTypedMessage = this.#isInsideTypedMessage;
    this.#isInsideTypedMessage ||= emptyMessage !== undefined;
    for (const member of desc.members) {
      const key = member.localName;
      const originalValue = valueIn(input, key);
      let value = (originalValue ?? null) === null
        ? originalValue
        : this.at(key, originalValue, () => this.#convertMember(member, originalValue));
      if (emptyMessage !== undefined && (value ?? null) === null) {
        value = Object.hasOwn(emptyMessage, key) ? (create(desc) as Fields)[key] : undefined;
      }
      if (!Object.is(value, originalValue)) changes.set(key, value);
    }
    if (emptyMessage === undefined) this.#moveAliasedFields(desc, input, changes);
    else if (input.$unknown !== undefined) {
      const unknownFields = this.at(
        "$unknown",
        input.$unknown,
        () => this.#convertList(input.$unknown, unknownFieldOf),
      );
      if (unknownFields !== input.$unknown) changes.set("$unknown", unknownFields);
    }
    this.#isInsideTypedMessage = wasInsideTypedMessage;
    // Keep the prototype of the generated message, because a proto2 message has its defaults there.
    const prototype = Object.getPrototypeOf(emptyMessage ?? {});
    if (
      changes.size === 0 && (prototype === Object.prototype || Object.getPrototypeOf(input) === prototype)
    ) {
      return input;
    }
    const message: Fields = { ...input };
    if (emptyMessage === undefined) copyInherited(desc, input, message);
    for (const [key, value] of changes) {
      if (value === undefined) delete message[key];
      else message[key] = value;
    }
    return Object.setPrototypeOf(message, prototype);
  }

  /**
   * Moves fields from their keys in the JSON form to their keys in the generated type. If both keys are set, the
   * generated key wins.
   */
  #moveAliasedFields(desc: DescMessage, input: Fields, changes: Map<string, unknown>): void {
    const movedKeys = new Set<string>();
    for (const [name, field] of fieldsByAlias(desc)) {
      const originalValue = Object.hasOwn(input, name) ? input[name] : undefined;
      if (originalValue === undefined || originalValue === null && !takesNull(field)) continue;
      const key = (field.oneof ?? field).localName;
      const generatedValue = valueIn(input, key);
      if (
        field.oneof === undefined ? generatedValue !== undefined : Object(generatedValue).case !== undefined
      ) continue;
      this.at(name, originalValue, () => {
        if (movedKeys.has(key)) throw new TypeError(`${key} is set twice`);
        movedKeys.add(key);
        const issueCount = this.issues.length;
        const value = this.#convertField(field, originalValue);
        if (this.issues.length > issueCount) return;
        changes.set(key, field.oneof === undefined ? value : { case: field.localName, value }).set(
          name,
          undefined,
        );
      });
    }
    for (const field of desc.fields) {
      const isNull = field.oneof === undefined && input[field.localName] === null;
      if (isNull && takesNull(field)) changes.set(field.localName, this.#convertField(field, null));
    }
  }

  #convertMember(member: DescField | DescOneof, input: unknown): unknown {
    if (member.kind === "field") return this.#convertField(member, input);
    const { case: name, value: originalValue } = fieldsOf(input);
    // Restore `{ case: undefined }`, which JSON serialization turns into `{}`.
    if ((name ?? null) === null) {
      return name === undefined && "case" in Object(input) ? input : { case: undefined };
    }
    const field = member.fields.find((field) => field.localName === name || field.name === name);
    if (field === undefined) return input;
    const value = this.at("value", originalValue, () => this.#convertItem(field, originalValue));
    return Object.is(value, originalValue) && name === field.localName
      ? input
      : { case: field.localName, value };
  }

  #convertField(field: DescField, input: unknown): unknown {
    if (field.fieldKind === "list") return this.#convertList(input, (item) => this.#convertItem(field, item));
    if (field.fieldKind !== "map") return this.#convertItem(field, input);
    const map = fieldsOf(input);
    const entries = Object.entries(map).map(([key, item]) => {
      const value = item === undefined ? item : this.at(key, item, () => {
        scalarOf(field.mapKey, field.mapKey === ScalarType.BOOL ? parseMapKey(key, SCALARS.bool) : key);
        return this.#convertItem(field, item);
      });
      return [key, value] as const;
    });
    return entries.every(([key, value]) => Object.is(value, map[key])) ? map : Object.fromEntries(entries);
  }

  #convertList(input: unknown, convert: (item: unknown) => unknown): unknown {
    if (!Array.isArray(input)) return throwExpected("an array", input);
    const items = Array.from(input, (item, index) => this.at(index, item, () => convert(item)));
    return items.every((item, index) => Object.is(item, input[index])) ? input : items;
  }

  /** Converts the value of a singular field, or one value of a list or map. */
  #convertItem(field: DescField, input: unknown): unknown {
    if (field.enum !== undefined) return enumOf(field.enum, input);
    if (field.message === undefined) {
      const value = scalarOf(field.scalar, input);
      if (!("longAsString" in field && field.longAsString)) return value;
      return typeof input === "string" ? input : String(value);
    }
    if (!isUnwrappedField(field)) {
      const message = this.message(field.message, input);
      return this.#isInsideTypedMessage ? create(field.message, message as Fields) : message;
    }
    const { scalar } = field.message.fields[0]!;
    return field.message.name === "Struct" ? fieldsOf(input) : scalarOf(scalar!, input);
  }
}

const emptyMessages = new WeakMap<DescMessage, Fields>();

function emptyMessageOf(desc: DescMessage): Fields {
  return emptyMessages.get(desc) ?? emptyMessages.set(desc, create(desc)).get(desc)!;
}

/**
 * Whether `null` is a real value of this field. In the JSON form, `null` means "not set", except for `Value` and
 * `NullValue`.
 */
function takesNull({ fieldKind, message, enum: enumeration }: DescField): boolean {
  return fieldKind === "message" && message.typeName === "google.protobuf.Value" ||
    fieldKind === "enum" && enumeration.typeName === "google.protobuf.NullValue";
}

/** Copies the fields that an object inherits, because the fields of a class instance may be getters. */
function copyInherited({ members }: DescMessage, from: Fields, to: Fields): void {
  for (const { localName } of members) {
    if (!Object.hasOwn(from, localName) && valueIn(from, localName) !== undefined) {
      to[localName] = from[localName];
    }
  }
}

/**
 * Converts an entry of `$unknown`: a field that the type did not have when the message was decoded. Such a field is
 * forwarded unchanged.
 */
function unknownFieldOf(input: unknown): unknown {
  const { no, wireType, data } = fieldsOf(input);
  for (const number of [no, wireType]) if (!Number.isInteger(number)) throwExpected("an integer", number);
  const bytes = scalarOf(ScalarType.BYTES, data);
  return bytes === data ? input : { no, wireType, data: bytes };
}
