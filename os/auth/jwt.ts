/**
 * Signs and verifies JSON Web Tokens, with the package `jose`.
 * Sources: {@link https://www.rfc-editor.org/rfc/rfc7519 | RFC 7519}, {@link https://www.rfc-editor.org/rfc/rfc7517 | RFC
 * 7517}.
 *
 * @module
 */

import { messageOf, MuonError } from "../../runtime/base/model/errors.ts";
import type { Clock } from "../../runtime/base/system/clock.ts";
import { loadPackage, rethrow } from "../../runtime/base/system/packages.ts";
import { invalidToken } from "./auth.ts";

/** The claims of a token. */
export interface JwtClaims {
  /** The subject: the id of the account that the token is for. */
  readonly sub?: string;
  /** Further claims, as the issuer wrote them. */
  readonly [claim: string]: unknown;
}

/**
 * The accepted signature algorithms, which all use public keys. Algorithms with a shared secret are unsuitable for
 * tokens that anyone may verify.
 */
const ALGORITHMS = [
  "RS256",
  "RS384",
  "RS512",
  "PS256",
  "PS384",
  "PS512",
  "ES256",
  "ES384",
  "ES512",
  "EdDSA",
  "Ed25519",
];
/** Difference between the clocks of the issuer and this machine that is tolerated, in s. */
export const CLOCK_TOLERANCE = 30;
/**
 * How long a store entry is kept after its tokens have expired, in ms. The margin is needed because expired tokens are
 * tolerated briefly, and clocks differ.
 */
export const EXPIRY_MARGIN = 300_000;

/** A public or private key, as JSON. */
export interface Jwk {
  /** Id of the key. */
  readonly kid?: string;
  /** The parameters that the key's algorithm needs. */
  readonly [parameter: string]: unknown;
}

/** Caches imported public keys, because importing a key costs almost as much as verifying a signature with it. */
const keySets = new WeakMap<object, ReturnType<typeof import("jose").createLocalJWKSet>>();

/**
 * Verifies the signature and the time claims of a token, and returns its claims.
 *
 * @param keysFor Returns the issuer's public keys. It gets the id of the key that the token names.
 * @param options `atAnyTime`: if true, the time claims are not checked.
 * @throws {MuonError} `unauthenticated` if the token is not valid; `unavailable` if `keysFor` fails.
 */
export async function verifyJwt(
  token: string,
  keysFor: (kid: string | undefined, typ: unknown) => Promise<readonly Jwk[]>,
  { clock, atAnyTime }: { readonly clock: Clock; readonly atAnyTime: boolean },
): Promise<JwtClaims> {
  const { createLocalJWKSet, errors, jwtVerify } = await loadJoseForCall();
  try {
    const pendingVerification: Promise<{ readonly payload: JwtClaims }> = jwtVerify(token, async (header) => {
      const keys = await keysFor(typeof header.kid === "string" ? header.kid : undefined, header.typ);
      // Make a virtual clock wait for the verification only from here on, because `keysFor` may itself wait for that
      // clock.
      void clock.outside?.(pendingVerification.catch(() => {}));
      // Cache a single key by the key object, because the store returns a new array for each token, but the same key
      // object.
      const cacheKey = keys.length === 1 ? keys[0]! : keys;
      if (!keySets.has(cacheKey)) keySets.set(cacheKey, createLocalJWKSet({ keys: [...keys] }));
      return await keySets.get(cacheKey)!(header);
    }, {
      algorithms: ALGORITHMS,
      clockTolerance: atAnyTime ? Number.MAX_SAFE_INTEGER : CLOCK_TOLERANCE,
      requiredClaims: ["exp"],
      currentDate: new Date(atAnyTime ? 0 : clock.wall()),
    });
    return (await pendingVerification).payload;
  } catch (cause) {
    const isTokenError = [
      errors.JWTInvalid,
      errors.JWTExpired,
      errors.JWTClaimValidationFailed,
      errors.JWSInvalid,
      errors.JWSSignatureVerificationFailed,
      errors.JOSEAlgNotAllowed,
      errors.JOSENotSupported,
      errors.JWKSNoMatchingKey,
      errors.JWKSMultipleMatchingKeys,
    ].some((type) => cause instanceof type);
    if (isTokenError) throw invalidToken(messageOf(cause), cause);
    throw new MuonError("unavailable", "the keys of the token's issuer cannot be fetched", {
      id: "muon.auth",
      cause,
    });
  }
}

/**
 * Returns the claims of a token without verifying it. Anybody can have written them.
 *
 * @throws {MuonError} `unauthenticated` if the token is not a JSON Web Token.
 */
export async function unverifiedClaims(token: string): Promise<JwtClaims> {
  const { decodeJwt } = await loadJoseForCall();
  try {
    return decodeJwt(token);
  } catch (cause) {
    throw invalidToken(messageOf(cause), cause);
  }
}

/** Creates a private Ed25519 key. Its id is its thumbprint. */
export async function generateKey(): Promise<Jwk> {
  const { calculateJwkThumbprint, exportJWK, generateKeyPair } = await loadJoseForCall();
  const key = await exportJWK((await generateKeyPair("EdDSA", { extractable: true })).privateKey);
  return { ...key, alg: "EdDSA", use: "sig", kid: await calculateJwkThumbprint(key) };
}

/** Signs an access token with a key of {@link generateKey}. */
export async function signJwt(claims: JwtClaims, key: Jwk): Promise<string> {
  const { SignJWT } = await loadJoseForCall();
  return await new SignJWT(claims).setProtectedHeader({ alg: "EdDSA", typ: "at+jwt", kid: key.kid! }).sign(
    key,
  );
}

/** The cached module `jose`. Each readiness probe and each new token needs it. */
let joseModule: typeof import("jose") | undefined;

/** @throws {PackageError} If `jose` is not installed. */
export async function checkJose(clock?: Clock): Promise<void> {
  if (joseModule === undefined) await (clock?.outside?.(loadJose()) ?? loadJose());
}

// Do not export this function: muon's type declarations would then depend on the package `jose`.
async function loadJose(): Promise<typeof import("jose")> {
  return joseModule ??= await loadPackage<typeof import("jose")>("jose", {
    neededBy: "A JSON Web Token",
    load: async () => {
      try {
        return await import("jose");
      } catch (error) {
        rethrow(error);
      }
    },
  });
}

/** Loads `jose` during a call. A failure becomes a `MuonError`, because the errors of a call need a status. */
function loadJoseForCall(): Promise<typeof import("jose")> {
  return loadJose().catch((cause) => {
    throw new MuonError("failed_precondition", messageOf(cause), { id: "muon.auth", cause });
  });
}
