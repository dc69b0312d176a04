/**
 * Parses the replies of memcached's meta commands.
 * Source: {@link https://github.com/memcached/memcached/blob/master/doc/protocol.txt | protocol.txt}.
 *
 * @module
 */

import { concat, EMPTY, hasAt, looseText, utf8 } from "../../../runtime/base/util/bytes.ts";

/** Maximum size of a line, in bytes. */
const MAX_LINE_BYTES = 1_024;
const [LF, CR] = [0x0a, 0x0d];
const [VALUE_REPLY_PREFIX, SUCCESS_REPLY_PREFIX, CAS_FLAG_PREFIX] = [utf8("VA "), utf8("HD"), utf8(" c")];
/**
 * Matches a reply line: a code, then a size if the code is `VA`, then the CAS value or the time to live if it was requested. An error has a
 * message after its code instead.
 */
const REPLY_LINE =
  /^(?:(?:(HD|EN|NS|EX|NF|MN|STORED)|VA (\d{1,10}))(?: c(\d{1,16})| t(-1|\d{1,10}))? ?|((?:CLIENT_|SERVER_)?ERROR)(?: (.*))?)\r$/s;

/** A reply from memcached. */
export interface Reply {
  /** The reply code, such as `HD`, `VA` or `SERVER_ERROR`. */
  readonly code: string;
  /** The CAS value, or 0 if the reply has none. */
  readonly cas: number;
  /** Whether the item expires. Only a reply with the time to live and without a value says so. */
  readonly expires?: boolean;
  /** The text of an error; otherwise empty. */
  readonly reason: string;
  /** The data of a `VA` reply. `undefined` for other codes, and if the value exceeds the size limit. */
  readonly value: Uint8Array | undefined;
}

/** A value that has only partly arrived. */
interface PartialValue {
  readonly cas: number;
  /** The buffer for the value, or `undefined` if the value is too large and is being skipped. */
  readonly value: Uint8Array | undefined;
  readonly size: number;
  /** The number of bytes received so far, counting the value and the line ending after it. */
  filled: number;
}

/** Turns the bytes of one connection into replies. */
export class ReplyParser {
  readonly #maxValueBytes: number;
  readonly #onReply: (reply: Reply) => void;
  #partialLine: Uint8Array = EMPTY;
  #partialValue: PartialValue | undefined;

  /** @param maxValue The maximum size of a value, in bytes. Larger values are skipped without being buffered. */
  constructor(maxValue: number, onReply: (reply: Reply) => void) {
    this.#maxValueBytes = maxValue;
    this.#onReply = onReply;
  }

  /**
   * Parses the next chunk of bytes. The values in replies may be views of the chunk.
   *
   * @throws {SyntaxError} If the bytes are not valid replies. The parser cannot be used after that.
   */
  push(chunk: Uint8Array): void {
    for (let offset = 0; offset < chunk.length;) {
      offset = this.#partialValue === undefined
        ? this.#readLine(chunk, offset)
        : this.#readBody(this.#partialValue, chunk, offset);
    }
  }

  #readLine(chunk: Uint8Array, offset: number): number {
    const nextOffset = this.#partialLine.length === 0 ? this.#readCommonReply(chunk, offset) : offset;
    if (nextOffset > offset) return nextOffset;
    const lineEnd = chunk.indexOf(LF, offset);
    const linePart = chunk.subarray(offset, lineEnd < 0 ? chunk.length : lineEnd);
    if (this.#partialLine.length + linePart.length > MAX_LINE_BYTES) throw malformedReplyError();
    const line = this.#partialLine.length === 0 ? linePart : concat([this.#partialLine, linePart]);
    this.#partialLine = lineEnd < 0 ? line : EMPTY;
    if (lineEnd < 0) return chunk.length;
    const match = REPLY_LINE.exec(decodeLine(line));
    const casToken = Number(match?.[3] ?? 0);
    if (match === null || !Number.isSafeInteger(casToken)) throw malformedReplyError();
    if (match[2] === undefined) {
      const reply: Reply = {
        code: match[1] ?? match[5]!,
        cas: casToken,
        reason: match[6] ?? "",
        value: undefined,
      };
      this.#onReply(match[4] === undefined ? reply : { ...reply, expires: match[4] !== "-1" });
      return lineEnd + 1;
    }
    const size = Number(match[2]);
    const isWithinLimit = size <= this.#maxValueBytes;
    const stop = lineEnd + 1 + size;
    if (isWithinLimit && hasLineEndAt(chunk, stop)) {
      this.#onReply({ code: "VA", cas: casToken, reason: "", value: chunk.subarray(lineEnd + 1, stop) });
      return stop + 2;
    }
    this.#partialValue = {
      cas: casToken,
      size,
      filled: 0,
      value: isWithinLimit ? new Uint8Array(size) : undefined,
    };
    return lineEnd + 1;
  }

  /**
   * The fast path for the common replies `HD c1` and `VA 1 c1` with its value, which avoids creating a string. Returns
   * the offset after the reply, or `start` if the reply is of another kind or incomplete.
   */
  #readCommonReply(chunk: Uint8Array, start: number): number {
    const hasValue = hasAt(chunk, start, VALUE_REPLY_PREFIX, VALUE_REPLY_PREFIX.length);
    if (!hasValue && !hasAt(chunk, start, SUCCESS_REPLY_PREFIX, SUCCESS_REPLY_PREFIX.length)) return start;
    const prefixEndOffset = start + (hasValue ? VALUE_REPLY_PREFIX : SUCCESS_REPLY_PREFIX).length;
    const casFlagOffset = hasValue ? offsetAfterDigits(chunk, prefixEndOffset, 10) : prefixEndOffset;
    const lineEndOffset = offsetAfterDigits(chunk, casFlagOffset + CAS_FLAG_PREFIX.length, 15);
    if (
      hasValue && casFlagOffset === prefixEndOffset ||
      !hasAt(chunk, casFlagOffset, CAS_FLAG_PREFIX, CAS_FLAG_PREFIX.length) ||
      lineEndOffset === casFlagOffset + CAS_FLAG_PREFIX.length
    ) {
      return start;
    }
    const size = parseDigits(chunk, prefixEndOffset, casFlagOffset);
    const stop = hasValue ? lineEndOffset + 2 + size : lineEndOffset;
    if (size > this.#maxValueBytes || !hasLineEndAt(chunk, lineEndOffset) || !hasLineEndAt(chunk, stop)) {
      return start;
    }
    const value = hasValue ? chunk.subarray(lineEndOffset + 2, stop) : undefined;
    this.#onReply({
      code: hasValue ? "VA" : "HD",
      cas: parseDigits(chunk, casFlagOffset + CAS_FLAG_PREFIX.length, lineEndOffset),
      reason: "",
      value,
    });
    return stop + 2;
  }

  #readBody(body: PartialValue, chunk: Uint8Array, offset: number): number {
    const { cas, size, filled, value } = body;
    if (filled < size) {
      const bodyPart = chunk.subarray(offset, offset + size - filled);
      value?.set(bodyPart, filled);
      body.filled += bodyPart.length;
      return offset + bodyPart.length;
    }
    if (chunk[offset] !== (filled === size ? CR : LF)) throw malformedReplyError();
    if (++body.filled === size + 2) {
      this.#partialValue = undefined;
      this.#onReply({ code: "VA", cas, reason: "", value });
    }
    return offset + 1;
  }
}

function offsetAfterDigits(chunk: Uint8Array, from: number, maxDigits: number): number {
  let offset = from;
  while (offset < from + maxDigits && chunk[offset]! >= 0x30 && chunk[offset]! <= 0x39) offset++;
  return offset;
}

function parseDigits(chunk: Uint8Array, from: number, to: number): number {
  let parsedNumber = 0;
  for (let offset = from; offset < to; offset++) parsedNumber = 10 * parsedNumber + (chunk[offset]! - 0x30);
  return parsedNumber;
}

function hasLineEndAt(chunk: Uint8Array, offset: number): boolean {
  return chunk[offset] === CR && chunk[offset + 1] === LF;
}

/**
 * Decodes a reply line. Converts ASCII directly, because calling a decoder costs more than reading a short line. Only
 * error lines can contain other characters.
 */
function decodeLine(line: Uint8Array): string {
  let text = "";
  for (let offset = 0; offset < line.length; offset++) {
    if (line[offset]! > 0x7f) return looseText(line);
    text += String.fromCharCode(line[offset]!);
  }
  return text;
}

/** Returns the error for an invalid reply. The message does not quote the bytes, because they may be a stored secret. */
function malformedReplyError(): SyntaxError {
  return new SyntaxError("its reply is not one of memcached");
}
