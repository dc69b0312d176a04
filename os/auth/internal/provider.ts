/**
 * The auth provider of a process, which `--auth` chooses.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { Resource } from "../../../runtime/base/model/resource.ts";
import type { AuthProvider } from "../auth.ts";
import { parseIssuerAddress } from "../issuer_address.ts";

/** The built-in providers that `--auth` can name. */
export const BUILT_IN_AUTH_PROVIDERS = {
  store: () => import("./store.ts"),
  oidc: () => import("../oidc.ts"),
  jwks: () => import("./jwks.ts"),
};

/** The default of `--auth`. */
export const DEFAULT_AUTH = "store:";

/** The process's auth provider, as a resource that other resources use. */
export const provider: Resource<Promise<AuthProvider>> = {
  name: "auth provider",
  open({ setting, plugin }) {
    const url = setting("auth", DEFAULT_AUTH);
    const issuer = parseIssuerAddress(url);
    return plugin("auth", {
      url: issuer === undefined ? url : `${issuer.plugin}:${issuer.address}`,
      builtIn: BUILT_IN_AUTH_PROVIDERS,
      methods: ["verify"],
    });
  },
};

/** Returns the error for something that the chosen provider cannot do. */
export function unsupportedByProvider(action: string, advice = "Do that at the provider itself"): MuonError {
  return new MuonError(
    "unimplemented",
    `muon cannot ${action} with the provider that --auth names. ${advice}`,
    { id: "muon.auth" },
  );
}
