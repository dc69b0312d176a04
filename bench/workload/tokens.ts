/**
 * An identity provider for the workloads with users: its key, its tokens, and the guard of the peers.
 *
 * @module
 */
import { once } from "node:events";
import { readFile, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { createRemoteJWKSet, exportJWK, generateKeyPair, importJWK, jwtVerify, SignJWT } from "jose";
import { settings } from "../load.ts";
import { uuid } from "./data.ts";

/** What a token must say. */
export const REQUIRED = { audience: "shop", scope: "orders:read" } as const;

const HEADER = { alg: "EdDSA", kid: "bench" } as const;
/** Where the load finds what it needs to sign tokens. */
const providerFile = (): string => join(settings().directory, ".provider");

/** Starts an OpenID provider on the loopback that publishes a new key, and returns its issuer URL. */
export async function startProvider(): Promise<string> {
  const { privateKey, publicKey } = await generateKeyPair(HEADER.alg, { extractable: true });
  const keys = [{ ...await exportJWK(publicKey), ...HEADER, use: "sig" }];
  const server = createServer();
  await once(server.listen(0, "127.0.0.1"), "listening");
  const issuer = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  server.on("request", ({ url }, response) => {
    const body = url === "/keys" ? { keys } : { issuer, jwks_uri: `${issuer}/keys` };
    response.setHeader("content-type", "application/json").end(JSON.stringify(body));
  });
  await writeFile(providerFile(), JSON.stringify({ issuer, jwk: await exportJWK(privateKey) }));
  return issuer;
}

/** Returns a value of `authorization` for each user, of about 1 kB. */
export async function logIn(users: number): Promise<string[]> {
  const { issuer, jwk } = JSON.parse(await readFile(providerFile(), "utf8"));
  const key = await importJWK(jwk, HEADER.alg);
  const groups = Array.from({ length: 12 }, uuid);
  return await Promise.all(Array.from({ length: users }, async (_, user) => {
    const claims = {
      iss: issuer,
      aud: REQUIRED.audience,
      scope: REQUIRED.scope,
      sub: `user${user}`,
      groups,
    };
    const token = new SignJWT(claims).setProtectedHeader({ ...HEADER, typ: "at+jwt" });
    return `Bearer ${await token.setIssuedAt().setExpirationTime("1h").sign(key)}`;
  }));
}

/** Returns the guard of the peers. It remembers every verified token, and lets a known token pass without a promise. */
export function cachingGuard(issuer: string): (authorization: string) => Promise<void> | undefined {
  const keys = createRemoteJWKSet(new URL(`${issuer}/keys`));
  const known = new Map<string, { readonly expires: number; readonly scopes: readonly string[] }>();
  const verify = async (authorization: string): Promise<void> => {
    const { audience } = REQUIRED;
    const { payload } = await jwtVerify(authorization.slice("Bearer ".length), keys, { issuer, audience });
    const scopes = String(payload.scope).split(" ");
    if (!scopes.includes(REQUIRED.scope)) throw new Error(`The token lacks the scope ${REQUIRED.scope}`);
    known.set(authorization, { expires: payload.exp! * 1_000, scopes });
  };
  return (authorization) => {
    const account = known.get(authorization);
    const isAllowed = account !== undefined && account.expires > Date.now() &&
      account.scopes.includes(REQUIRED.scope);
    return isAllowed ? undefined : verify(authorization);
  };
}
