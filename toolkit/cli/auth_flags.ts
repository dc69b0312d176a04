/**
 * The flags that say who may call `muon api`, `muon mcp` and `muon sidecar`.
 *
 * @module
 */

import type { Mesh } from "../../mod.ts";
import { wrongUse } from "./command.ts";
import type { CommandLine } from "../process/command_line.ts";
import {
  type Authorize,
  authorizeBy,
  type AuthorizeByOptions,
  credentialKinds,
  type Identify,
  identifyBy,
  namesService,
} from "../../web/access/authorize.ts";

type Server = NonNullable<AuthorizeByOptions["server"]>;
type AuthFlags<S extends Server> =
  & Record<`${S}_${"auth" | "audience" | "issuer"}`, { readonly type: "string"; readonly help: string }>
  & Record<`${S}_rules`, { readonly type: "boolean"; readonly help: string }>;

/** Returns the flags of a server, for a command's `flags`. */
export function authFlags<S extends Server>(server: S): AuthFlags<S> {
  return {
    [`${server}_auth`]: {
      type: "string",
      help: `Who may call: ${credentialKinds(server)}`,
    },
    [`${server}_audience`]: { type: "string", help: "Audience that tokens must have in their claim aud" },
    [`${server}_issuer`]: {
      type: "string",
      help: "With jwks: the issuer that tokens must have in their claim iss",
    },
    [`${server}_rules`]: { type: "boolean", help: "Also apply the rules of allow() in the store of --kv" },
  } as AuthFlags<S>;
}

/** The flags of `muon api`. */
export const API_AUTH_FLAGS: AuthFlags<"api"> = authFlags("api");

/**
 * Returns the function that the flags describe; `undefined`: everyone may call.
 *
 * @throws {CommandError | OptionError} If a flag is wrong.
 */
export function apiAuthorize(
  line: CommandLine<typeof API_AUTH_FLAGS>,
  mesh: Mesh,
): Promise<Authorize | undefined> {
  const { flags: { api_auth: text }, variables, log } = line;
  if (text === undefined && variables.MUON_AUTH !== undefined) {
    log.warn(
      "--auth does not guard the gateway, so everyone may call; to require its tokens, add --api_auth auth:",
    );
  }
  // The service may start later, and a slow registry must not delay the start.
  if (text !== undefined && namesService(text)) {
    mesh.registry.getService(text).then((records) => {
      if (records.length > 0) return;
      log.warn(
        `calls are refused while the service ${text} of --api_auth is not registered${suggestion(text)}`,
      );
    }, () => {});
  }
  return authorizeBy(text ?? "none", optionsOf(line, { server: "api", mesh }));
}

/** Suggests the kind of credentials that a service's name resembles. */
function suggestion(name: string): string {
  const lower = name.toLowerCase();
  const meant = ["auth:", "keys:FILE", "jwks:URL", "none"].find((kind) => kind.split(":")[0] === lower) ??
    (/\.(?:txt|keys)$/.test(lower) ? `keys:${name}` : name.includes(".") ? `https://${name}` : undefined);
  return meant === undefined ? "" : `; did you mean ${meant}?`;
}

/**
 * Returns who calls a sidecar or `muon mcp`, as their flags describe it; `undefined`: callers are not told apart.
 *
 * @throws {CommandError | OptionError} If a flag is wrong.
 */
export function serverIdentify(
  line: CommandLine,
  { server, mesh }: Pick<AuthorizeByOptions, "mesh"> & { readonly server: "mcp" | "sidecar" },
): Promise<Identify | undefined> {
  const { [`${server}_auth`]: text, [`${server}_token`]: token, [`${server}_rules`]: rules } = line.flags;
  if (token !== undefined && (text !== undefined || rules === true)) {
    throw wrongUse(
      `With --${server}_token all callers are the same, so --${server}_auth and --${server}_rules cannot apply`,
      `make the token a key: --${server}_auth keys:FILE`,
    );
  }
  return identifyBy(String(text ?? "none"), optionsOf(line, { server, mesh }));
}

function optionsOf(
  { flags, log, system, setting }: CommandLine,
  { server, mesh }: Pick<AuthorizeByOptions, "mesh"> & { readonly server: Server },
): AuthorizeByOptions {
  const text = (name: string) => flags[`${server}_${name}`] as string | undefined;
  const rules = flags[`${server}_rules`] === true;
  return { mesh, system, log, setting, server, rules, audience: text("audience"), issuer: text("issuer") };
}
