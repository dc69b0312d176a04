/**
 * Parses the replies of memcached's meta commands.
 * Source: {@link https://github.com/memcached/memcached/blob/master/doc/protocol.txt | protocol.txt}.
 *
 * @module
 */

import { concat, EMPTY, hasAt, looseText, utf8 } from "../../../runtime/util/bytes.ts";

/** Maximum size of a line, in bytes. */
const MAX_LINE = 1_024;
const [LF, CR] = [0x0a, 0x0d];
const [VA, HD, CAS] = [utf8("VA "), utf8("HD"), utf8(" c")];
/** A code, then for `VA` a size, then the CAS value if it was asked for. Errors have a text instead. */
const LINE =
  /^(?:(?:(HD|EN|NS|EX|NF|MN|STORED)|VA (\d{1,10}))(?: c(\d{1,16}))? ?|((?:CLIENT_|SERVER_)?ERROR)(?: (.*))?)\r$/s;

/** A reply. */
export interface Reply {
  /** `HD`, `VA`, `SERVER_ERROR` and so on. */
  readonly code: string;
  /** The CAS value; 0: it has none. */
  readonly cas: number;
  /** The text of an error; otherwise empty. */
  readonly reason: string;
  /** The data of `VA`; `undefined` if it is above the limit, and for other codes. */
  readonly value: Uint8Array | undefined;
}

/** A value that has not arrived whole. */
interface Body {
  readonly cas: number;
  /** `undefined`: it is skipped. */
  readonly value: Uint8Array | undefined;
  readonly size: number;
  /** Bytes that have arrived, of the value and the line end after it. */
  filled: number;
}

/** Turns the bytes of one connection into replies. */
export class ReplyParser {
  readonly #maxValue: number;
  readonly #reply: (reply: Reply) => void;
  #line: Uint8Array = EMPTY;
  #body: Body | undefined;

  /** @param maxValue Larger values are skipped without being kept, in bytes. */
  constructor(maxValue: number, reply: (reply: Reply) => void) {
    this.#maxValue = maxValue;
    this.#reply = reply;
  }

  /**
   * Reads the next bytes. Values may be views of them.
   *
   * @throws {SyntaxError} If they are no replies. The parser is useless then.
   */
  push(chunk: Uint8Array): void {
    for (let at = 0; at < chunk.length;) {
      at = this.#body === undefined ? this.#readLine(chunk, at) : this.#readBody(this.#body, chunk, at);
    }
  }

  #readLine(chunk: Uint8Array, at: number): number {
    const next = this.#line.length === 0 ? this.#readUsual(chunk, at) : at;
    if (next > at) return next;
    const end = chunk.indexOf(LF, at);
    const part = chunk.subarray(at, end < 0 ? chunk.length : end);
    if (this.#line.length + part.length > MAX_LINE) throw malformed();
    const line = this.#line.length === 0 ? part : concat([this.#line, part]);
    this.#line = end < 0 ? line : EMPTY;
    if (end < 0) return chunk.length;
    const match = LINE.exec(textOf(line));
    const cas = Number(match?.[3] ?? 0);
    if (match === null || !Number.isSafeInteger(cas)) throw malformed();
    if (match[2] === undefined) {
      this.#reply({ code: match[1] ?? match[4]!, cas, reason: match[5] ?? "", value: undefined });
      return end + 1;
    }
    const size = Number(match[2]);
    const isKept = size <= this.#maxValue;
    const stop = end + 1 + size;
    if (isKept && endsLine(chunk, stop)) {
      this.#reply({ code: "VA", cas, reason: "", value: chunk.subarray(end + 1, stop) });
      return stop + 2;
    }
    this.#body = { cas, size, filled: 0, value: isKept ? new Uint8Array(size) : undefined };
    return end + 1;
  }

  /** Reads `HD c1` or `VA 1 c1` with its value, without making a text. Returns `start` if it is neither, or not whole. */
  #readUsual(chunk: Uint8Array, start: number): number {
    const hasValue = hasAt(chunk, start, VA, VA.length);
    if (!hasValue && !hasAt(chunk, start, HD, HD.length)) return start;
    const from = start + (hasValue ? VA : HD).length;
    const flag = hasValue ? afterDigits(chunk, from, 10) : from;
    const end = afterDigits(chunk, flag + CAS.length, 15);
    if (hasValue && flag === from || !hasAt(chunk, flag, CAS, CAS.length) || end === flag + CAS.length) {
      return start;
    }
    const size = numberIn(chunk, from, flag);
    const stop = hasValue ? end + 2 + size : end;
    if (size > this.#maxValue || !endsLine(chunk, end) || !endsLine(chunk, stop)) return start;
    const value = hasValue ? chunk.subarray(end + 2, stop) : undefined;
    this.#reply({
      code: hasValue ? "VA" : "HD",
      cas: numberIn(chunk, flag + CAS.length, end),
      reason: "",
      value,
    });
    return stop + 2;
  }

  #readBody(body: Body, chunk: Uint8Array, at: number): number {
    const { cas, size, filled, value } = body;
    if (filled < size) {
      const part = chunk.subarray(at, at + size - filled);
      value?.set(part, filled);
      body.filled += part.length;
      return at + part.length;
    }
    if (chunk[at] !== (filled === size ? CR : LF)) throw malformed();
    if (++body.filled === size + 2) {
      this.#body = undefined;
      this.#reply({ code: "VA", cas, reason: "", value });
    }
    return at + 1;
  }
}

function afterDigits(chunk: Uint8Array, from: number, most: number): number {
  let at = from;
  while (at < from + most && chunk[at]! >= 0x30 && chunk[at]! <= 0x39) at++;
  return at;
}

function numberIn(chunk: Uint8Array, from: number, to: number): number {
  let number = 0;
  for (let at = from; at < to; at++) number = 10 * number + (chunk[at]! - 0x30);
  return number;
}

function endsLine(chunk: Uint8Array, at: number): boolean {
  return chunk[at] === CR && chunk[at + 1] === LF;
}

/** A decoder takes longer to start than a short line takes to read. All but those of errors are ASCII. */
function textOf(line: Uint8Array): string {
  let text = "";
  for (let at = 0; at < line.length; at++) {
    if (line[at]! > 0x7f) return looseText(line);
    text += String.fromCharCode(line[at]!);
  }
  return text;
}

/** It does not quote the bytes: they may be a stored secret. */
function malformed(): SyntaxError {
  return new SyntaxError("its reply is not one of memcached");
}
