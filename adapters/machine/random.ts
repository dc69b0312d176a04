/**
 * Random numbers of the machine: its CSPRNG.
 *
 * @module
 */

import type { Entropy } from "../../runtime/base/system/entropy.ts";

/** Size of an id. A call of the CSPRNG costs microseconds, and each event needs two ids, so they come from a pool. */
const ID = 16;
const pool = new Uint8Array(256 * ID);
let left = 0;

/** The system's CSPRNG. */
export const machineEntropy: Entropy = {
  fill(bytes) {
    // The global `crypto`, as `node:crypto` is slow to load on Bun.
    if (bytes.length !== ID) return crypto.getRandomValues(bytes as Uint8Array<ArrayBuffer>);
    if (left === 0) left = crypto.getRandomValues(pool).length;
    for (let i = 0; i < ID; i++) {
      bytes[i] = pool[--left]!;
      pool[left] = 0;
    }
    return bytes;
  },
};
