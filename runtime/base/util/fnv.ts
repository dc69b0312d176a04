/**
 * A hash for names and ids. It is not suitable for security.
 *
 * @module
 */

/**
 * Returns the 64-bit FNV-1a hash as 16 hexadecimal digits. The FNV prime is 2^40 + 435, so the hash can be computed in
 * two 32-bit halves without BigInt. Source: Fowler, Noll, Vo,
 * {@link https://www.rfc-editor.org/rfc/rfc9923 | RFC 9923}.
 */
export function fnv1a64(bytes: Uint8Array): string {
  let high = 0xcbf29ce4;
  let low = 0x84222325;
  for (let i = 0; i < bytes.length; i++) {
    low = (low ^ bytes[i]!) >>> 0;
    const product = low * 435;
    high = (Math.imul(high, 435) + Math.floor(product / 2 ** 32) + (low << 8)) >>> 0;
    low = product >>> 0;
  }
  return high.toString(16).padStart(8, "0") + low.toString(16).padStart(8, "0");
}
