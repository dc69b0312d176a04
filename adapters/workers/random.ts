/**
 * Random numbers of the web.
 *
 * @module
 */

import type { Entropy } from "../../runtime/base/system/entropy.ts";
import { type Random, seeded } from "../../runtime/base/system/random.ts";

/** The CSPRNG of Web Crypto. */
export const webEntropy: Entropy = {
  fill: (bytes) => crypto.getRandomValues(bytes as Uint8Array<ArrayBuffer>),
};

/**
 * Creates a generator. The CSPRNG seeds it when the first number is needed: workerd provides no random bytes while a
 * module is loaded.
 */
export function webRandom(): Random {
  let random: Random | undefined;
  return {
    next() {
      random ??= seeded(new DataView(webEntropy.fill(new Uint8Array(4)).buffer).getInt32(0));
      return random.next();
    },
  };
}
