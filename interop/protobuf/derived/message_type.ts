/**
 * Encodes and decodes proto3 messages, driven by a list of their fields.
 *
 * muon has its own codec for two reasons. Reflection, health checks and services with schemas then work without an
 * extra package. And for small messages, this codec needs a fraction of the CPU time of protobuf-es.
 * `interop/protobuf/internal/binary_test.ts` compares the two.
 *
 * @module
 */

import type { Marshal } from "../../../runtime/codec/codec.ts";
import { messageOf } from "../../../runtime/base/model/errors.ts";
import { isPromise } from "../../../runtime/base/util/async.ts";
import { EMPTY, isBytes } from "../../../runtime/base/util/bytes.ts";
import { decodeError, encodeError } from "../../../runtime/codec/errors.ts";
import { type FieldType, MESSAGE_ID, SCALARS, throwExpected } from "./scalars.ts";
import { descend, Reader, Wire, Writer } from "./wire.ts";

/** The fields of a message, by property. */
export type Fields = Record<string, unknown>;

/** One field of a message. */
export interface Field {
  /** The field's number. */
  readonly number: number;
  /** The field's property name in JavaScript. */
  readonly key: string;
  /** The field's name in a `.proto` file. @default {`key` in snake_case} */
  readonly name?: string;
  /** The type of the field's value, or of the values in its list or map. */
  readonly type: FieldType;
  /** Whether the field is a list. Lists of numbers are packed, unless this is `expanded`. @default {false} */
  readonly repeated?: boolean | "expanded";
  /** The type of the keys, if the field is a map. */
  readonly mapKey?: FieldType;
  /**
   * If true, the property is missing when the field was not sent. Otherwise the property then has its zero value.
   * @default {false}
   */
  readonly optional?: boolean;
  /** The name of the `oneof` to which the field belongs. */
  readonly oneof?: string;
  /** The field's comment in a `.proto` file. */
  readonly comment?: string;
}

/** How the messages of a type look in JavaScript. By default they are objects with a property for each field. */
export interface MessageShape {
  /**
   * Whether messages look as in protobuf-es: with `$typeName`, unknown fields in `$unknown`, and a `{ case, value }`
   * for each `oneof`.
   */
  readonly generated?: boolean;
  /** Converts a value to fields before it is written. */
  readonly wrap?: (value: unknown) => Fields;
  /** Converts the fields that were read to a value. */
  readonly unwrap?: (fields: Fields) => unknown;
  /** Whether `null` is a value of this type. */
  readonly nullable?: boolean;
  /** Called for a message that has keys which were not written, to refuse misspelled keys. */
  readonly checkKeys?: KeyCheck | undefined;
}

/** Throws for the keys of one message that are alternative names of its fields, and would be dropped. */
export type KeyCheck = (message: Fields) => void;

/** Reads and writes one field. */
interface FieldCodec {
  /** The field's name in error messages. */
  readonly key: string;
  /** The message's property that holds the field's value. */
  readonly property: string;
  /** Returns the value of the property if the field was not sent. If this is `undefined`, the property is left out. */
  readonly initial: (() => unknown) | undefined;
  /** Writes the value of the property, with tags. */
  write(writer: Writer, value: unknown): void;
  /** Reads what follows a tag, and returns the new value of the property. */
  read(reader: Reader, previous: unknown, tag: number): unknown;
}

interface UnknownField {
  readonly no: number;
  readonly wireType: number;
  readonly data: Uint8Array;
}

/** For the memory limit, an unknown field counts as this many known fields, because it takes about that much memory. */
const UNKNOWN_FIELD_SIZE = 8;

/** An error that already names its field. */
class FieldError extends TypeError {}

/**
 * The writer that is reused for encoding. It is unset while in use, because a getter of a message may encode another
 * message.
 */
let idleWriter: Writer | undefined;

/**
 * A message type.
 *
 * @example
 * ```ts
 * const Hello = new MessageType("greeter.Hello").define([{ number: 1, key: "name", type: SCALARS.string }]);
 * Hello.decode(Hello.encode({ name: "John" })); // { name: "John" }
 * ```
 */
export class MessageType implements FieldType, Marshal {
  readonly name: string;
  readonly id: number = MESSAGE_ID;
  readonly wire: number = Wire.LEN;
  readonly zero: null | undefined;
  /** The type's fields, in the order of their declaration. */
  fields: readonly Field[] = [];
  readonly #shape: MessageShape;
  readonly #codecs: FieldCodec[] = [];
  readonly #byTag = new Map<number, FieldCodec>();

  constructor(name: string, { generated = false, wrap, unwrap, nullable, checkKeys }: MessageShape = {}) {
    this.name = name;
    this.zero = nullable ? null : undefined;
    this.#shape = { generated, wrap, unwrap, checkKeys };
  }

  /** Sets the fields. Call it once. It is separate from the constructor so that a message can contain itself. */
  define(fields: readonly Field[]): this {
    this.fields = fields;
    for (const field of fields.toSorted((a, b) => a.number - b.number)) {
      const codec = codecOf(field, this.#shape);
      this.#codecs.push(codec);
      if (field.mapKey === undefined) this.#byTag.set(tagOf(field), codec);
      // Readers must accept lists of numbers both packed and expanded.
      if (field.mapKey !== undefined || field.repeated) this.#byTag.set(tagOf(field, Wire.LEN), codec);
    }
    return this;
  }

  encode(value: unknown): Uint8Array {
    if (value === undefined) return EMPTY;
    const writer = idleWriter ?? new Writer();
    idleWriter = undefined;
    try {
      this.#writeFields(writer, value);
    } catch (cause) {
      throw encodeError(this.name, cause);
    }
    idleWriter = writer;
    return writer.finish();
  }

  decode(bytes: Uint8Array): unknown {
    try {
      return this.#readFields(new Reader(bytes), undefined);
    } catch (cause) {
      throw decodeError(this.name, cause);
    }
  }

  write(writer: Writer, value: unknown): void {
    descend(writer);
    const lengthMark = writer.open();
    this.#writeFields(writer, value);
    writer.close(lengthMark);
    writer.depth--;
  }

  read(reader: Reader, previous?: unknown): unknown {
    descend(reader);
    const outerLimit = reader.open();
    const message = this.#readFields(reader, this.#shape.unwrap ? undefined : previous as Fields | undefined);
    reader.close(outerLimit);
    reader.depth--;
    return message;
  }

  #writeFields(writer: Writer, value: unknown): void {
    const { wrap, generated, checkKeys } = this.#shape;
    const message = wrap === undefined ? fieldsOf(value) : wrap(value);
    let usedKeys = 0;
    for (const codec of this.#codecs) {
      const field = valueIn(message, codec.property);
      if (field === undefined) continue;
      // The members of a `oneof` share one property, so write only the member that its `case` names.
      const selectedKey = codec.key === codec.property ? codec.key : (field as Fields | null)?.case;
      if (selectedKey === codec.key) usedKeys++;
      else if (selectedKey !== undefined) continue;
      try {
        codec.write(writer, field);
      } catch (cause) {
        // Do not name a field of a wrapper message, which the user does not know. The enclosing field is named instead.
        if (cause instanceof FieldError || wrap !== undefined) throw cause;
        throw new FieldError(`field "${codec.key}": ${messageOf(cause)}`);
      }
    }
    if (checkKeys !== undefined && countKeys(message) !== usedKeys) {
      checkKeys(message);
    }
    if (!generated || message.$unknown === undefined || message.$typeName !== this.name) return;
    for (const { no, wireType, data } of message.$unknown as UnknownField[]) {
      writer.varint(no * 8 + wireType);
      writer.raw(data);
    }
  }

  #readFields(reader: Reader, previous: Fields | undefined): unknown {
    const { unwrap, generated } = this.#shape;
    reader.allocate(this.#codecs.length + 1);
    const message = previous ?? this.#createEmptyMessage();
    while (reader.more) {
      const tag = reader.tag();
      const codec = this.#byTag.get(tag);
      if (codec !== undefined) {
        message[codec.property] = codec.read(reader, valueIn(message, codec.property), tag);
        continue;
      }
      const data = reader.skip(tag);
      if (generated) {
        reader.allocate(UNKNOWN_FIELD_SIZE);
        ((message.$unknown ??= []) as UnknownField[]).push({ no: tag >>> 3, wireType: tag & 7, data });
      }
    }
    return unwrap === undefined ? message : unwrap(message);
  }

  #createEmptyMessage(): Fields {
    const message: Fields = {};
    if (this.#shape.generated) message.$typeName = this.name;
    for (const { property, initial } of this.#codecs) {
      if (initial !== undefined) message[property] = initial();
    }
    return message;
  }
}

/** Whether the properties of a value can be the fields of a message or the entries of a map. */
export function hasFields(value: unknown): value is Fields {
  // Refuse lists, bytes, maps, dates and promises, which would silently become empty messages.
  return typeof value === "object" && value !== null &&
    (value.constructor === Object ||
      !(Symbol.iterator in value || value instanceof Date || isPromise(value)));
}

/**
 * Returns the value as the fields of a message, if {@link hasFields} accepts it.
 *
 * @throws {TypeError} For any other value.
 */
export function fieldsOf(value: unknown): Fields {
  return hasFields(value) ? value : throwExpected("a plain object", value);
}

/**
 * Reads a property of a message. Ignores the methods that every object inherits, because a field may be named
 * `constructor`.
 */
export function valueIn(message: Fields, property: string): unknown {
  const value = message[property];
  return typeof value === "function" && property in Object.prototype ? undefined : value;
}

/** Counts a message's keys, to detect keys that were not written. Counting is much faster than looking each key up. */
function countKeys(message: Fields): number {
  let count = 0;
  for (const key in message) if (key !== "$typeName") count++;
  return count;
}

function tagOf({ number, type }: Field, wire: number = type.wire): number {
  return number * 8 + wire;
}

function codecOf(field: Field, { generated }: MessageShape): FieldCodec {
  if (field.mapKey !== undefined) return mapCodec(field, field.mapKey);
  if (field.repeated) return listCodec(field);
  return generated && field.oneof !== undefined ? oneofCodec(field, field.oneof) : singleCodec(field);
}

function singleCodec(field: Field): FieldCodec {
  const { key, type, type: { zero } } = field;
  const tag = tagOf(field);
  const hasDefault = !field.optional && field.oneof === undefined && zero !== undefined;
  const omitsZero = hasDefault && zero !== null;
  return {
    key,
    property: key,
    initial: hasDefault ? () => zero : undefined,
    write(writer, value) {
      if (value === null && zero !== null) return;
      if (omitsZero && (zero === EMPTY ? isBytes(value) && value.length === 0 : Object.is(value, zero))) {
        return;
      }
      writer.varint(tag);
      type.write(writer, value);
    },
    read: (reader, previous) => type.read(reader, previous),
  };
}

function oneofCodec(field: Field, property: string): FieldCodec {
  const { key, type } = field;
  const tag = tagOf(field);
  return {
    key,
    property,
    initial: () => ({ case: undefined }),
    write(writer, oneof) {
      if (oneof === null || fieldsOf(oneof).case !== key) return;
      writer.varint(tag);
      type.write(writer, (oneof as Fields).value);
    },
    read(reader, previous) {
      const oneof = previous as Fields;
      return { case: key, value: type.read(reader, oneof.case === key ? oneof.value : undefined) };
    },
  };
}

function listCodec(field: Field): FieldCodec {
  const { key, type } = field;
  const itemTag = tagOf(field);
  const isPacked = type.wire !== Wire.LEN && field.repeated !== "expanded";
  return {
    key,
    property: key,
    initial: field.optional ? undefined : () => [] as unknown[],
    write(writer, items) {
      if (items === null) return;
      if (!Array.isArray(items)) throwExpected("an array", items);
      if (isPacked && items.length > 0) {
        writer.varint(tagOf(field, Wire.LEN));
        const lengthMark = writer.open();
        for (const item of items) type.write(writer, item);
        return writer.close(lengthMark);
      }
      for (const item of items) {
        writer.varint(itemTag);
        type.write(writer, item);
      }
    },
    read(reader, previous, tag) {
      const items = (previous ?? []) as unknown[];
      if (tag === itemTag) items.push(type.read(reader));
      else {
        const outerLimit = reader.open();
        while (reader.more) items.push(type.read(reader));
        reader.close(outerLimit);
      }
      return items;
    },
  };
}

/** Returns the codec of a map field. On the wire, a map is a list of messages that each have a key and a value. */
function mapCodec(field: Field, keyType: FieldType): FieldCodec {
  const { key, type } = field;
  const tag = tagOf(field, Wire.LEN);
  const entryType = new MessageType(key, { wrap: fieldsOf }).define([
    { number: 1, key: "key", type: keyType, optional: true },
    { number: 2, key: "value", type, optional: true },
  ]);
  const zeroValueOf = (reader: Reader) => {
    if (!(type instanceof MessageType)) return type.zero;
    reader.allocate(type.fields.length);
    return type.decode(EMPTY);
  };
  return {
    key,
    property: key,
    initial: field.optional ? undefined : () => ({}),
    write(writer, map) {
      if (map === null) return;
      for (const [name, value] of Object.entries(fieldsOf(map))) {
        if (value === undefined) continue;
        writer.varint(tag);
        entryType.write(writer, { key: parseMapKey(name, keyType), value });
      }
    },
    read(reader, previous) {
      const map = (previous ?? {}) as Fields;
      const { key = keyType.zero, value = zeroValueOf(reader) } = entryType.read(reader) as Fields;
      if (key !== "__proto__") map[String(key)] = value;
      else Object.defineProperty(map, key, { value, enumerable: true, writable: true, configurable: true });
      return map;
    },
  };
}

/**
 * Converts a property name to the key of a protobuf map. An invalid name stays a string, which the key's type then
 * refuses.
 */
export function parseMapKey(name: string, type: FieldType): unknown {
  if (type === SCALARS.bool && (name === "true" || name === "false")) return name === "true";
  return type.zero === 0 && /^-?\d+$/.test(name) ? Number(name) : name;
}
