/**
 * What a process sends to prove who it is: its own token, and the proof that it can read the user's key file.
 *
 * @module
 */

import type { Credentials } from "../../runtime/model/call.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import type { Interceptor } from "../../runtime/model/interceptor.ts";
import type { Resource, ResourceContext } from "../../runtime/model/resource.ts";
import { partsOf } from "../../runtime/mesh/own_parts.ts";
import { OWNER_PROOF, ownerProofs } from "../../runtime/system/owner_proof.ts";
import { TokenSource } from "../../runtime/system/token_source.ts";
import { warnOfNames } from "../../runtime/util/unknown_options.ts";
import { checkScopes, isOsService, type IssuedToken, TOKEN_TTL } from "./auth.ts";
import { provider, unsupported } from "./provider.ts";

/**
 * The credentials of this process for the services of `muon os`: the user's key file, and the token that
 * `MUON_AUTH_TOKEN`, or `--auth_id` and `MUON_AUTH_SECRET`, provide. On the edge, the default is the login of the
 * registry. Never use them for a call whose target a stranger chooses.
 *
 * @example
 * ```ts
 * await mesh.call("muon.config", "Config.Read", { name: "shop" }, { credentials: mesh.use(osCredentials) });
 * ```
 */
export const osCredentials: Resource<Credentials> = {
  name: "credentials",
  open(context) {
    const request = configuredToken(context, []);
    const { os } = partsOf(context);
    if (request === undefined && os !== undefined) return os.credentials;
    const source = request && new TokenSource(context, request, osCredentials);
    const proofFor = ownerProofs(context);
    const credentials: Credentials = async ({ service, address }) => {
      const proof = isOsService(service) ? await proofFor(service, address) : undefined;
      return {
        ...(proof === undefined ? {} : { [OWNER_PROOF]: proof }),
        ...(source === undefined ? {} : { authorization: `Bearer ${await source.get()}` }),
      };
    };
    credentials.refused = () => source?.refused();
    return credentials;
  },
};

/** Options of {@link serviceToken}. */
export interface ServiceTokenOptions {
  /** Scopes to ask for. @default {the provider's default; none if the process signs the token itself} */
  readonly scopes?: readonly string[];
  /** Names of the services that get the token. Each of them could use it for other calls. @default {all} */
  readonly to?: readonly string[];
}

/**
 * Adds the process's own token to each call that has none, and renews it in time. Events get no token.
 *
 * The token is `MUON_AUTH_TOKEN`, or the provider issues it for the secret `MUON_AUTH_SECRET`. Without both, the process
 * signs it with the key in the store.
 *
 * @param id The service's account. `--auth_id` overrides it.
 *
 * @example
 * ```ts
 * createService({ callInterceptors: [serviceToken("orders", { scopes: ["stock:write"] })] });
 * ```
 */
export function serviceToken(id: string, options: ServiceTokenOptions = {}): Interceptor {
  warnOfNames(options, { names: ["scopes", "to"], of: "serviceToken" });
  const { scopes = [], to } = options;
  if (typeof id !== "string" || id === "") {
    throw new TypeError(`serviceToken needs the id of an account, as serviceToken("orders")`);
  }
  if (to !== undefined && !Array.isArray(to)) {
    throw new TypeError("serviceToken: to must be an array of service names");
  }
  checkScopes(scopes);
  const tokens: Resource<TokenSource> = {
    name: "service token",
    open: (context) =>
      new TokenSource(
        context,
        configuredToken(context, scopes, id) ?? (async () => {
          const chosen = await context.use(provider);
          if (chosen.issue === undefined) {
            throw unsupported("sign a token", "Set MUON_AUTH_SECRET to the client's secret");
          }
          return {
            token: await chosen.issue({ id: context.setting("auth_id", id), scopes }, { ttl: TOKEN_TTL }),
            ttl: TOKEN_TTL,
          };
        }),
        tokens,
      ),
  };
  return (next) => async (call) => {
    // On the server, it would give the token to every caller who has none.
    if (call.side === "server") {
      throw new TypeError("serviceToken belongs into callInterceptors, not interceptors");
    }
    if (call.kind === "event" || call.metadata.has("authorization") || to?.includes(call.service) === false) {
      return await next(call);
    }
    const source = call.use(tokens);
    call.metadata = call.metadata.with({ authorization: `Bearer ${await source.get()}` });
    try {
      return await next(call);
    } catch (error) {
      if (error instanceof MuonError && error.status === "unauthenticated") source.refused();
      throw error;
    }
  };
}

/** Returns the function that gets the token which the settings describe; `undefined` if they describe none. */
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
    const chosen = await use(provider);
    if (chosen.login === undefined) {
      throw unsupported("log in", "Set MUON_AUTH_TOKEN instead of MUON_AUTH_SECRET");
    }
    // Entra gives no token without a scope, and the calls of `muon os` ask for none.
    const asked = scopes.length > 0 ? scopes : setting("auth_login_scope", "").split(" ").filter(Boolean);
    return await chosen.login({ id, secret, scopes: asked });
  };
}
