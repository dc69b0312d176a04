/**
 * A synchronous SHA-256, as specified in {@link https://csrc.nist.gov/pubs/fips/180-4/upd1/final | FIPS 180-4}.
 * `crypto.subtle` is not used, because it finishes on another thread in real time. A virtual clock cannot wait for
 * that, and a test seed cannot reproduce the timing.
 *
 * @module
 */

/** Computes SHA-256's constants: the first 32 bits of the fractional parts of the roots of the first `count` primes. */
function computeConstants(count: number, root: (prime: number) => number): Int32Array {
  const primes: number[] = [];
  for (let n = 2; primes.length < count; n++) if (primes.every((prime) => n % prime !== 0)) primes.push(n);
  return Int32Array.from(primes, (prime) => root(prime) % 1 * 2 ** 32);
}

const INITIAL_STATE = /* @__PURE__ */ computeConstants(8, Math.sqrt);
const ROUND_CONSTANTS = /* @__PURE__ */ computeConstants(64, Math.cbrt);
const MESSAGE_SCHEDULE = /* @__PURE__ */ new Int32Array(64);

/** Returns the 32-byte SHA-256 hash of some bytes. */
export function sha256(bytes: Uint8Array): Uint8Array {
  const padded = new Uint8Array(Math.ceil((bytes.length + 9) / 64) * 64);
  const view = new DataView(padded.buffer);
  padded.set(bytes);
  padded[bytes.length] = 0x80;
  view.setBigUint64(padded.length - 8, BigInt(bytes.length) * 8n);
  const state = INITIAL_STATE.slice();
  for (let offset = 0; offset < padded.length; offset += 64) compress(state, view, offset);
  state.forEach((word, index) => view.setInt32(4 * index, word));
  return padded.slice(0, 32);
}

function compress(state: Int32Array, view: DataView, offset: number): void {
  const w = MESSAGE_SCHEDULE;
  for (let i = 0; i < 16; i++) w[i] = view.getInt32(offset + 4 * i);
  for (let i = 16; i < 64; i++) {
    const x = w[i - 15]!, y = w[i - 2]!;
    w[i] = w[i - 16]! + (rotateRight(x, 7) ^ rotateRight(x, 18) ^ x >>> 3) + w[i - 7]! +
      (rotateRight(y, 17) ^ rotateRight(y, 19) ^ y >>> 10);
  }
  let [a = 0, b = 0, c = 0, d = 0, e = 0, f = 0, g = 0, h = 0] = state;
  for (let i = 0; i < 64; i++) {
    const t1 = h + (rotateRight(e, 6) ^ rotateRight(e, 11) ^ rotateRight(e, 25)) + (e & f ^ ~e & g) +
      ROUND_CONSTANTS[i]! +
      w[i]!;
    const t2 = (rotateRight(a, 2) ^ rotateRight(a, 13) ^ rotateRight(a, 22)) + (a & b ^ a & c ^ b & c);
    h = g;
    g = f;
    f = e;
    e = d + t1 | 0;
    d = c;
    c = b;
    b = a;
    a = t1 + t2 | 0;
  }
  [a, b, c, d, e, f, g, h].forEach((word, i) => state[i]! += word);
}

function rotateRight(word: number, bits: number): number {
  return word >>> bits | word << 32 - bits;
}
