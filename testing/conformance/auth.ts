/**
 * The conformance suite for auth providers that use JSON Web Tokens. Run it against your own plugin.
 *
 * @module
 */

import assert from "node:assert/strict";
import { createHmac, generateKeyPairSync, sign } from "node:crypto";
import { describe, test } from "node:test";
import type { Auth } from "../../os/auth/authenticator.ts";
import { fromBase64Url, looseText, toBase64Url, utf8 } from "../../runtime/base/util/bytes.ts";

/** A token issuer, and a process that verifies the issuer's tokens on a virtual clock. */
export interface AuthHarness extends AsyncDisposable {
  /** The provider that verifies tokens: the result of `mesh.use(auth)`. */
  readonly auth: Pick<Auth, "verify">;
  /** Returns a token for the account `ada` with the scopes `read` and `write`. The token expires in an hour. */
  token(): Promise<string>;
  /** Returns a token like `token` does, but for another audience. */
  foreignToken(): Promise<string>;
  /** Makes the issuer sign with a new key. With `keep`, the issuer still publishes the old key. */
  rotate(options: { readonly keep: boolean }): Promise<void>;
  /** Lets `ms` milliseconds pass. */
  advance(ms: number): Promise<void>;
  /** Sets the verifier's wall clock, in ms since 1970. */
  setTime(wall: number): void;
}

/** Options of {@link testAuth}. */
export interface AuthSuite {
  /** Name of the implementation. */
  readonly name: string;
  /** Creates a harness. */
  readonly create: () => Promise<AuthHarness>;
}

const UNAUTHENTICATED_ERROR = { status: "unauthenticated" };
const encodeJwtPart = (value: unknown) => toBase64Url(utf8(JSON.stringify(value)));
const decodeJwtPart = (part = "") => JSON.parse(looseText(fromBase64Url(part)));

/**
 * Defines the conformance tests for an auth provider.
 *
 * @example
 * ```ts
 * testAuth({ name: "acme", create: () => harness });
 * ```
 */
export function testAuth({ name, create }: AuthSuite): void {
  const run = (title: string, body: (harness: AuthHarness) => Promise<void>) =>
    test(title, async () => {
      await using harness = await create();
      await body(harness);
    });

  describe(`auth provider ${name}`, () => {
    run("a valid token gives its account", async ({ auth, token }) => {
      const { id, scopes, claims } = await auth.verify(await token());
      assert.deepEqual([id, scopes, claims.sub], ["ada", ["read", "write"], "ada"]);
    });

    run("a token for another audience is refused", async ({ auth, foreignToken }) => {
      await assert.rejects(auth.verify(await foreignToken()), UNAUTHENTICATED_ERROR);
    });

    run("forged and malformed tokens are refused", async ({ auth, token }) => {
      const [header, claims, signature] = (await token()).split(".");
      const withHeader = (fields: object) =>
        `${encodeJwtPart({ ...decodeJwtPart(header), ...fields })}.${claims}`;
      const attackerKeys = generateKeyPairSync("ed25519");
      const signAsAttacker = (text: string) =>
        `${text}.${toBase64Url(sign(null, utf8(text), attackerKeys.privateKey))}`;
      const hmacSigningInput = withHeader({ alg: "HS256" });
      const forgedTokens = {
        "alg: none": `${withHeader({ alg: "none" })}.`,
        "no signature": `${header}.${claims}.`,
        "other claims": `${header}.${encodeJwtPart({ ...decodeJwtPart(claims), sub: "root" })}.${signature}`,
        "a shared secret": `${hmacSigningInput}.${
          toBase64Url(createHmac("sha256", "secret").update(hmacSigningInput).digest())
        }`,
        "its own key": signAsAttacker(
          withHeader({ alg: "EdDSA", jwk: attackerKeys.publicKey.export({ format: "jwk" }) }),
        ),
        "a path as key id": signAsAttacker(withHeader({ alg: "EdDSA", kid: "../secrets/key" })),
        "an object as key id": signAsAttacker(withHeader({ alg: "EdDSA", kid: {} })),
        "no JWT": "a.b.c",
        "nothing": "",
      };
      for (const [description, jwt] of Object.entries(forgedTokens)) {
        await assert.rejects(auth.verify(jwt), UNAUTHENTICATED_ERROR, description);
      }
    });

    run(
      "a token expires, also a known one; clocks may differ by 20 seconds",
      async ({ auth, token, setTime }) => {
        const jwt = await token();
        const { iat, exp } = decodeJwtPart(jwt.split(".")[1]);
        for (const timeInSeconds of [iat - 20, exp - 1, exp + 20]) {
          setTime(timeInSeconds * 1_000);
          assert.equal((await auth.verify(jwt)).id, "ada");
        }
        setTime((exp + 60) * 1_000);
        await assert.rejects(auth.verify(jwt), UNAUTHENTICATED_ERROR);
      },
    );

    run("after a rotation, tokens of both keys are valid", async ({ auth, token, rotate, advance }) => {
      const oldToken = await token();
      await auth.verify(await token());
      await rotate({ keep: true });
      await advance(10_000);
      const newToken = await token();
      assert.notEqual(decodeJwtPart(newToken.split(".")[0]).kid, decodeJwtPart(oldToken.split(".")[0]).kid);
      for (const jwt of [newToken, oldToken]) assert.equal((await auth.verify(jwt)).id, "ada");
    });

    run("a known token is refused after its key is withdrawn", async ({ auth, token, rotate, advance }) => {
      const oldToken = await token();
      await auth.verify(oldToken);
      await auth.verify(oldToken);
      await rotate({ keep: false });
      await advance(10_000);
      await auth.verify(await token());
      await assert.rejects(auth.verify(oldToken), UNAUTHENTICATED_ERROR);
    });
  });
}

// Re-export these types, so that a user's declaration files can name them in inferred types.
export type { Account, IssueOptions, NewAccount } from "../../os/auth/auth.ts";
export type { Auth } from "../../os/auth/authenticator.ts";
export type { Called, Rule } from "../../os/auth/rules.ts";
export type { AuthorOptions } from "../../os/shared/changes.ts";
