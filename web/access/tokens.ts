/**
 * Verifies the tokens that are sent to the servers of the `muon` command. It uses the same verifier as `allow`.
 *
 * @module
 */

import { authenticator } from "../../os/auth/authenticator.ts";
import { claimRules, splitCommaList } from "../../os/auth/claims.ts";
import { parseIssuerAddress } from "../../os/auth/issuer_address.ts";
import { checkJose } from "../../os/auth/jwt.ts";
import { AUTH_BUCKET } from "../../os/auth/layout.ts";
import { OidcAuth } from "../../os/auth/oidc.ts";
import { TokenCache } from "../../os/auth/token_cache.ts";
import { stores } from "../../os/kv/stores.ts";
import { type Logger, type Mesh, MuonError } from "../../mod.ts";
import type { System } from "../../plugin.ts";
import { schemeOf } from "../../runtime/config/token_scheme.ts";
import { OptionError, withOptionErrors } from "../../runtime/config/settings.ts";

/** Which tokens a server accepts. */
export interface TokenOptions {
  /** Provides the token provider that `--auth` configures. */
  readonly mesh: Pick<Mesh, "use">;
  /** Clock and network. */
  readonly system: System;
  /** Logs why keys, tokens or the service cannot be used. */
  readonly log: Logger;
  /** Returns a setting that is shared with `allow`, such as `auth_scope_claims`. */
  readonly setting: (name: string) => string | undefined;
  /** The command whose flags are named in error messages. @default {"api"} */
  readonly server?: "api" | "mcp" | "sidecar";
  /** The audience for which a JSON Web Token must be issued. @default {the setting `auth_audience`} */
  readonly audience?: string | undefined;
  /**
   * The issuer that a token must have.
   * @default {the setting `auth_issuer`; else its issuer's URL}
   */
  readonly issuer?: string | undefined;
}

/** Finds the account for a value of `authorization`. */
export type TokenVerifier = Pick<TokenCache, "authenticate" | "recheck">;

/**
 * Returns the authenticator of `allow`, with its tokens and rules. This process does not publish the events in the
 * outbox of their store: it leaves them to the services.
 */
export function openAuthenticator(mesh: Pick<Mesh, "use">): ReturnType<typeof authenticator.open> {
  mesh.use(stores).of(AUTH_BUCKET).leaveEvents();
  return mesh.use(authenticator);
}

/**
 * Opens the authenticator, so that a command can resolve the token of an event that it publishes to an account. Does
 * nothing if `jose` is not installed.
 */
export async function enablePublisherVerification(mesh: Pick<Mesh, "use">): Promise<void> {
  if (await checkJose().then(() => true, () => false)) openAuthenticator(mesh);
}

/**
 * Creates the verifier for a source of tokens: the URLs of issuers, `jwks:URL`, or `auth:`, which stands for the
 * provider of `--auth`.
 *
 * @throws {OptionError} If a URL or a flag is wrong.
 */
export async function tokenVerifier(source: string, options: TokenOptions): Promise<TokenVerifier> {
  const { mesh, system, log, setting, server = "api", audience = setting("auth_audience") } = options;
  const helpCommand = `muon help ${server}`;
  const auth = openAuthenticator(mesh);
  const awaitReady = async (provider: { ready(): Promise<void> }) => {
    await checkJose();
    await withOptionErrors(() => provider.ready(), helpCommand).catch((error) => {
      if (!(error instanceof MuonError)) throw error;
      if (error.status !== "unavailable") throw new OptionError(error.detail, helpCommand);
      log.warn("tokens are refused until their issuer responds", { error: error.detail });
    });
  };
  const issuerAddress = parseIssuerAddress(source);
  if (issuerAddress === undefined) {
    await awaitReady(auth);
    return auth;
  }
  const isKeySet = issuerAddress.plugin === "jwks";
  const issuers = splitCommaList(options.issuer ?? setting("auth_issuer"));
  const createProvider = () =>
    new OidcAuth({
      ...claimRules(audience === "any" ? undefined : audience, setting),
      address: issuerAddress.address,
      isKeySet,
      issuers,
      httpOrigin: setting("auth_http_origin"),
      flags: { url: `--${server}_auth`, issuer: `--${server}_issuer` },
      system,
      log,
    });
  const provider = await withOptionErrors(createProvider, helpCommand);
  if (audience === undefined) {
    throw new OptionError(
      "An issuer gives tokens to many programs: say for whom those of this server are",
      `--${server}_audience shop, the claim aud; or --${server}_audience any`,
    );
  }
  await (isKeySet ? checkJose() : awaitReady(provider));
  // Only warn if the key set cannot be fetched, because its keys may appear after the start. Use a second verifier for
  // this attempt, because a verifier pauses after a failure.
  if (isKeySet) {
    createProvider().ready().catch((error) =>
      log.warn("tokens are refused while their keys cannot be fetched", {
        error: MuonError.from(error).detail,
      })
    );
  }
  const rethrowForCaller = (error: unknown): never => {
    throw auth.errorForCaller(error);
  };
  return new TokenCache({
    verify: (token) => provider.verify(token).catch(rethrowForCaller),
    verifyExpired: (token) => provider.verifyExpired(token).catch(rethrowForCaller),
    endsExpiredStreams: auth.endsExpiredStreams,
    scheme: schemeOf(setting("auth_scheme"), log),
  }, system.clock);
}
