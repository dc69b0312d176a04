/**
 * What a process sends to prove who it is: its own token, and the proof that it can read the user's key file.
 *
 * @module
 */

import type { Credentials } from "../../runtime/base/model/call.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import type { Interceptor } from "../../runtime/base/model/interceptor.ts";
import type { Resource, ResourceContext } from "../../runtime/base/model/resource.ts";
import { processOf } from "../../runtime/mesh/process.ts";
import { createOwnerProver, OWNER_PROOF } from "../../runtime/base/system/owner_proof.ts";
import { TokenSource } from "../../runtime/base/system/token_source.ts";
import { checkOptionNames } from "../../runtime/base/util/unknown_options.ts";
import { checkScopes, isOsService, type IssuedToken, TOKEN_TTL } from "./auth.ts";
import { provider, unsupportedByProvider } from "./internal/provider.ts";

/**
 * The credentials with which this process calls the services of `muon os`: a proof that it can read the user's key
 * file, and a token. The token is `MUON_AUTH_TOKEN`, or comes from a login with `--auth_id` and `MUON_AUTH_SECRET`. On
 * the edge, the default is the login that the registry uses. Never use these credentials for a call whose target is
 * chosen by someone you do not trust.
 *
 * @example
 * ```ts
 * await mesh.call("muon.config", "Config.Read", { name: "shop" }, { credentials: mesh.use(osCredentials) });
 * ```
 */
export const osCredentials: Resource<Credentials> = {
  name: "credentials",
  open(context) {
    const requestToken = configuredToken(context, []);
    const { os } = processOf(context);
    if (requestToken === undefined && os !== undefined) return os.credentials;
    const tokenSource = requestToken && new TokenSource(context, requestToken, osCredentials);
    const proofFor = createOwnerProver(context);
    const credentials: Credentials = async ({ service, address }) => {
      const ownerProof = isOsService(service) ? await proofFor(service, address) : undefined;
      return {
        ...(ownerProof === undefined ? {} : { [OWNER_PROOF]: ownerProof }),
        ...(tokenSource === undefined ? {} : { authorization: `Bearer ${await tokenSource.get()}` }),
      };
    };
    credentials.refused = () => tokenSource?.refused();
    return credentials;
  },
};

/** Options of {@link serviceToken}. */
export interface ServiceTokenOptions {
  /** Scopes to ask for. @default {the provider's default; none if the process signs the token itself} */
  readonly scopes?: readonly string[];
  /** The names of the services to which the token is sent. Each of them could reuse the token for other calls. */
  readonly to: readonly string[];
}

/**
 * Adds the process's own token to each call of the services in `to` that has no token, and renews the token before it
 * expires. Events get no token.
 *
 * The token is `MUON_AUTH_TOKEN`, or the provider issues it for the secret `MUON_AUTH_SECRET`. If neither is set, the
 * process signs the token with the key in the store.
 *
 * @param id The id of the service's account. `--auth_id` overrides it.
 *
 * @example
 * ```ts
 * createService({ callInterceptors: [serviceToken("orders", { scopes: ["stock:write"], to: ["stock"] })] });
 * ```
 */
export function serviceToken(id: string, options: ServiceTokenOptions): Interceptor {
  checkOptionNames(options, { names: ["scopes", "to"], of: "serviceToken" });
  const { scopes = [], to } = options ?? {};
  if (typeof id !== "string" || id === "") {
    throw new TypeError(
      `serviceToken needs the id of an account, as serviceToken("orders", { to: ["stock"] })`,
    );
  }
  if (!Array.isArray(to)) {
    throw new TypeError(
      'serviceToken needs the services that get the token, because each of them can reuse it: write to: ["stock"]',
    );
  }
  checkScopes(scopes);
  const tokenSourceResource: Resource<TokenSource> = {
    name: "service token",
    open: (context) =>
      new TokenSource(
        context,
        configuredToken(context, scopes, id) ?? (async () => {
          const authProvider = await context.use(provider);
          if (authProvider.issue === undefined) {
            throw unsupportedByProvider("sign a token", "Set MUON_AUTH_SECRET to the client's secret");
          }
          return {
            token: await authProvider.issue({ id: context.setting("auth_id", id), scopes }, {
              ttl: TOKEN_TTL,
            }),
            ttl: TOKEN_TTL,
          };
        }),
        tokenSourceResource,
      ),
  };
  return (next) => async (call) => {
    // Refuse to run as a server interceptor, which would give the service's token to every caller who has no token.
    if (call.side === "server") {
      throw new TypeError("serviceToken belongs into callInterceptors, not interceptors");
    }
    if (call.kind === "event" || call.metadata.has("authorization") || !to.includes(call.service)) {
      return await next(call);
    }
    const tokenSource = call.use(tokenSourceResource);
    call.metadata = call.metadata.with({ authorization: `Bearer ${await tokenSource.get()}` });
    try {
      return await next(call);
    } catch (error) {
      if (error instanceof MuonError && error.status === "unauthenticated") tokenSource.refused();
      throw error;
    }
  };
}

/** Returns a function that gets the token described by the settings, or `undefined` if the settings describe no token. */
function configuredToken(
  { setting, use }: ResourceContext,
  scopes: readonly string[],
  defaultId?: string,
): (() => Promise<IssuedToken>) | undefined {
  const token = setting("auth_token", "").trim();
  if (token !== "") return () => Promise.resolve({ token, ttl: Infinity });
  const secret = setting("auth_secret", "");
  if (secret === "") return undefined;
  const id = defaultId === undefined ? setting("auth_id") : setting("auth_id", defaultId);
  return async () => {
    const authProvider = await use(provider);
    if (authProvider.login === undefined) {
      throw unsupportedByProvider("log in", "Set MUON_AUTH_TOKEN instead of MUON_AUTH_SECRET");
    }
    // Fall back to `--auth_login_scope`, because Microsoft Entra issues no token without a scope, and calls to `muon
    // os` request no scopes.
    const requestedScopes = scopes.length > 0
      ? scopes
      : setting("auth_login_scope", "").split(" ").filter(Boolean);
    return await authProvider.login({ id, secret, scopes: requestedScopes });
  };
}
