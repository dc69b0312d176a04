/**
 * Sends a caller's authorization token only once per connection. After that, a number refers to the token, so neither
 * side encodes, decodes or validates its text again. The table only shortens frames: guards still decide about each
 * call. See "Stored tokens" in `contributing/protocol.md`.
 *
 * @module
 */

import { text, utf8, utf8Length } from "../../base/util/bytes.ts";
import { isValue } from "../../base/model/metadata.ts";
import { OVERHEAD } from "./limits.ts";
import { ProtocolError, type Reader } from "./reader.ts";
import type { Writer } from "./writer.ts";

/**
 * A table command is encoded as a string of this length that consists of a control character. No valid metadata value
 * looks like that.
 */
const COMMAND_LENGTH = 1;
const REFER_COMMAND = 0;
const STORE_COMMAND = 1;
const RESTART_COMMAND = 2;

/** Minimum length of a token that is stored, in UTF-16 units. Shorter tokens cost little to send. */
const MIN_STORED_TOKEN_LENGTH = 128;
/**
 * A full table is cleared after this many misses for each token that it holds. A miss is a token that does not fit.
 * Replacing a token at each miss would cost more than it saves if a connection has many more users than the table can
 * hold.
 */
const MISSES_PER_TOKEN = 16;

/** The tokens that this side has stored at the peer. */
export class TokensOut {
  readonly #numbersByToken = new Map<string, number>();
  /**
   * Number of tokens that the peer has stored. It may exceed the size of the map, because different strings with
   * unpaired surrogates can have the same UTF-8.
   */
  #storedTokenCount = 0;
  #bytes = 0;
  #missCount = 0;

  /**
   * Writes a token as a metadata value. This takes at most two bytes more than writing the token as plain text.
   *
   * @param limit Maximum size of the table, in bytes.
   */
  write(writer: Writer, token: string, limit: number): void {
    if (token.length < MIN_STORED_TOKEN_LENGTH) return writer.text(token);
    const tokenNumber = this.#numbersByToken.get(token);
    if (tokenNumber !== undefined) {
      writeCommand(writer, REFER_COMMAND);
      return writer.varint(tokenNumber);
    }
    const costInBytes = utf8Length(token) + OVERHEAD;
    if (this.#bytes + costInBytes <= limit) {
      writeCommand(writer, STORE_COMMAND);
    } else if (costInBytes <= limit && ++this.#missCount >= MISSES_PER_TOKEN * this.#storedTokenCount) {
      writeCommand(writer, RESTART_COMMAND);
      this.#numbersByToken.clear();
      this.#storedTokenCount = this.#bytes = this.#missCount = 0;
    } else {
      return writer.text(token);
    }
    // Store a copy, because the token may be a slice that keeps a much longer string in memory.
    this.#numbersByToken.set(text(utf8(token)), this.#storedTokenCount++);
    this.#bytes += costInBytes;
    writer.text(token);
  }
}

function writeCommand(writer: Writer, command: number): void {
  writer.byte(COMMAND_LENGTH);
  writer.byte(command);
}

/** Whether the next bytes are a command of the token table, instead of the text of a metadata value. */
export function isTokenCommand({ bytes, at }: Reader): boolean {
  return bytes[at] === COMMAND_LENGTH && bytes[at + 1]! <= RESTART_COMMAND;
}

/** A token in the table. */
export interface StoredToken {
  /** The whole metadata value. */
  readonly value: string;
  /** The size of the value in UTF-8, in bytes. */
  readonly size: number;
}

/** The tokens that the peer has stored on this side. */
export class TokensIn {
  /** Number of changes to the table. After a change, the same bytes in a frame may refer to another token. */
  changes = 0;
  #tokens: StoredToken[] = [];
  #bytes = 0;

  /**
   * Reads a command that {@link isTokenCommand} has found, and returns the token that it stores or refers to.
   *
   * @param limit Maximum size of the table, in bytes.
   * @throws {ProtocolError} If the token is unknown, is not a valid metadata value, or does not fit into the table.
   */
  read(reader: Reader, limit: number): StoredToken {
    reader.skip(1);
    const command = reader.byte();
    if (command === REFER_COMMAND) {
      const tokenNumber = reader.varint();
      const storedToken = this.#tokens[tokenNumber];
      if (storedToken === undefined) throw new ProtocolError(`token ${tokenNumber} is not stored`);
      return storedToken;
    }
    if (command === RESTART_COMMAND) {
      this.#tokens = [];
      this.#bytes = 0;
    }
    const remainingBytes = limit - this.#bytes - OVERHEAD;
    if (remainingBytes < 0) throw new ProtocolError(`more than ${limit} bytes of tokens are stored`);
    const value = reader.text(remainingBytes, "a token to store");
    if (!isValue(value)) throw new ProtocolError("a token to store holds a control character");
    const token = { value, size: reader.length };
    this.#tokens.push(token);
    this.#bytes += token.size + OVERHEAD;
    this.changes++;
    return token;
  }
}
