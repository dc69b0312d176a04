/**
 * Writes packed CBOR. The runtime's native JSON is much faster than encoding each key and text in JavaScript, so keys
 * and texts are collected in one JSON list. Values that JSON would change, or converts slowly, stay in CBOR.
 *
 * @module
 */

import { plainBytes } from "../../base/util/bytes.ts";
import { withoutLoneSurrogates } from "../surrogates.ts";
import { type Converted, serializable } from "../../base/util/serializable.ts";
import type { CborMarshal } from "../cbor/cbor.ts";
import {
  type ContainerWriter,
  LONGEST,
  prependLength,
  write,
  writeByte,
  writeHead,
  writeText,
  writtenBytes,
} from "../cbor/plain_writer.ts";
import {
  EMBEDDED_CBOR_MARK,
  FIRST_SHAPE_MARK,
  JSON_ITEM_MARK,
  MAX_SHAPE_BYTES,
  MAX_SHAPE_KEYS,
  MAX_SHAPES,
  NEW_SHAPE_MARK,
  PACKED_MARK,
} from "./format.ts";

/**
 * The minimum number of fields and items for which packing a message pays off. A shape also pays off from this many
 * rows on.
 */
const MIN_ITEMS_TO_PACK = 8;
/**
 * The longest text that goes into the JSON list, in UTF-16 units. A longer text is faster as CBOR, which needs no
 * escapes.
 */
const MAX_JSON_TEXT_LENGTH = 256;
/**
 * The fixed size that each copied object or list adds to the estimated JSON length, which {@link LONGEST} limits. Its
 * keys and texts are counted separately.
 */
const CONTAINER_JSON_COST = 16;
/** If the first index of an object is at least this large, V8 allocates no slots for the indexes below it. */
const V8_SPARSE_INDEX_THRESHOLD = 1_024;
/**
 * An object with index keys is written as a CBOR map only if V8 allocates at most this many slots per key when it is
 * read.
 */
const MAX_SLOTS_PER_KEY = 16;

const { hasOwnProperty } = Object.prototype;

type Fields = Readonly<Record<string, unknown>>;
type JsonItem = string | Fields | readonly unknown[];

/** A list of keys that the rows of a list share. */
interface Shape {
  readonly keys: readonly string[];
  /** The byte that begins the next object with these keys. */
  markerByte: number;
  /** The size of the list of keys in CBOR, in bytes; 0 until the list has been written. */
  size: number;
}

/**
 * Writes one packed message, as the container writer of `encodePlain`. Each field is read only once. A small message
 * stays plain CBOR.
 */
export class PackedWriter implements ContainerWriter {
  /** The bytes of keys that were saved by using shapes. */
  keyBytes = 0;
  /**
   * The converted form of each value that is not plain data. If the writer falls back to plain CBOR, no `toJSON` has to
   * run again.
   */
  converted: Map<unknown, Converted> | undefined = undefined;
  readonly #cbor: CborMarshal;
  /** The number of fields and items that have been seen in the message so far. */
  #itemCount = 0;
  // The lists are created on first use, because most messages are too small to be packed.
  #jsonItems: JsonItem[] | undefined = undefined;
  #shapes: Shape[] | undefined = undefined;
  /** The approximate length of the JSON. Its limit stops the encoding of a value that contains the same list many times. */
  #jsonLength = 0;
  #writtenShapes = 0;
  /** The shape that the next object probably has. */
  #expectedShape: Shape | undefined = undefined;
  /** The key or index of the current value, which is the argument of its `toJSON`. */
  #currentKey: string | number = "";

  constructor(cbor: CborMarshal) {
    this.#cbor = cbor;
  }

  writeObject(value: Fields, levels: number): boolean {
    const shape = this.#expectedShape;
    this.#expectedShape = undefined;
    if (shape !== undefined && hasKeys(value, shape.keys)) return this.#writeRow(value, shape, levels);
    const keys = Object.keys(value);
    if ((this.#itemCount += keys.length) < MIN_ITEMS_TO_PACK || isCheaperAsCborMap(keys)) {
      return this.#writeMap(value, keys, levels);
    }
    return isIndex(keys[0])
      ? this.#writeSparseAsJson(value, keys, levels)
      : this.#writeObjectAsJson(value, levels);
  }

  writeList(value: readonly unknown[], levels: number): boolean {
    const { length } = value;
    if (length > LONGEST) return false;
    this.#itemCount += length;
    if (this.#itemCount >= MIN_ITEMS_TO_PACK && isShortText(value[0])) {
      return this.#writeListAsJson(value, levels);
    }
    writeHead(0x80, length);
    const shape = length < MIN_ITEMS_TO_PACK ? undefined : this.#shapeOfRows(value[0], value[1]);
    for (let i = 0; i < length; i++) {
      this.#expectedShape = shape;
      if (!this.#writeItem(value[i], i, levels - 1)) return false;
    }
    return true;
  }

  writeOther(value: unknown, levels: number): boolean {
    if (value instanceof Uint8Array) return write(plainBytes(value), levels);
    if (isPlainDataObject(value)) return this.writeObject(value, levels);
    const key = `${this.#currentKey}`;
    const data = serializable(value, { format: "CBOR", maxDepth: levels, key });
    (this.converted ??= new Map()).set(value, { key, data });
    if (data !== value && !(data instanceof Map || data instanceof Set)) return write(data, levels);
    this.#jsonItems ??= [];
    return writeByte(EMBEDDED_CBOR_MARK) && write(plainBytes(this.#cbor.encodeData(data)), levels);
  }

  finish(): boolean {
    if (this.#jsonItems === undefined && this.#writtenShapes === 0) return true;
    const items = this.#jsonItems ?? [];
    const rawJson = JSON.stringify(withoutToJson(items));
    const json = withoutLoneSurrogates(rawJson);
    // Do not pack if a key has a lone surrogate. Replacing it with U+FFFD can make two keys equal, and the reader would
    // then fill the wrong fields.
    if (json !== rawJson && items.some(hasIllFormedKey)) return false;
    return prependLength(PACKED_MARK) && writeText(json);
  }

  #writeMap(value: Fields, keys: readonly string[], levels: number): boolean {
    writeHead(0xa0, keys.length);
    for (let i = 0; i < keys.length; i++) {
      const key = keys[i]!;
      if (key === "__proto__" || !writeText(key)) return false;
      const item = value[key];
      // A single character costs less in CBOR than as an item of the JSON.
      const isCharacter = typeof item === "string" && item.length === 1;
      if (!(isCharacter ? write(item, levels - 1) : this.#writeItem(item, key, levels - 1))) return false;
    }
    return true;
  }

  /** Puts a copy of an object into the JSON, with `null` for each field that is written as CBOR. */
  #writeObjectAsJson(value: Fields, levels: number): boolean {
    // Spread the object and use `for … in`: JavaScript engines do that much faster than looking up each key.
    const copy: Record<string, unknown> = { ...value };
    if (levels === 1 || !this.#addToJson(copy, CONTAINER_JSON_COST)) return false;
    let length = 0;
    for (const key in copy) {
      if (key === "__proto__") return false;
      length += key.length;
      const item = copy[key];
      if (isShortText(item)) {
        length += item.length;
      } else if (!isIntegerOrBoolean(item) && hasOwnProperty.call(copy, key)) {
        this.#currentKey = key;
        if (!write(item, levels - 1)) return false;
        copy[key] = null;
      }
    }
    this.#jsonLength += length;
    return true;
  }

  /**
   * Like `#writeObjectAsJson`, for an object whose keys are scattered array indexes. V8 iterates such an object slowly
   * with `for … in`.
   */
  #writeSparseAsJson(value: Fields, keys: readonly string[], levels: number): boolean {
    const copy: Record<string, unknown> = {};
    if (levels === 1 || !this.#addToJson(copy, CONTAINER_JSON_COST)) return false;
    for (const key of keys) {
      if (key === "__proto__") return false;
      const item = value[key];
      const staysInJson = isShortText(item) || isIntegerOrBoolean(item);
      copy[key] = staysInJson ? item : null;
      this.#jsonLength += key.length + (isShortText(item) ? item.length : 0);
      this.#currentKey = key;
      if (!staysInJson && !write(item, levels - 1)) return false;
    }
    return true;
  }

  /** Copies a list into the message's JSON. An item that is no short text is written as CBOR, and is `null` in the copy. */
  #writeListAsJson(value: readonly unknown[], levels: number): boolean {
    const copy = value.slice();
    if (levels === 1 || !this.#addToJson(withoutToJson(copy), CONTAINER_JSON_COST + copy.length)) {
      return false;
    }
    for (let i = 0; i < copy.length; i++) {
      const item = copy[i];
      if (isShortText(item)) {
        this.#jsonLength += item.length;
      } else {
        this.#currentKey = i;
        if (!write(item, levels - 1)) return false;
        copy[i] = null;
      }
    }
    return true;
  }

  #writeItem(item: unknown, key: string | number, levels: number): boolean {
    if (isShortText(item) && this.#itemCount >= MIN_ITEMS_TO_PACK) {
      return levels > 0 && this.#addToJson(item, item.length);
    }
    this.#currentKey = key;
    return write(item, levels);
  }

  #addToJson(item: JsonItem, length: number): boolean {
    (this.#jsonItems ??= []).push(item);
    return (this.#jsonLength += length) <= LONGEST && writeByte(JSON_ITEM_MARK);
  }

  /**
   * Returns the shape that a list's first two items share. Returns `undefined` if they share none, or the message
   * already has the maximum number of shapes.
   */
  #shapeOfRows(first: unknown, second: unknown): Shape | undefined {
    if (!mayBeRow(first) || !mayBeRow(second)) return undefined;
    const shapes = this.#shapes ??= [];
    const existingShape = shapes.find(({ keys }) => hasKeys(first, keys));
    if (existingShape !== undefined || shapes.length === MAX_SHAPES) return existingShape;
    const keys = Object.keys(first);
    if (!canBeShape(keys) || !hasKeys(second, keys)) return undefined;
    shapes.push({ keys, markerByte: NEW_SHAPE_MARK, size: 0 });
    return shapes.at(-1);
  }

  #writeRow(value: Fields, shape: Shape, levels: number): boolean {
    if (!this.#writeShape(shape)) return false;
    const { keys } = shape;
    let i = 0;
    for (const key in value) {
      // Check each key again, because a getter may have removed one.
      if (key !== keys[i++] || !this.#writeItem(value[key], key, levels - 1)) return false;
    }
    return i === keys.length;
  }

  /** Writes the marker byte of a shape, followed by its keys if the shape is new. */
  #writeShape(shape: Shape): boolean {
    if (!writeByte(shape.markerByte) || (this.keyBytes += shape.size) > LONGEST) return false;
    if (shape.markerByte !== NEW_SHAPE_MARK) return true;
    const startOffset = writtenBytes();
    writeHead(0x80, shape.keys.length);
    for (const key of shape.keys) if (!writeText(key)) return false;
    shape.markerByte = FIRST_SHAPE_MARK + this.#writtenShapes++;
    shape.size = writtenBytes() - startOffset;
    return true;
  }
}

function isShortText(item: unknown): item is string {
  return typeof item === "string" && item.length <= MAX_JSON_TEXT_LENGTH;
}

/**
 * Whether an object with these keys is cheaper as a CBOR map than as JSON. Runtimes store array indexes apart from
 * other keys, and are many times slower at copying or iterating an object that has any. But a reader that assigns a few
 * small indexes, such as 200 and 404, makes V8 allocate a slot for every index below them, which `JSON.parse` avoids.
 */
function isCheaperAsCborMap(keys: readonly string[]): boolean {
  // Checking the first key is enough, because index keys come first, in ascending order.
  if (!isIndex(keys[0])) return false;
  return Number(keys[0]) >= V8_SPARSE_INDEX_THRESHOLD ||
    Number(keys.findLast(isIndex)) < MAX_SLOTS_PER_KEY * keys.length;
}

function isIndex(key: string | undefined): boolean {
  return key !== undefined && key.charCodeAt(0) <= 0x39 && `${Number(key) >>> 0}` === key;
}

/**
 * Hides a list's inherited `toJSON`. Some old libraries add that method to all arrays, and `JSON.stringify` would call
 * it.
 */
function withoutToJson<T extends object>(list: T): T {
  return "toJSON" in list ? Object.defineProperty(list, "toJSON", { value: undefined }) : list;
}

/**
 * Whether a value is a boolean or a 32-bit integer, which stay in the JSON. Other numbers are converted faster as CBOR,
 * which also supports `NaN`.
 */
function isIntegerOrBoolean(item: unknown): boolean {
  return typeof item === "number" ? (item | 0) === item : typeof item === "boolean";
}

/**
 * Whether a value may be a row of a list. The prototype is not checked, because database drivers return rows as class
 * instances, or without a prototype.
 */
function mayBeRow(value: unknown): value is Fields {
  return typeof value === "object" && value !== null && !Array.isArray(value) && !ArrayBuffer.isView(value);
}

/**
 * Whether a value is a plain object. This includes objects without a prototype, and objects with a data field named
 * `constructor` or `toJSON`.
 */
function isPlainDataObject(value: unknown): value is Fields {
  if (typeof value !== "object" || Array.isArray(value)) return false;
  if (typeof (value as Fields).toJSON === "function") return false;
  const prototype = Object.getPrototypeOf(value);
  return prototype === null || prototype === Object.prototype;
}

/** Whether an object has exactly these keys, in this order, and inherits none. */
function hasKeys(value: Fields, keys: readonly string[]): boolean {
  let i = 0;
  for (const key in value) if (key !== keys[i++] || !hasOwnProperty.call(value, key)) return false;
  return i === keys.length;
}

/** Whether a list of keys is suitable for a shape, and within its limits. */
function canBeShape(keys: readonly string[]): boolean {
  if (keys.length > MAX_SHAPE_KEYS || isCheaperAsCborMap(keys)) return false;
  // Estimate the largest possible size: a UTF-16 unit takes up to three bytes, and so does a CBOR header.
  let bytes = 3;
  for (const key of keys) {
    if (key === "__proto__") return false;
    bytes += 3 * key.length + 3;
  }
  return bytes <= MAX_SHAPE_BYTES;
}

function hasIllFormedKey(item: JsonItem): boolean {
  return typeof item !== "string" && Object.keys(item).some((key) => !key.isWellFormed());
}
