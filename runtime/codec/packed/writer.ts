/**
 * Writes packed CBOR. The runtime converts JSON much faster than JavaScript converts each key and text, so these are
 * collected in one JSON list. What JSON would change or converts slowly stays in CBOR.
 *
 * @module
 */

import { plainBytes } from "../../util/bytes.ts";
import { withoutLoneSurrogates } from "../../util/json.ts";
import { type Converted, serializable } from "../../util/serializable.ts";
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
  EMBEDDED,
  FIRST_SHAPE,
  FROM_JSON,
  MAX_KEYS,
  MAX_SHAPE_BYTES,
  MAX_SHAPES,
  NEW_SHAPE,
  PACKED,
} from "./format.ts";

/** Packing pays from this many fields and items in a message on, and a shape from this many rows on. */
const WORTH_PACKING = 8;
/** Longest text that goes into the JSON, in UTF-16 units. A longer text is converted faster without escapes. */
const LONGEST_IN_JSON = 256;
/** What the copy of an object or a list counts towards {@link LONGEST}, besides its keys and texts. */
const COPY_SIZE = 16;
/** If the first index of an object is at least this large, V8 allocates no slots for the indexes below it. */
const LARGEST_GAP = 1_024;
/** Most slots that a map of CBOR may cost its reader for each key. */
const SLOTS_PER_KEY = 16;

const { hasOwnProperty } = Object.prototype;

type Fields = Readonly<Record<string, unknown>>;
type JsonItem = string | Fields | readonly unknown[];

/** The keys that the rows of a list have. */
interface Shape {
  readonly keys: readonly string[];
  /** The byte that begins the next object with these keys. */
  mark: number;
  /** Bytes of the list of keys in CBOR; 0 until it is written. */
  size: number;
}

/** Writes one message, for `encodePlain`. Each field is read once. A small message stays plain CBOR. */
export class PackedWriter implements ContainerWriter {
  /** Bytes of the keys that shapes have left out. */
  keyBytes = 0;
  /** What each value that is not plain has become. If the writer gives up, no `toJSON` need run again. */
  converted: Map<unknown, Converted> | undefined = undefined;
  readonly #cbor: CborMarshal;
  /** Fields and items of the message, as far as they are known. */
  #count = 0;
  // The lists are created on first use, because most messages are too small to be packed.
  #json: JsonItem[] | undefined = undefined;
  #shapes: Shape[] | undefined = undefined;
  /** About the length of the JSON. It stops a value that contains the same list again and again. */
  #jsonLength = 0;
  #writtenShapes = 0;
  /** The shape that the next object probably has. */
  #expected: Shape | undefined = undefined;
  /** The key or index of the current value, which is the argument of its `toJSON`. */
  #key: string | number = "";

  constructor(cbor: CborMarshal) {
    this.#cbor = cbor;
  }

  writeObject(value: Fields, levels: number): boolean {
    const shape = this.#expected;
    this.#expected = undefined;
    if (shape !== undefined && hasKeys(value, shape.keys)) return this.#writeRow(value, shape, levels);
    const keys = Object.keys(value);
    if ((this.#count += keys.length) < WORTH_PACKING || suitsMap(keys)) {
      return this.#writeMap(value, keys, levels);
    }
    return isIndex(keys[0])
      ? this.#writeSparseAsJson(value, keys, levels)
      : this.#writeObjectAsJson(value, levels);
  }

  writeList(value: readonly unknown[], levels: number): boolean {
    const { length } = value;
    if (length > LONGEST) return false;
    this.#count += length;
    if (this.#count >= WORTH_PACKING && isShortText(value[0])) return this.#writeListAsJson(value, levels);
    writeHead(0x80, length);
    const shape = length < WORTH_PACKING ? undefined : this.#shapeOfRows(value[0], value[1]);
    for (let i = 0; i < length; i++) {
      this.#expected = shape;
      if (!this.#writeItem(value[i], i, levels - 1)) return false;
    }
    return true;
  }

  writeOther(value: unknown, levels: number): boolean {
    if (value instanceof Uint8Array) return write(plainBytes(value), levels);
    if (isBareObject(value)) return this.writeObject(value, levels);
    const key = `${this.#key}`;
    const data = serializable(value, { format: "CBOR", maxDepth: levels, key });
    (this.converted ??= new Map()).set(value, { key, data });
    if (data !== value && !(data instanceof Map || data instanceof Set)) return write(data, levels);
    this.#json ??= [];
    return writeByte(EMBEDDED) && write(plainBytes(this.#cbor.encodeData(data)), levels);
  }

  finish(): boolean {
    if (this.#json === undefined && this.#writtenShapes === 0) return true;
    const items = this.#json ?? [];
    const exact = JSON.stringify(withoutToJson(items));
    const json = withoutLoneSurrogates(exact);
    // With U+FFFD, two keys can become the same. The reader would then fill the wrong fields.
    if (json !== exact && items.some(hasBrokenKey)) return false;
    return prependLength(PACKED) && writeText(json);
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
    // Engines copy a whole object, and walk it with `for … in`, much faster than they look up each key.
    const copy: Record<string, unknown> = { ...value };
    if (levels === 1 || !this.#addToJson(copy, COPY_SIZE)) return false;
    let length = 0;
    for (const key in copy) {
      if (key === "__proto__") return false;
      length += key.length;
      const item = copy[key];
      if (isShortText(item)) {
        length += item.length;
      } else if (!isIntegerOrBoolean(item) && hasOwnProperty.call(copy, key)) {
        this.#key = key;
        if (!write(item, levels - 1)) return false;
        copy[key] = null;
      }
    }
    this.#jsonLength += length;
    return true;
  }

  /** The same for an object with scattered indexes, which V8 walks slowly with `for … in`. */
  #writeSparseAsJson(value: Fields, keys: readonly string[], levels: number): boolean {
    const copy: Record<string, unknown> = {};
    if (levels === 1 || !this.#addToJson(copy, COPY_SIZE)) return false;
    for (const key of keys) {
      if (key === "__proto__") return false;
      const item = value[key];
      const staysInJson = isShortText(item) || isIntegerOrBoolean(item);
      copy[key] = staysInJson ? item : null;
      this.#jsonLength += key.length + (isShortText(item) ? item.length : 0);
      this.#key = key;
      if (!staysInJson && !write(item, levels - 1)) return false;
    }
    return true;
  }

  /** The same for a list of texts, which may have other items, too. */
  #writeListAsJson(value: readonly unknown[], levels: number): boolean {
    const copy = value.slice();
    if (levels === 1 || !this.#addToJson(withoutToJson(copy), COPY_SIZE + copy.length)) return false;
    for (let i = 0; i < copy.length; i++) {
      const item = copy[i];
      if (isShortText(item)) {
        this.#jsonLength += item.length;
      } else {
        this.#key = i;
        if (!write(item, levels - 1)) return false;
        copy[i] = null;
      }
    }
    return true;
  }

  #writeItem(item: unknown, key: string | number, levels: number): boolean {
    if (isShortText(item) && this.#count >= WORTH_PACKING) {
      return levels > 0 && this.#addToJson(item, item.length);
    }
    this.#key = key;
    return write(item, levels);
  }

  #addToJson(item: JsonItem, length: number): boolean {
    (this.#json ??= []).push(item);
    return (this.#jsonLength += length) <= LONGEST && writeByte(FROM_JSON);
  }

  /** Returns the shape of a list's first two items; `undefined` if they have none, or there is no room for it. */
  #shapeOfRows(first: unknown, second: unknown): Shape | undefined {
    if (!mayBeRow(first) || !mayBeRow(second)) return undefined;
    const shapes = this.#shapes ??= [];
    const known = shapes.find(({ keys }) => hasKeys(first, keys));
    if (known !== undefined || shapes.length === MAX_SHAPES) return known;
    const keys = Object.keys(first);
    if (!fitShape(keys) || !hasKeys(second, keys)) return undefined;
    shapes.push({ keys, mark: NEW_SHAPE, size: 0 });
    return shapes.at(-1);
  }

  #writeRow(value: Fields, shape: Shape, levels: number): boolean {
    if (!this.#writeShape(shape)) return false;
    const { keys } = shape;
    let i = 0;
    for (const key in value) {
      // A getter may have removed a key.
      if (key !== keys[i++] || !this.#writeItem(value[key], key, levels - 1)) return false;
    }
    return i === keys.length;
  }

  /** Writes the mark of a shape, and its keys the first time. */
  #writeShape(shape: Shape): boolean {
    if (!writeByte(shape.mark) || (this.keyBytes += shape.size) > LONGEST) return false;
    if (shape.mark !== NEW_SHAPE) return true;
    const begin = writtenBytes();
    writeHead(0x80, shape.keys.length);
    for (const key of shape.keys) if (!writeText(key)) return false;
    shape.mark = FIRST_SHAPE + this.#writtenShapes++;
    shape.size = writtenBytes() - begin;
    return true;
  }
}

function isShortText(item: unknown): item is string {
  return typeof item === "string" && item.length <= LONGEST_IN_JSON;
}

/**
 * Whether an object with these keys costs less as a map of CBOR. Runtimes store array indexes apart from other keys, and copy an
 * object that has any, or walk it with `for … in`, many times more slowly. But a reader that assigns a few small indexes, such as
 * 200 and 404, makes V8 allocate a slot for every index below them, which `JSON.parse` avoids.
 */
function suitsMap(keys: readonly string[]): boolean {
  // Indexes come first, in ascending order.
  if (!isIndex(keys[0])) return false;
  return Number(keys[0]) >= LARGEST_GAP || Number(keys.findLast(isIndex)) < SLOTS_PER_KEY * keys.length;
}

function isIndex(key: string | undefined): boolean {
  return key !== undefined && key.charCodeAt(0) <= 0x39 && `${Number(key) >>> 0}` === key;
}

/** Some old libraries give all lists a `toJSON`, which `JSON.stringify` would call. */
function withoutToJson<T extends object>(list: T): T {
  return "toJSON" in list ? Object.defineProperty(list, "toJSON", { value: undefined }) : list;
}

/** Other numbers than integers of 32 bits are converted faster as CBOR, which also has `NaN`. */
function isIntegerOrBoolean(item: unknown): boolean {
  return typeof item === "number" ? (item | 0) === item : typeof item === "boolean";
}

/** Database drivers return rows as instances, or without a prototype. */
function mayBeRow(value: unknown): value is Fields {
  return typeof value === "object" && value !== null && !Array.isArray(value) && !ArrayBuffer.isView(value);
}

/** Whether a value is plain data, although it has no prototype, or a field named `constructor` or `toJSON`. */
function isBareObject(value: unknown): value is Fields {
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

/** Whether keys may become a shape. */
function fitShape(keys: readonly string[]): boolean {
  if (keys.length > MAX_KEYS || suitsMap(keys)) return false;
  // A UTF-16 unit takes up to three bytes, and so does a head.
  let bytes = 3;
  for (const key of keys) {
    if (key === "__proto__") return false;
    bytes += 3 * key.length + 3;
  }
  return bytes <= MAX_SHAPE_BYTES;
}

function hasBrokenKey(item: JsonItem): boolean {
  return typeof item !== "string" && Object.keys(item).some((key) => !key.isWellFormed());
}
