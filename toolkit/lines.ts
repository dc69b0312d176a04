/**
 * Reads a stream of bytes line by line.
 *
 * @module
 */

/** Options of {@link linesOf}. */
export interface LineOptions {
  /** Creates the error from a reason, which is written to follow "Cannot read FILE: ". @default {a `TypeError`} */
  readonly createError?: (reason: string) => Error;
  /** The most characters that a line may have. @default {Infinity} */
  readonly maxLength?: number;
}

/**
 * Yields the lines of UTF-8, without a byte order mark and without their LF or CRLF. `node:readline` cannot do this: it
 * also ends a line at U+2028 and U+2029, which a line of JSON may contain.
 */
export async function* linesOf(
  chunks: AsyncIterable<Uint8Array>,
  { createError = (reason) => new TypeError(reason), maxLength = Infinity }: LineOptions = {},
): AsyncGenerator<string> {
  const decoder = new TextDecoder("utf-8", { fatal: true });
  const decode = (chunk?: Uint8Array): string => {
    try {
      return decoder.decode(chunk, { stream: chunk !== undefined });
    } catch {
      throw createError("it is not UTF-8. Save it as UTF-8");
    }
  };
  let line = "";
  for await (const chunk of chunks) {
    for (const [index, part] of decode(chunk).split("\n").entries()) {
      if (index > 0) yield line.endsWith("\r") ? line.slice(0, -1) : line;
      line = index > 0 ? part : line + part;
      if (line.length > maxLength) throw createError(`a line has more than ${maxLength} characters`);
    }
  }
  line += decode();
  if (line !== "") yield line;
}
