/**
 * An OpenID provider in memory whose pages a test can change.
 *
 * @module
 */

import { exportJWK, generateKeyPair, SignJWT } from "jose";
import { auth } from "../../../os/mod.ts";
import { createVirtualSystem } from "../../../testing.ts";
import { AuthWorld } from "../worlds/auth_world.ts";

/** The URL of the provider. */
export const LOGIN = "https://login.example";
/** The path of its metadata. */
export const METADATA = "/.well-known/openid-configuration";

const { privateKey, publicKey } = await generateKeyPair("ES256");

/** The provider's public key. */
export const KEY = { ...await exportJWK(publicKey), kid: "k1" };

/** Starts a provider, and a process that verifies its tokens and fetches from nowhere else. */
export async function openId(settings: Record<string, string> = {}) {
  const world = new AuthWorld();
  const { clock } = world;
  /** By path: a JSON object, or a function that responds. */
  const pages: Record<string, object> = {
    [METADATA]: { issuer: LOGIN, jwks_uri: `${LOGIN}/keys`, token_endpoint: `${LOGIN}/token` },
    "/keys": { keys: [KEY] },
  };
  const paths: string[] = [];
  const fetch = async (url: string, init: RequestInit) => {
    const { pathname } = new URL(url);
    paths.push(pathname);
    const page = pages[pathname];
    return typeof page === "function"
      ? await page(init)
      : Response.json(page ?? {}, { status: page ? 200 : 404 });
  };
  const system = createVirtualSystem({ clock });
  Object.assign(system.platform, { fetchWith: () => fetch });
  const options = { system, settings: { auth: LOGIN, ...settings } };
  const mesh = await world.mesh(options);
  /** Signs a token that lasts a day. */
  const sign = (claims: object = {}, header: object = {}, key: object = privateKey) =>
    new SignJWT({
      iss: LOGIN,
      sub: "ada",
      aud: "muon",
      exp: Math.floor(clock.wall() / 1_000) + 86_400,
      ...claims,
    })
      .setProtectedHeader({ alg: "ES256", kid: "k1", ...header }).sign(key);
  return {
    world,
    clock,
    mesh,
    options,
    pages,
    sign,
    verify: async (token: string | Promise<string>) => await mesh.use(auth).verify(await token),
    /** Returns how often a path was fetched. */
    fetches: (path = "/keys") => paths.filter((one) => one === path).length,
    [Symbol.asyncDispose]: () => world[Symbol.asyncDispose](),
  };
}
