/**
 * Reads packed CBOR. Nothing is kept from one message to the next.
 *
 * @module
 */

import { MuonError } from "../../model/errors.ts";
import {
  type ContainerReader,
  decodePlain,
  NOT_PLAIN,
  read,
  readByteIn,
  readCachedText,
  readKey,
  readListLength,
  ROOMY,
  unreadBytes,
} from "../cbor/plain_reader.ts";
import { DEEPEST } from "../cbor/plain_writer.ts";
import {
  FIRST_SHAPE,
  HEADER,
  MAX_KEYS,
  MAX_SHAPE_BYTES,
  MAX_SHAPES,
  NEW_SHAPE,
  NEXT_TEXT,
  SHORTEST_LISTED,
} from "./format.ts";

/** The head of an empty text in CBOR. */
const TEXT = 0x60;

/**
 * Decodes a message that begins with the mark of packed CBOR.
 *
 * @param maxMessage Most bytes of the message, with the keys counted for each object that has them.
 * @throws {MuonError} `invalid_argument` if the message is malformed, `resource_exhausted` if it is too large.
 */
export function decodePacked(bytes: Uint8Array, maxMessage: number): unknown {
  const end = HEADER + bytes[1]! * 0x1000000 + (bytes[2]! << 16 | bytes[3]! << 8 | bytes[4]!);
  if (!(end < bytes.length)) throw malformed("it is cut");
  const reader = new PackedReader(textsOf(bytes.subarray(end)), maxMessage - bytes.length);
  const value = decodePlain(bytes.subarray(HEADER, end), DEEPEST, reader);
  if (reader.room < 0) {
    throw new MuonError(
      "resource_exhausted",
      `cannot read packed CBOR: with its keys, it has more than ${maxMessage} bytes (limit maxMessage)`,
      { id: "muon.codec" },
    );
  }
  if (value === NOT_PLAIN) throw malformed("its value is malformed, or nested too deep");
  if (reader.hasUnusedTexts) throw malformed("it lists more texts than its value has");
  return value;
}

/** Reads the list of texts. `JSON.parse` copies each one, so a text that is kept does not hold the whole list. */
function textsOf(bytes: Uint8Array): readonly string[] {
  const json = decodePlain(bytes, 0);
  const texts = typeof json === "string" ? parsed(json) : undefined;
  if (!Array.isArray(texts) || !texts.every((text) => typeof text === "string")) {
    throw malformed("it does not end with a JSON list of texts");
  }
  if ((json as string).includes("\\u") && !texts.every((text) => text.isWellFormed())) {
    throw malformed("a text has a lone surrogate");
  }
  return texts;
}

function parsed(json: string): unknown {
  try {
    return JSON.parse(json);
  } catch {
    // The parser's error may quote a text, which may be a secret.
    return undefined;
  }
}

/** The keys that several objects of a message have. */
interface Shape {
  readonly keys: readonly string[];
  /** Bytes of the list of keys in CBOR. */
  readonly size: number;
}

class PackedReader implements ContainerReader {
  /** Bytes that the marks of shapes may still stand for. */
  room: number;
  readonly #texts: readonly string[];
  #nextText = 0;
  readonly #shapes: Shape[] = [];
  /** Short texts often repeat, as states and currencies do. */
  readonly #shortTexts: string[] = new Array(128).fill("");

  constructor(texts: readonly string[], room: number) {
    this.#texts = texts;
    this.room = room;
  }

  get hasUnusedTexts(): boolean {
    return this.#nextText < this.#texts.length;
  }

  readList(length: number, levels: number): unknown {
    if (levels === 0) return NOT_PLAIN;
    const list = length > ROOMY ? [] : new Array<unknown>(length);
    for (let i = 0; i < length; i++) {
      const item = this.#readItem(levels - 1);
      if (item === NOT_PLAIN) return NOT_PLAIN;
      list[i] = item;
    }
    return list;
  }

  readObject(size: number, levels: number): unknown {
    if (levels === 0) return NOT_PLAIN;
    const object: Record<string, unknown> = {};
    for (let i = 0; i < size; i++) {
      const key = readKey();
      if (key === undefined) return NOT_PLAIN;
      const item = this.#readItem(levels - 1);
      if (item === NOT_PLAIN) return NOT_PLAIN;
      object[key] = item;
    }
    return object;
  }

  #readItem(levels: number): unknown {
    const mark = readByteIn(NEXT_TEXT, FIRST_SHAPE + MAX_SHAPES);
    if (mark === -1) {
      const head = readByteIn(TEXT, TEXT + SHORTEST_LISTED);
      return head === -1 ? read(levels) : readCachedText(head - TEXT, this.#shortTexts);
    }
    if (mark === NEXT_TEXT) return this.#texts[this.#nextText++] ?? NOT_PLAIN;
    const shape = mark === NEW_SHAPE ? this.#readShape() : this.#knownShape(mark - FIRST_SHAPE);
    return shape === undefined || levels === 0 ? NOT_PLAIN : this.#readShaped(shape, levels);
  }

  #readShaped({ keys }: Shape, levels: number): unknown {
    const object: Record<string, unknown> = {};
    for (let i = 0; i < keys.length; i++) {
      const item = this.#readItem(levels - 1);
      if (item === NOT_PLAIN) return NOT_PLAIN;
      object[keys[i]!] = item;
    }
    return object;
  }

  /** Returns `undefined` if there is no such shape, or no room for its keys. */
  #knownShape(number: number): Shape | undefined {
    const shape = this.#shapes[number];
    return shape === undefined || (this.room -= shape.size) < 0 ? undefined : shape;
  }

  /** Returns `undefined` if the shape is malformed, or beyond a limit. */
  #readShape(): Shape | undefined {
    const unread = unreadBytes();
    const count = readListLength();
    if (count === -1 || count > MAX_KEYS || this.#shapes.length === MAX_SHAPES) return undefined;
    const keys: string[] = [];
    for (let i = 0; i < count; i++) {
      const key = readKey();
      if (key === undefined) return undefined;
      keys.push(key);
    }
    const shape = { keys, size: unread - unreadBytes() };
    this.#shapes.push(shape);
    return shape.size > MAX_SHAPE_BYTES ? undefined : shape;
  }
}

function malformed(what: string): MuonError {
  return new MuonError("invalid_argument", `cannot read packed CBOR: ${what}`, { id: "muon.codec" });
}
