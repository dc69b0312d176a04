/**
 * The conformance suite for auth providers of JSON Web Tokens. Run it against your own plugin.
 *
 * @module
 */

import assert from "node:assert/strict";
import { createHmac, generateKeyPairSync, sign } from "node:crypto";
import { describe, test } from "node:test";
import type { Auth } from "../../os/auth/authenticator.ts";
import { fromBase64Url, looseText, toBase64Url, utf8 } from "../../runtime/util/bytes.ts";

/** An issuer, and a process that verifies its tokens on a virtual clock. */
export interface AuthHarness extends AsyncDisposable {
  /** Verifies tokens: `mesh.use(auth)`. */
  readonly auth: Pick<Auth, "verify">;
  /** Returns a token for the account `ada` with the scopes `read` and `write`. It expires in an hour. */
  token(): Promise<string>;
  /** Returns such a token for another audience. */
  foreignToken(): Promise<string>;
  /** Makes the issuer sign with a new key. With `keep`, it still publishes the old one. */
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

const REFUSED = { status: "unauthenticated" };
const encode = (value: unknown) => toBase64Url(utf8(JSON.stringify(value)));
const decode = (part = "") => JSON.parse(looseText(fromBase64Url(part)));

/**
 * Runs the suite.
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
      await assert.rejects(auth.verify(await foreignToken()), REFUSED);
    });

    run("forged and malformed tokens are refused", async ({ auth, token }) => {
      const [header, claims, signature] = (await token()).split(".");
      const withHeader = (fields: object) => `${encode({ ...decode(header), ...fields })}.${claims}`;
      const own = generateKeyPairSync("ed25519");
      const signed = (text: string) => `${text}.${toBase64Url(sign(null, utf8(text), own.privateKey))}`;
      const hmac = withHeader({ alg: "HS256" });
      const forged = {
        "alg: none": `${withHeader({ alg: "none" })}.`,
        "no signature": `${header}.${claims}.`,
        "other claims": `${header}.${encode({ ...decode(claims), sub: "root" })}.${signature}`,
        "a shared secret": `${hmac}.${toBase64Url(createHmac("sha256", "secret").update(hmac).digest())}`,
        "its own key": signed(withHeader({ alg: "EdDSA", jwk: own.publicKey.export({ format: "jwk" }) })),
        "a path as key id": signed(withHeader({ alg: "EdDSA", kid: "../secrets/key" })),
        "an object as key id": signed(withHeader({ alg: "EdDSA", kid: {} })),
        "no JWT": "a.b.c",
        "nothing": "",
      };
      for (const [what, one] of Object.entries(forged)) await assert.rejects(auth.verify(one), REFUSED, what);
    });

    run(
      "a token expires, also a known one; clocks may differ by 20 seconds",
      async ({ auth, token, setTime }) => {
        const one = await token();
        const { iat, exp } = decode(one.split(".")[1]);
        for (const second of [iat - 20, exp - 1, exp + 20]) {
          setTime(second * 1_000);
          assert.equal((await auth.verify(one)).id, "ada");
        }
        setTime((exp + 60) * 1_000);
        await assert.rejects(auth.verify(one), REFUSED);
      },
    );

    run("after a rotation, tokens of both keys are valid", async ({ auth, token, rotate, advance }) => {
      const old = await token();
      await auth.verify(await token());
      await rotate({ keep: true });
      await advance(10_000);
      const fresh = await token();
      assert.notEqual(decode(fresh.split(".")[0]).kid, decode(old.split(".")[0]).kid);
      for (const one of [fresh, old]) assert.equal((await auth.verify(one)).id, "ada");
    });

    run("a known token is refused after its key is withdrawn", async ({ auth, token, rotate, advance }) => {
      const old = await token();
      await auth.verify(old);
      await auth.verify(old);
      await rotate({ keep: false });
      await advance(10_000);
      await auth.verify(await token());
      await assert.rejects(auth.verify(old), REFUSED);
    });
  });
}

// Declaration files need these names for inferred types.
export type { Account, IssueOptions, NewAccount } from "../../os/auth/auth.ts";
export type { Auth } from "../../os/auth/authenticator.ts";
export type { Called, Rule } from "../../os/auth/rules.ts";
export type { AuthorOptions } from "../../os/changes.ts";
