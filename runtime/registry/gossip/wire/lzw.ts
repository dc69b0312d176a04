/**
 * LZW in the format of Go's `compress/lzw`: least significant bit first, literals of 8 bits, codes of 9 to 12 bits.
 * memberlist compresses with it by default.
 *
 * @module
 */

const CLEAR = 256;
const END = 257;
const LAST_CODE = 4095;

/** Returns the width of the next code in bits, given the highest code that it may be. */
function widthOf(highest: number): number {
  return Math.min(12, 32 - Math.clz32(highest));
}

/** Compresses bytes. */
export function compress(data: Uint8Array): Uint8Array {
  const out = new Uint8Array(2 * data.length + 8);
  const codes = new Map<number, number>();
  let [length, bits, held, highest] = [0, 0, 0, END];
  const write = (code: number) => {
    bits |= code << held;
    for (held += widthOf(highest); held >= 8; held -= 8, bits >>>= 8) out[length++] = bits;
  };
  write(CLEAR);
  for (let at = 0; at < data.length;) {
    let code = data[at++]!;
    for (let longer; at < data.length && (longer = codes.get(code << 8 | data[at]!)) !== undefined; at++) {
      code = longer;
    }
    write(code);
    codes.set(code << 8 | (data[at] ?? 0), ++highest);
    if (highest < LAST_CODE) continue;
    write(CLEAR);
    codes.clear();
    highest = END;
  }
  write(END);
  if (held > 0) out[length++] = bits;
  return out.slice(0, length);
}

/**
 * Decompresses bytes.
 *
 * @param limit Largest result, in bytes.
 * @throws {RangeError} If the data is invalid, or the result is too large.
 */
export function decompress(data: Uint8Array, limit: number): Uint8Array {
  let out = new Uint8Array(Math.min(limit, 4 * data.length));
  // Where the output of each code began. Code 258 + n repeats the nth output and the byte after it.
  let starts: number[] = [];
  let [length, bits, held, at] = [0, 0, 0, 0];
  while (true) {
    const highest = END + starts.length;
    const width = widthOf(highest);
    for (; held < width; held += 8) {
      if (at === data.length) throw new RangeError("the compressed data is incomplete");
      bits |= data[at++]! << held;
    }
    const code = bits & (1 << width) - 1;
    bits >>>= width;
    held -= width;
    if (code === END) return out.subarray(0, length);
    if (code > highest) throw new RangeError("the compressed data is invalid");
    if (code === CLEAR) {
      starts = [];
      continue;
    }
    if (highest <= LAST_CODE) starts.push(length);
    let from = code < CLEAR ? 0 : starts[code - END - 1]!;
    const end = length + (code < CLEAR ? 1 : starts[code - END]! - from + 1);
    if (end > limit) throw new RangeError(`the compressed data expands to more than ${limit} bytes`);
    if (end > out.length) {
      const larger = new Uint8Array(Math.min(limit, 2 * end));
      larger.set(out);
      out = larger;
    }
    if (code < CLEAR) out[length++] = code;
    while (length < end) out[length++] = out[from++]!;
  }
}
