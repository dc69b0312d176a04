/**
 * Creates and checks proofs that a caller knows the secret of a service on the edge.
 *
 * The secret itself is never sent. A proof is valid for one address and a few minutes, so a node that receives the
 * proof cannot use it elsewhere.
 *
 * @module
 */

import { fromBase64Url, toBase64Url, utf8 } from "../util/bytes.ts";
import type { Clock } from "./clock.ts";

/** The request header that carries the proof of the edge secret. */
export const EDGE_PROOF = "muon-edge-proof";
/** The name of the setting with the edge secret, which is `MUON_EDGE_SECRET` in the environment. */
export const EDGE_SECRET = "edge_secret";
/** The metadata key that marks a node on the edge. Its value is the service's `public` option. */
export const EDGE_NODE = "muon.edge";
/** Maximum difference between a proof's timestamp and the receiver's clock, in ms. */
export const MAX_PROOF_AGE = 300_000;

/** Minimum length of a secret, in characters. */
const MIN_SECRET_LENGTH = 16;
const HMAC = { name: "HMAC", hash: "SHA-256" } as const;

/** Signs and verifies texts with a shared secret. */
export class EdgeKey {
  readonly #secrets: readonly string[];
  readonly #clock: Pick<Clock, "wall">;

  /**
   * @param secrets One secret, or several comma-separated secrets during a rotation. The first secret is used to sign.
   * @throws {TypeError} If a secret is too short.
   */
  constructor(secrets: string, clock: Pick<Clock, "wall">) {
    this.#secrets = secrets.split(",").map((secret) => secret.trim());
    this.#clock = clock;
    if (this.#secrets.some(({ length }) => length < MIN_SECRET_LENGTH)) {
      throw new TypeError(
        `MUON_EDGE_SECRET needs at least ${MIN_SECRET_LENGTH} characters: openssl rand -hex 32 creates one`,
      );
    }
  }

  /** Returns a signature that does not expire. */
  async sign(text: string): Promise<string> {
    const key = await keyOf(this.#secrets[0]!);
    return toBase64Url(new Uint8Array(await subtleCrypto().sign(HMAC, key, bytesOf(text))));
  }

  /** Whether a signature is valid for a text under any of the secrets. */
  async verify(text: string, signature: string): Promise<boolean> {
    if (!/^[\w-]{43}$/.test(signature)) return false;
    const signatureBytes = fromBase64Url(signature) as Uint8Array<ArrayBuffer>;
    for (const secret of this.#secrets) {
      if (await subtleCrypto().verify(HMAC, await keyOf(secret), signatureBytes, bytesOf(text))) return true;
    }
    return false;
  }

  /** Returns the proof for a request to `host:port`. */
  async proofFor(address: string): Promise<string> {
    const signedAt = Math.floor(this.#clock.wall());
    return `${signedAt}.${await this.sign(signedTextOf(address, signedAt))}`;
  }

  /** Returns why a proof is invalid for a request to `host:port`, or `undefined` if it is valid. */
  async problemOf(proof: string, address: string): Promise<string | undefined> {
    const [, signedAt, signature] = /^(\d{1,15})\.(.*)$/.exec(proof) ?? [];
    if (signature === undefined || !await this.verify(signedTextOf(address, Number(signedAt)), signature)) {
      return `its proof is of another MUON_EDGE_SECRET, or for another address than ${address}`;
    }
    const isExpired = Math.abs(this.#clock.wall() - Number(signedAt)) > MAX_PROOF_AGE;
    return isExpired ? "its proof has expired: check the clocks" : undefined;
  }
}

function subtleCrypto(): SubtleCrypto {
  // deno-lint-ignore muon/globals -- An HMAC has no chance in it.
  return crypto.subtle;
}

function signedTextOf(address: string, signedAt: number): string {
  return `request ${address.toLowerCase()} ${signedAt}`;
}

function keyOf(secret: string): Promise<CryptoKey> {
  return subtleCrypto().importKey("raw", bytesOf(secret), HMAC, false, ["sign", "verify"]);
}

function bytesOf(text: string): Uint8Array<ArrayBuffer> {
  return utf8(text) as Uint8Array<ArrayBuffer>;
}
