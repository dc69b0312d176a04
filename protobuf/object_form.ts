/**
 * Checks a message, and converts it to the object form. Each of its parts may come in either of the forms that `fields.ts`
 * describes. Keys that the type does not have are no error, because a newer program may have written them.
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
import { messageOf } from "../runtime/model/errors.ts";
import { MAX_ISSUES } from "../runtime/model/schema/large_values.ts";
import type { StandardIssue } from "../runtime/model/schema/schema.ts";
import { type Fields, fieldsOf, hasFields, parseKey, valueIn } from "../runtime/protobuf/message_type.ts";
import { expected, SCALARS } from "../runtime/protobuf/scalars.ts";
import { fieldsByOtherName, hasOwnJsonForm, isBare, isOwnJsonForm, jsonOf } from "./fields.ts";
import { enumOf, scalarOf } from "./scalar_forms.ts";

/** The result of {@link objectFormOf}. */
export interface ObjectForm {
  /** What `create` of protobuf-es takes. A part that is wrong, or needs no change, is the given one. */
  readonly value: unknown;
  /** What is wrong. */
  readonly issues: readonly StandardIssue[];
}

/**
 * Converts a value, and leaves the given one unchanged.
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
  readonly #types: () => Registry;
  /** Whether the present part is in a message with `$typeName`, into which `create` does not look. */
  #isInComplete = false;

  constructor(types: () => Registry) {
    this.#types = types;
  }

  /** Converts one part. If that throws, notes the issue, and returns the part as it was given. */
  at(key: string | number | undefined, given: unknown, convert: () => unknown): unknown {
    if (this.issues.length > MAX_ISSUES) return given;
    if (key !== undefined) this.#path.push(key);
    try {
      return convert();
    } catch (error) {
      this.issues.push({ message: messageOf(error), path: [...this.#path] });
      return given;
    } finally {
      if (key !== undefined) this.#path.pop();
    }
  }

  message(desc: DescMessage, given: unknown): unknown {
    if (hasOwnJsonForm(desc) && isOwnJsonForm(desc, given)) {
      return fromJson(desc, jsonOf(given), { registry: this.#types(), ignoreUnknownFields: true });
    }
    if (!hasFields(given)) throw new TypeError(`expected a ${desc.typeName}`);
    // `create` returns such a message as it is, so what a stored one lacks must be added here.
    const blank = given.$typeName === desc.typeName ? blankOf(desc) : undefined;
    const changes = new Map<string, unknown>();
    const wasInComplete = this.#isInComplete;
    this.#isInComplete ||= blank !== undefined;
    for (const member of desc.members) {
      const key = member.localName;
      const old = valueIn(given, key);
      let value = (old ?? null) === null ? old : this.at(key, old, () => this.#member(member, old));
      if (blank !== undefined && (value ?? null) === null) {
        value = Object.hasOwn(blank, key) ? (create(desc) as Fields)[key] : undefined;
      }
      if (!Object.is(value, old)) changes.set(key, value);
    }
    if (blank === undefined) this.#takeOtherNames(desc, given, changes);
    else if (given.$unknown !== undefined) {
      const unknown = this.at("$unknown", given.$unknown, () => this.#list(given.$unknown, unknownFieldOf));
      if (unknown !== given.$unknown) changes.set("$unknown", unknown);
    }
    this.#isInComplete = wasInComplete;
    // The prototype of a proto2 message has its defaults.
    const prototype = Object.getPrototypeOf(blank ?? {});
    if (
      changes.size === 0 && (prototype === Object.prototype || Object.getPrototypeOf(given) === prototype)
    ) {
      return given;
    }
    const message: Fields = { ...given };
    if (blank === undefined) copyInherited(desc, given, message);
    for (const [key, value] of changes) {
      if (value === undefined) delete message[key];
      else message[key] = value;
    }
    return Object.setPrototypeOf(message, prototype);
  }

  /** Moves the fields that have their key of the JSON form. A key of the object form wins. */
  #takeOtherNames(desc: DescMessage, given: Fields, changes: Map<string, unknown>): void {
    const taken = new Set<string>();
    for (const [name, field] of fieldsByOtherName(desc)) {
      const old = Object.hasOwn(given, name) ? given[name] : undefined;
      if (old === undefined || old === null && !takesNull(field)) continue;
      const key = (field.oneof ?? field).localName;
      const own = valueIn(given, key);
      if (field.oneof === undefined ? own !== undefined : Object(own).case !== undefined) continue;
      this.at(name, old, () => {
        if (taken.has(key)) throw new TypeError(`${key} is set twice`);
        taken.add(key);
        const before = this.issues.length;
        const value = this.#field(field, old);
        if (this.issues.length > before) return;
        changes.set(key, field.oneof === undefined ? value : { case: field.localName, value }).set(
          name,
          undefined,
        );
      });
    }
    for (const field of desc.fields) {
      const isNull = field.oneof === undefined && given[field.localName] === null;
      if (isNull && takesNull(field)) changes.set(field.localName, this.#field(field, null));
    }
  }

  #member(member: DescField | DescOneof, given: unknown): unknown {
    if (member.kind === "field") return this.#field(member, given);
    const { case: name, value: old } = fieldsOf(given);
    // JSON has left `{}` for `{ case: undefined }`.
    if ((name ?? null) === null) {
      return name === undefined && "case" in Object(given) ? given : { case: undefined };
    }
    const field = member.fields.find((field) => field.localName === name || field.name === name);
    if (field === undefined) return given;
    const value = this.at("value", old, () => this.#item(field, old));
    return Object.is(value, old) && name === field.localName ? given : { case: field.localName, value };
  }

  #field(field: DescField, given: unknown): unknown {
    if (field.fieldKind === "list") return this.#list(given, (item) => this.#item(field, item));
    if (field.fieldKind !== "map") return this.#item(field, given);
    const map = fieldsOf(given);
    const entries = Object.entries(map).map(([key, item]) => {
      const value = item === undefined ? item : this.at(key, item, () => {
        scalarOf(field.mapKey, field.mapKey === ScalarType.BOOL ? parseKey(key, SCALARS.bool) : key);
        return this.#item(field, item);
      });
      return [key, value] as const;
    });
    return entries.every(([key, value]) => Object.is(value, map[key])) ? map : Object.fromEntries(entries);
  }

  #list(given: unknown, convert: (item: unknown) => unknown): unknown {
    if (!Array.isArray(given)) return expected("an array", given);
    const items = Array.from(given, (item, index) => this.at(index, item, () => convert(item)));
    return items.every((item, index) => Object.is(item, given[index])) ? given : items;
  }

  /** Converts the value of a singular field, or one value of a list or map. */
  #item(field: DescField, given: unknown): unknown {
    if (field.enum !== undefined) return enumOf(field.enum, given);
    if (field.message === undefined) {
      const value = scalarOf(field.scalar, given);
      if (!("longAsString" in field && field.longAsString)) return value;
      return typeof given === "string" ? given : String(value);
    }
    if (!isBare(field)) {
      const message = this.message(field.message, given);
      return this.#isInComplete ? create(field.message, message as Fields) : message;
    }
    const { scalar } = field.message.fields[0]!;
    return field.message.name === "Struct" ? fieldsOf(given) : scalarOf(scalar!, given);
  }
}

const blanks = new WeakMap<DescMessage, Fields>();

function blankOf(desc: DescMessage): Fields {
  return blanks.get(desc) ?? blanks.set(desc, create(desc)).get(desc)!;
}

/** In the JSON form, `null` means that a field is not set, except for these two types. */
function takesNull({ fieldKind, message, enum: enumeration }: DescField): boolean {
  return fieldKind === "message" && message.typeName === "google.protobuf.Value" ||
    fieldKind === "enum" && enumeration.typeName === "google.protobuf.NullValue";
}

/** The fields of a class's instance may be getters. */
function copyInherited({ members }: DescMessage, from: Fields, to: Fields): void {
  for (const { localName } of members) {
    if (!Object.hasOwn(from, localName) && valueIn(from, localName) !== undefined) {
      to[localName] = from[localName];
    }
  }
}

/** A field that the type did not have when the message was decoded. It is sent on as it is. */
function unknownFieldOf(given: unknown): unknown {
  const { no, wireType, data } = fieldsOf(given);
  for (const number of [no, wireType]) if (!Number.isInteger(number)) expected("an integer", number);
  const bytes = scalarOf(ScalarType.BYTES, data);
  return bytes === data ? given : { no, wireType, data: bytes };
}
