/**
 * Random numbers of the web.
 *
 * @module
 */

import type { Entropy } from "../../runtime/base/system/entropy.ts";

/** The CSPRNG of Web Crypto. */
export const webEntropy: Entropy = {
  fill: (bytes) => crypto.getRandomValues(bytes as Uint8Array<ArrayBuffer>),
};
