/**
 * Providers of tokens in memory. A process with their `system` fetches from them, and from nowhere else.
 *
 * @module
 */

import { exportJWK, generateKeyPair, SignJWT } from "jose";
import { createVirtualSystem, type VirtualClock } from "../../../testing.ts";
import type { System } from "../../../plugin.ts";

/** Signs tokens, which last an hour. `iss` and `sub` have defaults. */
export type Sign = (claims?: Record<string, unknown>, header?: object) => Promise<string>;

/** Some providers, each with a key of its own. */
export class Issuers {
  readonly #clock: VirtualClock;
  readonly #pages = new Map<string, object>();

  constructor(clock: VirtualClock) {
    this.#clock = clock;
  }

  /**
   * Adds a provider. Its keys are at `URL/keys`.
   *
   * @param published `issuer`: what its metadata says. `key`: more fields of its public key.
   */
  async add(url: string, { issuer = url, key = {} }: { issuer?: string; key?: object } = {}): Promise<Sign> {
    const { privateKey, publicKey } = await generateKeyPair("ES256");
    const base = url.replace(/\/$/, "");
    this.#pages.set(`${base}/.well-known/openid-configuration`, { issuer, jwks_uri: `${base}/keys` });
    this.#pages.set(`${base}/keys`, { keys: [{ ...await exportJWK(publicKey), kid: "k1", ...key }] });
    return (claims, header) =>
      new SignJWT({ iss: issuer, sub: "ada", exp: Math.floor(this.#clock.wall() / 1_000) + 3_600, ...claims })
        .setProtectedHeader({ alg: "ES256", kid: "k1", ...header }).sign(privateKey);
  }

  /** Returns a system for a process that has no ports. */
  system(): System {
    const system = createVirtualSystem({ clock: this.#clock });
    const fetch = (url: string) => {
      const page = this.#pages.get(url);
      return Promise.resolve(page === undefined ? new Response(null, { status: 404 }) : Response.json(page));
    };
    return { ...system, platform: Object.assign(system.platform, { fetchWith: () => fetch }) };
  }
}
