/**
 * Writes packed CBOR: objects with the same keys have them written once, and texts are collected in one JSON list. The
 * runtime converts that list faster than JavaScript converts each text.
 *
 * @module
 */

import {
  type ContainerWriter,
  LONGEST,
  prependLength,
  SHORT,
  write,
  writeByte,
  writeHead,
  writeText,
  writtenBytes,
} from "../cbor/plain_writer.ts";
import {
  FIRST_SHAPE,
  MAX_KEYS,
  MAX_SHAPE_BYTES,
  MAX_SHAPES,
  NEW_SHAPE,
  NEXT_TEXT,
  PACKED,
  SHORTEST_LISTED,
} from "./format.ts";

/** Packing begins when a message seems to get this many bytes. For fewer, it costs more than it saves. */
const WORTH_PACKING = 2_048;
/** Longest text that goes into the list, in UTF-16 units. Longer ones are converted faster by themselves. */
const LONGEST_LISTED = 128;
/** The usual characters that JSON has to escape, which is slow. */
const ESCAPED = /["\\\n]/;
/** How many short texts are searched for them. If these have none, the others probably have none either. */
const SAMPLE = 16;
/**
 * Packing ends when it has left out this many bytes of keys, or of texts. So the plain writer still stops a value that
 * contains the same list again and again.
 */
const MOST_LEFT_OUT = LONGEST / 2;

/** The keys that several objects of a message may have. */
interface Shape {
  readonly keys: readonly string[];
  /** The byte that begins the next object with these keys. */
  mark: number;
  /** Bytes of the list of keys in CBOR; 0 until it is written. */
  size: number;
}

/** Writes the lists and objects of one message, for `encodePlain`. The message stays plain CBOR unless packing pays. */
export class PackedWriter implements ContainerWriter {
  /** Bytes of the keys that were left out. With them, the message is at least as long as in plain CBOR. */
  keyBytes = 0;
  #isPacking = false;
  /** How many more objects may have new keys before the search for shapes ends. Each shape that repeats adds one. */
  #newKeysLeft = MAX_SHAPES;
  /** How many more texts may have escapes before the listing of texts ends. Each listed text adds one. */
  #escapedLeft = SAMPLE;
  #writtenShapes = 0;
  // The lists are created on first use, because most messages are too small to be packed.
  #shapes: Shape[] | undefined = undefined;
  #texts: string[] | undefined = undefined;
  /** UTF-16 units of those texts. */
  #textUnits = 0;

  writeObject(value: Readonly<Record<string, unknown>>, levels: number): boolean {
    const keys = Object.keys(value);
    const shape = this.#isPacking ? this.#repeatedShape(keys) : undefined;
    if (shape !== undefined) return this.#writeShape(shape) && this.#writeValues(value, keys, levels);
    writeHead(0xa0, keys.length);
    this.#expect(writtenBytes());
    for (let i = 0; i < keys.length; i++) {
      const key = keys[i]!;
      if (key === "__proto__" || !writeText(key) || !this.#writeItem(value[key], levels - 1)) return false;
    }
    return true;
  }

  writeList(value: readonly unknown[], levels: number): boolean {
    const { length } = value;
    if (length > LONGEST) return false;
    writeHead(0x80, length);
    const begin = writtenBytes();
    for (let i = 0; i < length; i++) {
      if (!this.#writeItem(value[i], levels - 1)) return false;
      if (i === 0) this.#expect((writtenBytes() - begin) * (length - 1));
    }
    return true;
  }

  finish(): boolean {
    if (this.#texts === undefined && this.#writtenShapes === 0) return true;
    return prependLength(PACKED) && writeText(jsonOf(this.#texts ?? []));
  }

  /** Begins to pack if it pays for a message of this many bytes. */
  #expect(bytes: number): void {
    // Some old libraries give arrays a `toJSON`, which `JSON.stringify` would call for the list of texts.
    if (bytes >= WORTH_PACKING && !this.#isPacking) this.#isPacking = !("toJSON" in Array.prototype);
  }

  /** Returns the shape of an earlier object with these keys. If there is none, remembers them. */
  #repeatedShape(keys: readonly string[]): Shape | undefined {
    if (this.#newKeysLeft < 0 || this.keyBytes > MOST_LEFT_OUT) return undefined;
    const shapes = this.#shapes ??= [];
    for (let i = 0; i < shapes.length; i++) {
      const shape = shapes[i]!;
      if (!areSame(shape.keys, keys)) continue;
      this.#newKeysLeft++;
      return shape.mark !== NEW_SHAPE || fitShape(keys) ? shape : undefined;
    }
    this.#newKeysLeft--;
    if (shapes.length < MAX_SHAPES) shapes.push({ keys, mark: NEW_SHAPE, size: 0 });
    return undefined;
  }

  /** Writes the mark of a shape, and its keys the first time. */
  #writeShape(shape: Shape): boolean {
    if (!writeByte(shape.mark)) return false;
    this.keyBytes += shape.size;
    if (shape.mark !== NEW_SHAPE) return true;
    const begin = writtenBytes();
    writeHead(0x80, shape.keys.length);
    for (const key of shape.keys) if (!writeText(key)) return false;
    shape.mark = FIRST_SHAPE + this.#writtenShapes++;
    shape.size = writtenBytes() - begin;
    return true;
  }

  #writeValues(value: Readonly<Record<string, unknown>>, keys: readonly string[], levels: number): boolean {
    for (let i = 0; i < keys.length; i++) if (!this.#writeItem(value[keys[i]!], levels - 1)) return false;
    return true;
  }

  #writeItem(item: unknown, levels: number): boolean {
    if (typeof item !== "string" || levels === 0 || !this.#lists(item)) return write(item, levels);
    (this.#texts ??= []).push(item);
    this.#textUnits += item.length;
    return writeByte(NEXT_TEXT);
  }

  /** Whether a text goes into the list. */
  #lists(text: string): boolean {
    const { length } = text;
    if (!this.#isPacking || length < SHORTEST_LISTED || length > LONGEST_LISTED) return false;
    if (this.#escapedLeft < 0 || this.#textUnits > MOST_LEFT_OUT) return false;
    const hasEscapes = (length > SHORT || (this.#texts?.length ?? 0) < SAMPLE) && ESCAPED.test(text);
    this.#escapedLeft += hasEscapes ? -1 : 1;
    return !hasEscapes;
  }
}

function areSame(known: readonly string[], keys: readonly string[]): boolean {
  if (known.length !== keys.length) return false;
  for (let i = 0; i < keys.length; i++) if (known[i] !== keys[i]) return false;
  return true;
}

/** Whether keys may become a shape. */
function fitShape(keys: readonly string[]): boolean {
  if (keys.length > MAX_KEYS) return false;
  // A UTF-16 unit takes up to three bytes, and so does a head.
  let bytes = 3;
  for (const key of keys) {
    if (key === "__proto__") return false;
    bytes += 3 * key.length + 3;
  }
  return bytes <= MAX_SHAPE_BYTES;
}

function jsonOf(texts: readonly string[]): string {
  const json = JSON.stringify(texts);
  // JSON would keep a lone surrogate, as an escape. CBOR has U+FFFD in its place.
  return json.includes("\\ud") ? JSON.stringify(texts.map((text) => text.toWellFormed())) : json;
}
