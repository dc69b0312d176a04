/**
 * Reads packed CBOR. No state is kept from one message to the next.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import { parseJson } from "../../base/util/json.ts";
import { withoutLoneSurrogates } from "../surrogates.ts";
import {
  decodePlain,
  type MarkReader,
  NOT_PLAIN,
  read,
  readBytes,
  readHead,
  readKey,
  unreadBytes,
} from "../cbor/plain_reader.ts";
import { readCbor } from "../cbor/reader.ts";
import {
  EMBEDDED_CBOR_MARK,
  FIRST_SHAPE_MARK,
  JSON_ITEM_MARK,
  MAX_SHAPE_BYTES,
  MAX_SHAPE_KEYS,
  MAX_SHAPES,
  NEW_SHAPE_MARK,
  PACKED_HEADER_BYTES,
} from "./format.ts";

const { hasOwnProperty } = Object.prototype;

/**
 * Decodes a message that begins with the marker byte of packed CBOR.
 *
 * @param maxMessage The maximum size of the message in bytes, where the keys of a shape count once for each object that
 *   has them.
 * @param maxDepth How deep lists and objects may be nested.
 * @throws {MuonError} `invalid_argument` if the message is malformed, `resource_exhausted` if it is too large.
 */
export function decodePacked(bytes: Uint8Array, maxMessage: number, maxDepth: number): unknown {
  const end = PACKED_HEADER_BYTES + bytes[1]! * 0x1000000 + (bytes[2]! << 16 | bytes[3]! << 8 | bytes[4]!);
  if (!(end < bytes.length)) throw malformedError("it is cut");
  const reader = new PackedReader(jsonItemsOf(bytes.subarray(end)), maxMessage - bytes.length, maxDepth);
  const value = decodePlain(bytes.subarray(PACKED_HEADER_BYTES, end), maxDepth, reader);
  if (reader.sizeBudget < 0) {
    throw new MuonError(
      "resource_exhausted",
      `cannot read packed CBOR: with its keys, it has more than ${maxMessage} bytes (limit maxMessage)`,
      { id: "muon.codec" },
    );
  }
  if (value === NOT_PLAIN) throw malformedError(`its value is malformed, or nested deeper than ${maxDepth}`);
  if (reader.hasUnusedJson) throw malformedError("its JSON has more items than its value uses");
  return value;
}

/**
 * Reads the JSON list at the end of a message. `JSON.parse` copies each text, so a text that the program retains does
 * not keep the whole message in memory.
 */
function jsonItemsOf(bytes: Uint8Array): readonly unknown[] {
  const json = decodePlain(bytes, 0);
  const items = typeof json === "string" ? tryParseJson(withoutLoneSurrogates(json)) : undefined;
  if (!Array.isArray(items)) throw malformedError("it does not end with a JSON list");
  return items;
}

function tryParseJson(json: string): unknown {
  try {
    return parseJson(json);
  } catch {
    // Discard the parser's error, because it may quote a text that is a secret.
    return undefined;
  }
}

/** A list of keys that several objects in a message share. */
interface Shape {
  readonly keys: readonly string[];
  /** The size of the list of keys in CBOR, in bytes. */
  readonly size: number;
}

class PackedReader implements MarkReader {
  /** The remaining size budget, in bytes. Each reuse of a shape subtracts the size of its keys. */
  sizeBudget: number;
  readonly #jsonItems: readonly unknown[];
  readonly #maxDepth: number;
  #nextJsonIndex = 0;
  readonly #shapes: Shape[] = [];

  constructor(json: readonly unknown[], sizeBudget: number, maxDepth: number) {
    this.#jsonItems = json;
    this.#maxDepth = maxDepth;
    this.sizeBudget = sizeBudget;
  }

  get hasUnusedJson(): boolean {
    return this.#nextJsonIndex < this.#jsonItems.length;
  }

  readMarked(mark: number, levels: number): unknown {
    if (mark === JSON_ITEM_MARK) {
      const item = this.#jsonItems[this.#nextJsonIndex++];
      if (typeof item === "string") return item;
      if (typeof item !== "object" || item === null || levels === 0) return NOT_PLAIN;
      return Array.isArray(item)
        ? fillList(item, levels)
        : fillObject(item as Record<string, unknown>, levels);
    }
    if (mark === EMBEDDED_CBOR_MARK) return readEmbedded(levels, this.#maxDepth);
    const shape = mark === NEW_SHAPE_MARK ? this.#readShape() : this.#knownShape(mark - FIRST_SHAPE_MARK);
    return shape === undefined || levels === 0 ? NOT_PLAIN : readRow(shape.keys, levels);
  }

  /**
   * Returns an earlier shape by its number. Returns `undefined` if there is no such shape, or its keys exceed the size
   * budget.
   */
  #knownShape(shapeIndex: number): Shape | undefined {
    const shape = this.#shapes[shapeIndex];
    return shape === undefined || (this.sizeBudget -= shape.size) < 0 ? undefined : shape;
  }

  /** Reads the keys of a new shape. Returns `undefined` if the shape is malformed, or exceeds a limit. */
  #readShape(): Shape | undefined {
    const unreadBefore = unreadBytes();
    const count = readHead(0x80);
    if (count === -1 || count > MAX_SHAPE_KEYS || this.#shapes.length === MAX_SHAPES) return undefined;
    const keys: string[] = [];
    for (let i = 0; i < count; i++) {
      const key = readKey();
      if (key === undefined) return undefined;
      keys.push(key);
    }
    const shape = { keys, size: unreadBefore - unreadBytes() };
    this.#shapes.push(shape);
    return shape.size > MAX_SHAPE_BYTES ? undefined : shape;
  }
}

/** Validates an object from the JSON list, and replaces each `null` in it with the next CBOR value. */
function fillObject(object: Record<string, unknown>, levels: number): unknown {
  for (const key in object) {
    if (key === "__proto__") return NOT_PLAIN;
    const field = object[key];
    if (typeof field !== "object" || !hasOwnProperty.call(object, key)) continue;
    const value = field === null ? read(levels - 1) : NOT_PLAIN;
    if (value === NOT_PLAIN) return NOT_PLAIN;
    if (value !== null) object[key] = value;
  }
  return object;
}

/** Validates a list from the JSON list, and replaces each `null` in it with the next CBOR value. */
function fillList(list: unknown[], levels: number): unknown {
  for (let i = 0; i < list.length; i++) {
    const item = list[i];
    if (typeof item !== "object") continue;
    const value = item === null ? read(levels - 1) : NOT_PLAIN;
    if (value === NOT_PLAIN) return NOT_PLAIN;
    list[i] = value;
  }
  return list;
}

function readRow(keys: readonly string[], levels: number): unknown {
  const row: Record<string, unknown> = {};
  for (let i = 0; i < keys.length; i++) {
    const item = read(levels - 1);
    if (item === NOT_PLAIN) return NOT_PLAIN;
    row[keys[i]!] = item;
  }
  return row;
}

function readEmbedded(levels: number, maxDepth: number): unknown {
  const length = readHead(0x40);
  const bytes = length === -1 ? NOT_PLAIN : readBytes(length);
  return bytes === NOT_PLAIN ? bytes : readCbor(bytes, maxDepth, maxDepth - levels);
}

function malformedError(problem: string): MuonError {
  return new MuonError("invalid_argument", `cannot read packed CBOR: ${problem}`, { id: "muon.codec" });
}
