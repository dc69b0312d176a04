/**
 * LZW in the format of Go's `compress/lzw`: least significant bit first, literals of 8 bits, codes of 9 to 12 bits.
 * memberlist compresses with it by default.
 *
 * @module
 */

const CLEAR_CODE = 256;
const END_CODE = 257;
const LAST_CODE = 4095;

/** Returns the width of the next code in bits, given the highest value that the code can have. */
function widthOf(highestCode: number): number {
  return Math.min(12, 32 - Math.clz32(highestCode));
}

/** Compresses bytes. */
export function compress(data: Uint8Array): Uint8Array {
  const output = new Uint8Array(2 * data.length + 8);
  const codes = new Map<number, number>();
  let [length, bits, bitCount, highestCode] = [0, 0, 0, END_CODE];
  const writeCode = (code: number) => {
    bits |= code << bitCount;
    for (bitCount += widthOf(highestCode); bitCount >= 8; bitCount -= 8, bits >>>= 8) output[length++] = bits;
  };
  writeCode(CLEAR_CODE);
  for (let inputOffset = 0; inputOffset < data.length;) {
    let code = data[inputOffset++]!;
    for (
      let longerCode;
      inputOffset < data.length && (longerCode = codes.get(code << 8 | data[inputOffset]!)) !== undefined;
      inputOffset++
    ) {
      code = longerCode;
    }
    writeCode(code);
    codes.set(code << 8 | (data[inputOffset] ?? 0), ++highestCode);
    if (highestCode < LAST_CODE) continue;
    writeCode(CLEAR_CODE);
    codes.clear();
    highestCode = END_CODE;
  }
  writeCode(END_CODE);
  if (bitCount > 0) output[length++] = bits;
  return output.slice(0, length);
}

/**
 * Decompresses bytes.
 *
 * @param limit Maximum size of the result, in bytes.
 * @throws {RangeError} If the data is invalid, or the result is too large.
 */
export function decompress(data: Uint8Array, limit: number): Uint8Array {
  let output = new Uint8Array(Math.min(limit, 4 * data.length));
  // The offset in the output at which each code began. Code 258 + n repeats the output of the nth code, plus the byte
  // after it.
  let starts: number[] = [];
  let [length, bits, bitCount, inputOffset] = [0, 0, 0, 0];
  while (true) {
    const highestCode = END_CODE + starts.length;
    const codeWidth = widthOf(highestCode);
    for (; bitCount < codeWidth; bitCount += 8) {
      if (inputOffset === data.length) throw new RangeError("the compressed data is incomplete");
      bits |= data[inputOffset++]! << bitCount;
    }
    const code = bits & (1 << codeWidth) - 1;
    bits >>>= codeWidth;
    bitCount -= codeWidth;
    if (code === END_CODE) return output.subarray(0, length);
    if (code > highestCode) throw new RangeError("the compressed data is invalid");
    if (code === CLEAR_CODE) {
      starts = [];
      continue;
    }
    if (highestCode <= LAST_CODE) starts.push(length);
    let from = code < CLEAR_CODE ? 0 : starts[code - END_CODE - 1]!;
    const end = length + (code < CLEAR_CODE ? 1 : starts[code - END_CODE]! - from + 1);
    if (end > limit) throw new RangeError(`the compressed data expands to more than ${limit} bytes`);
    if (end > output.length) {
      const largerOutput = new Uint8Array(Math.min(limit, 2 * end));
      largerOutput.set(output);
      output = largerOutput;
    }
    if (code < CLEAR_CODE) output[length++] = code;
    while (length < end) output[length++] = output[from++]!;
  }
}
