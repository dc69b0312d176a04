/**
 * A caller's token is sent once per connection. After that, a number refers to it, so neither side encodes, decodes or
 * checks it again. The table only shortens frames: guards decide about each call as before. See "Stored tokens" in
 * `contributing/protocol.md`.
 *
 * @module
 */

import { text, utf8, utf8Length } from "../../util/bytes.ts";
import { isValue } from "../../model/metadata.ts";
import { OVERHEAD } from "./limits.ts";
import { ProtocolError, type Reader } from "./reader.ts";
import type { Writer } from "./writer.ts";

/** A command looks like a text of this length that is a control character. No metadata value is such a text. */
const COMMAND_LENGTH = 1;
const REFER = 0;
const STORE = 1;
const RESTART = 2;

/** Shortest token that is stored, in UTF-16 units. Shorter ones cost little to send. */
const SHORTEST = 128;
/**
 * A full table restarts after this many tokens did not fit, for each token that it has. Replacing a token at each miss
 * would cost more than it saves if a connection has many more users than the table has room for.
 */
const MISSES_PER_TOKEN = 16;

/** The tokens that this side has stored at the peer. */
export class TokensOut {
  readonly #numbers = new Map<string, number>();
  /** May exceed the size of the map, because texts with unpaired surrogates can have the same UTF-8. */
  #count = 0;
  #bytes = 0;
  #misses = 0;

  /**
   * Writes a token as a metadata value. It takes at most two bytes more than its text.
   *
   * @param limit Most bytes of the table.
   */
  write(writer: Writer, token: string, limit: number): void {
    if (token.length < SHORTEST) return writer.text(token);
    const number = this.#numbers.get(token);
    if (number !== undefined) {
      writeCommand(writer, REFER);
      return writer.varint(number);
    }
    const cost = utf8Length(token) + OVERHEAD;
    if (this.#bytes + cost <= limit) {
      writeCommand(writer, STORE);
    } else if (cost <= limit && ++this.#misses >= MISSES_PER_TOKEN * this.#count) {
      writeCommand(writer, RESTART);
      this.#numbers.clear();
      this.#count = this.#bytes = this.#misses = 0;
    } else {
      return writer.text(token);
    }
    // A copy, because the token may be a slice that keeps a much longer text in memory.
    this.#numbers.set(text(utf8(token)), this.#count++);
    this.#bytes += cost;
    writer.text(token);
  }
}

function writeCommand(writer: Writer, command: number): void {
  writer.byte(COMMAND_LENGTH);
  writer.byte(command);
}

/** Whether a command of the table comes next, in place of the text of a metadata value. */
export function isTokenCommand({ bytes, at }: Reader): boolean {
  return bytes[at] === COMMAND_LENGTH && bytes[at + 1]! <= RESTART;
}

/** A token in the table. */
export interface StoredToken {
  /** The whole metadata value. */
  readonly value: string;
  /** Its size in UTF-8, in bytes. */
  readonly size: number;
}

/** The tokens that the peer has stored. */
export class TokensIn {
  /** Counts the changes. After a change, the same bytes may mean another token. */
  changes = 0;
  #tokens: StoredToken[] = [];
  #bytes = 0;

  /**
   * Reads a command, which {@link isTokenCommand} has found.
   *
   * @param limit Most bytes of the table.
   * @throws {ProtocolError} If the token is unknown, is no valid value, or does not fit into the table.
   */
  read(reader: Reader, limit: number): StoredToken {
    reader.skip(1);
    const command = reader.byte();
    if (command === REFER) {
      const number = reader.varint();
      const known = this.#tokens[number];
      if (known === undefined) throw new ProtocolError(`token ${number} is not stored`);
      return known;
    }
    if (command === RESTART) {
      this.#tokens = [];
      this.#bytes = 0;
    }
    const room = limit - this.#bytes - OVERHEAD;
    if (room < 0) throw new ProtocolError(`more than ${limit} bytes of tokens are stored`);
    const value = reader.text(room, "a token to store");
    if (!isValue(value)) throw new ProtocolError("a token to store holds a control character");
    const token = { value, size: reader.length };
    this.#tokens.push(token);
    this.#bytes += token.size + OVERHEAD;
    this.changes++;
    return token;
  }
}
