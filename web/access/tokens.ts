/**
 * Verifies the tokens that the servers of the command get, with the verifier of `allow`.
 *
 * @module
 */

import { authenticator } from "../../os/auth/authenticator.ts";
import { claimRules, itemsOf } from "../../os/auth/claims.ts";
import { parseIssuerAddress } from "../../os/auth/issuer_address.ts";
import { checkJose } from "../../os/auth/jwt.ts";
import { BUCKET } from "../../os/auth/layout.ts";
import { OidcAuth } from "../../os/auth/oidc.ts";
import { TokenCache } from "../../os/auth/token_cache.ts";
import { stores } from "../../os/kv/stores.ts";
import { type Logger, type Mesh, MuonError } from "../../mod.ts";
import type { System } from "../../plugin.ts";
import { schemeOf } from "../../runtime/model/token_scheme.ts";
import { checkedOption, OptionError } from "../../runtime/config/option_error.ts";

/** Which tokens a server accepts. */
export interface TokenOptions {
  /** Has the provider of `--auth`. */
  readonly mesh: Pick<Mesh, "use">;
  /** Clock and network. */
  readonly system: System;
  /** Logs why keys, tokens or the service cannot be used. */
  readonly log: Logger;
  /** Returns a setting that `allow` reads, too, such as `auth_scope_claims`. */
  readonly setting: (name: string) => string | undefined;
  /** The command whose flags errors name. @default {"api"} */
  readonly server?: "api" | "mcp" | "sidecar";
  /** For whom a JSON Web Token must be issued. @default {the setting `auth_audience`} */
  readonly audience?: string | undefined;
  /** Who must have issued it. @default {the setting `auth_issuer`; else its issuer's URL, and with `jwks:` anyone} */
  readonly issuer?: string | undefined;
}

/** Finds the account for a value of `authorization`. */
export type TokenVerifier = Pick<TokenCache, "authenticate" | "recheck" | "refusalByEdition">;

/** Returns the tokens and rules of `allow`. The events that wait in their store are left to the services. */
export function authOf(mesh: Pick<Mesh, "use">): ReturnType<typeof authenticator.open> {
  mesh.use(stores).of(BUCKET).leaveEvents();
  return mesh.use(authenticator);
}

/** Lets a command turn the token of an event that it publishes into an account, if `jose` is installed. */
export async function verifyPublishers(mesh: Pick<Mesh, "use">): Promise<void> {
  if (await checkJose().then(() => true, () => false)) authOf(mesh);
}

/**
 * Returns the verifier for the URLs of issuers, `jwks:URL`, or `auth:`, which stands for the provider of `--auth`.
 *
 * @throws {OptionError} If a URL or a flag is wrong.
 */
export async function tokenVerifier(source: string, options: TokenOptions): Promise<TokenVerifier> {
  const { mesh, system, log, setting, server = "api", audience = setting("auth_audience") } = options;
  const help = `muon help ${server}`;
  const auth = authOf(mesh);
  const start = async (provider: { ready(): Promise<void> }) => {
    await checkJose();
    await checkedOption(() => provider.ready(), help).catch((error) => {
      if (!(error instanceof MuonError)) throw error;
      if (error.status !== "unavailable") throw new OptionError(error.detail, help);
      log.warn("tokens are refused until their issuer responds", { error: error.detail });
    });
  };
  const named = parseIssuerAddress(source);
  if (named === undefined) {
    await start(auth);
    return auth;
  }
  const isKeySet = named.plugin === "jwks";
  const issuers = itemsOf(options.issuer ?? setting("auth_issuer"));
  const create = () =>
    new OidcAuth({
      ...claimRules(audience === "any" ? undefined : audience, setting),
      address: named.address,
      isKeySet,
      issuers,
      httpOrigin: setting("auth_http_origin"),
      flags: { url: `--${server}_auth`, issuer: `--${server}_issuer` },
      system,
      log,
    });
  const provider = await checkedOption(create, help);
  if (audience === undefined) {
    throw new OptionError(
      "An issuer gives tokens to many programs: say for whom those of this server are",
      `--${server}_audience shop, the claim aud; or --${server}_audience any`,
    );
  }
  provider.warnOfAnyIssuer();
  await (isKeySet ? checkJose() : start(provider));
  // The keys of a key set may appear after the start. A second verifier tries, as one that fails pauses.
  if (isKeySet) {
    create().ready().catch((error) =>
      log.warn("tokens are refused while their keys cannot be fetched", {
        error: MuonError.from(error).detail,
      })
    );
  }
  const refuse = (error: unknown): never => {
    throw auth.forCaller(error);
  };
  return new TokenCache({
    verify: (token) => provider.verify(token).catch(refuse),
    verifyExpired: (token) => provider.verifyExpired(token).catch(refuse),
    endsExpiredStreams: auth.endsExpiredStreams,
    scheme: schemeOf(setting("auth_scheme"), log),
  }, system.clock);
}
