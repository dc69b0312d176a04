/**
 * Random numbers, for example for jitter. The generator is passed in, so that tests can seed it.
 *
 * @module
 */

import type { Entropy } from "./entropy.ts";

/** A source of random numbers that need not be secret. For ids, nonces and keys, use `Entropy`. */
export interface Random {
  /** Returns a number from 0 (included) to 1 (not included). */
  next(): number;
}

/**
 * Creates a generator that returns the same numbers for the same seed: Chris Doty-Humphrey's sfc32
 * ({@link https://pracrand.sourceforge.net/RNG_engines.txt | PractRand}), with 128 bits of state, fast in 32-bit
 * integers.
 *
 * @param seed Any integer; only its low 32 bits count.
 *
 * @example
 * ```ts
 * const random = seeded(42);
 * random.next() === seeded(42).next(); // true
 * ```
 */
export function seeded(seed: number): Random {
  let a = seed | 0;
  let b = 0x9e3779b9 | 0;
  let c = 0x243f6a88 | 0;
  let counter = 1;
  const next = () => {
    const t = (((a + b) | 0) + counter) | 0;
    counter = (counter + 1) | 0;
    a = b ^ (b >>> 9);
    b = (c + (c << 3)) | 0;
    c = (c << 21) | (c >>> 11);
    c = (c + t) | 0;
    return (t >>> 0) / 4_294_967_296;
  };
  for (let i = 0; i < 15; i++) next();
  return { next };
}

/**
 * Returns a random integer from 0 (included) to `limit` (not included).
 *
 * @example
 * ```ts
 * const nodes = ["a", "b", "c"];
 * nodes[below(random, nodes.length)];
 * ```
 */
export function below(random: Random, limit: number): number {
  return Math.floor(random.next() * limit);
}

/**
 * Creates a generator that takes its seed from `entropy` when the first number is needed. Node loads WebCrypto for that,
 * and workerd provides no random bytes while a module is loaded.
 */
export function seededBy(entropy: Entropy): Random {
  let random: Random | undefined;
  return {
    next: () => (random ??= seeded(new DataView(entropy.fill(new Uint8Array(4)).buffer).getInt32(0))).next(),
  };
}
