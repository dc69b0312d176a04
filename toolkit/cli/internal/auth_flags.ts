/**
 * The flags that say who may call `muon api`, `muon mcp` and `muon sidecar`.
 *
 * @module
 */

import type { Mesh } from "../../../mod.ts";
import { wrongUse } from "../command.ts";
import type { CommandLine } from "../../process/command_line.ts";
import {
  type Authorize,
  authorizeBy,
  type AuthorizeByOptions,
  credentialKinds,
  type Identify,
  identifyBy,
  isAuthServiceName,
} from "../../../web/access/authorize.ts";

type ServerName = NonNullable<AuthorizeByOptions["server"]>;
type AuthFlags<S extends ServerName> =
  & Record<`${S}_${"auth" | "audience" | "issuer"}`, { readonly type: "string"; readonly help: string }>
  & Record<`${S}_rules`, { readonly type: "boolean"; readonly help: string }>;

/** Returns the authentication flags of a server, for a command's `flags`. */
export function authFlags<S extends ServerName>(serverName: S): AuthFlags<S> {
  return {
    [`${serverName}_auth`]: {
      type: "string",
      help: `Who may call: ${credentialKinds(serverName)}`,
    },
    [`${serverName}_audience`]: { type: "string", help: "Audience that tokens must have in their claim aud" },
    [`${serverName}_issuer`]: {
      type: "string",
      help: "With jwks: the issuer that tokens must have in their claim iss",
    },
    [`${serverName}_rules`]: {
      type: "boolean",
      help: "Also apply the rules of allow() in the store of --kv",
    },
  } as AuthFlags<S>;
}

/** The authentication flags of `muon api`. */
export const API_AUTH_FLAGS: AuthFlags<"api"> = authFlags("api");

/**
 * Returns the function that authorizes the gateway's requests, as configured by the flags. Returns `undefined` if
 * everyone may call.
 *
 * @throws {CommandError | OptionError} If a flag is wrong.
 */
export function createApiAuthorizer(
  commandLine: CommandLine<typeof API_AUTH_FLAGS>,
  mesh: Mesh,
): Promise<Authorize | undefined> {
  const { flags: { api_auth: authSetting }, variables, log } = commandLine;
  if (authSetting === undefined && variables.MUON_AUTH !== undefined) {
    log.warn(
      "--auth does not guard the gateway, so everyone may call; to require its tokens, add --api_auth auth:",
    );
  }
  // Only warn, and do so in the background: the auth service may start later, and a slow registry must not delay the
  // start.
  if (authSetting !== undefined && isAuthServiceName(authSetting)) {
    mesh.registry.getService(authSetting).then((records) => {
      if (records.length > 0) return;
      log.warn(
        `calls are refused while the service ${authSetting} of --api_auth is not registered${
          credentialsHint(authSetting)
        }`,
      );
    }, () => {});
  }
  return authorizeBy(authSetting ?? "none", authorizeOptionsOf(commandLine, { server: "api", mesh }));
}

/**
 * Returns a "did you mean" hint if a value that was read as a service name looks like another kind of credentials, such
 * as a key file.
 */
function credentialsHint(authSetting: string): string {
  const lowerCaseName = authSetting.toLowerCase();
  const suggestedAuthSetting =
    ["auth:", "keys:FILE", "jwks:URL", "none"].find((kind) => kind.split(":")[0] === lowerCaseName) ??
      (/\.(?:txt|keys)$/.test(lowerCaseName)
        ? `keys:${authSetting}`
        : authSetting.includes(".")
        ? `https://${authSetting}`
        : undefined);
  return suggestedAuthSetting === undefined ? "" : `; did you mean ${suggestedAuthSetting}?`;
}

/**
 * Returns the function that identifies the callers of a sidecar or of `muon mcp`, as configured by the flags. Returns
 * `undefined` if callers are not identified.
 *
 * @throws {CommandError | OptionError} If a flag is wrong.
 */
export function createCallerIdentifier(
  commandLine: CommandLine,
  { server: serverName, mesh }: Pick<AuthorizeByOptions, "mesh"> & { readonly server: "mcp" | "sidecar" },
): Promise<Identify | undefined> {
  const {
    [`${serverName}_auth`]: authSetting,
    [`${serverName}_token`]: token,
    [`${serverName}_rules`]: usesRules,
  } = commandLine.flags;
  if (token !== undefined && (authSetting !== undefined || usesRules === true)) {
    throw wrongUse(
      `With --${serverName}_token all callers are the same, so --${serverName}_auth and --${serverName}_rules cannot apply`,
      `make the token a key: --${serverName}_auth keys:FILE`,
    );
  }
  return identifyBy(
    String(authSetting ?? "none"),
    authorizeOptionsOf(commandLine, { server: serverName, mesh }),
  );
}

function authorizeOptionsOf(
  { flags, log, system, setting: readSetting }: CommandLine,
  { server: serverName, mesh }: Pick<AuthorizeByOptions, "mesh"> & { readonly server: ServerName },
): AuthorizeByOptions {
  const readStringFlag = (flagSuffix: string) => flags[`${serverName}_${flagSuffix}`] as string | undefined;
  const usesRules = flags[`${serverName}_rules`] === true;
  return {
    mesh,
    system,
    log,
    setting: readSetting,
    server: serverName,
    rules: usesRules,
    audience: readStringFlag("audience"),
    issuer: readStringFlag("issuer"),
  };
}
