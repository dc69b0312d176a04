/**
 * The options of a process and its flags, by name. Most flags come from `option_table.ts`. Those that set no option are
 * declared here.
 *
 * @module
 */

import type { MeshOptions, ServiceOptions } from "../options.ts";
import {
  type FlagRules,
  type Option,
  OPTIONS_OF_ALL,
  OPTIONS_OF_PROCESSES,
  OPTIONS_OF_SERVERS,
  OPTIONS_OF_SERVICES,
  type OptionTable,
} from "./option_table.ts";

const MESH_TABLE = { ...OPTIONS_OF_ALL, ...OPTIONS_OF_PROCESSES };
const SERVICE_TABLE = { ...MESH_TABLE, ...OPTIONS_OF_SERVERS, ...OPTIONS_OF_SERVICES };

/** All options of a mesh. Any other name is an error. */
export const MESH_OPTIONS: Readonly<Record<keyof MeshOptions, Option>> = MESH_TABLE;

/** All options of a service. Any other name is an error. */
export const SERVICE_OPTIONS: Readonly<Record<keyof ServiceOptions, Option>> = SERVICE_TABLE;

/** Settings of flags that become parts of the options `tls` and `policy`. */
export type Extra =
  | "tlsEnabled"
  | "tlsCertFile"
  | "tlsKeyFile"
  | "tlsCaFile"
  | "tlsClientCaFile"
  | "tlsServerName"
  | "timeout"
  | "retries";

/** One of muon's flags. */
export interface Flag extends FlagRules {
  /** The option or other setting that the flag sets. @default {none: code that needs the flag asks for it by name} */
  readonly sets?: keyof ServiceOptions | Extra;
  /** Whether `connect` supports the flag, too. @default {false} */
  readonly mesh?: boolean;
  /** For a flag of Go Micro that has no effect in muon: the reason, for the log. */
  readonly unused?: string;
}

const ONE_LINK = "one link carries all calls to a node at a time, so there is no pool";
const ONE_SERVER = "what a node speaks is chosen by --transport";

const FLAGS_WITHOUT_OPTION = {
  client_request_timeout: { sets: "timeout", kind: "duration", mesh: true },
  client_retries: { sets: "retries", kind: "count", mesh: true },
  client_pool_size: { kind: "count", mesh: true, unused: ONE_LINK },
  client_pool_ttl: { kind: "duration", mesh: true, unused: ONE_LINK },
  client: { kind: "text", mesh: true, unused: ONE_SERVER },
  server: { kind: "text", unused: ONE_SERVER },
  enable_tls: { sets: "tlsEnabled", kind: "boolean" },
  // The aliases are the spelling in the help text of early versions of Go Micro.
  tls_cert_file: { sets: "tlsCertFile", kind: "text", mesh: true, alias: "MICRO_TLS_CERT_File" },
  tls_key_file: { sets: "tlsKeyFile", kind: "text", mesh: true, alias: "MICRO_TLS_KEY_File" },
  tls_ca_file: { sets: "tlsCaFile", kind: "text", mesh: true },
  tls_server_name: { sets: "tlsServerName", kind: "text", mesh: true, yields: true },
  tls_client_ca_file: { sets: "tlsClientCaFile", kind: "text" },
  kv: { kind: "text", mesh: true },
  db: { kind: "text", mesh: true },
  auth: { kind: "text", mesh: true },
  auth_audience: { kind: "text", mesh: true },
  auth_audience_claims: { kind: "text", mesh: true, yields: true },
  auth_scope_claims: { kind: "text", mesh: true, yields: true },
  auth_issuer: { kind: "text", mesh: true, yields: true },
  auth_http_origin: { kind: "text", mesh: true, yields: true },
  auth_expired_streams: { kind: ["end", "keep"], mesh: true, yields: true },
  auth_scheme: { kind: "scheme", mesh: true, yields: true },
  auth_id: { kind: "text", mesh: true },
  event_credentials: { kind: ["drop", "keep"], mesh: true, yields: true },
  config_file: { kind: "texts", mesh: true },
} as const satisfies Readonly<Record<string, Flag>>;

/** The name of one of muon's flags. */
export type FlagName =
  | Extract<(typeof SERVICE_TABLE)[keyof ServiceOptions], { readonly flag: string }>["flag"]
  | keyof typeof FLAGS_WITHOUT_OPTION;

/** muon's flags by name. Flags that Go Micro has, too, keep its names and variables. */
export const FLAGS: Readonly<Record<string, Flag>> = {
  ...flagsOf({ ...OPTIONS_OF_SERVICES, ...OPTIONS_OF_SERVERS }, { mesh: false }),
  ...flagsOf(MESH_OPTIONS, { mesh: true }),
  ...FLAGS_WITHOUT_OPTION,
};

function flagsOf(options: OptionTable, { mesh }: { readonly mesh: boolean }): Readonly<Record<string, Flag>> {
  const flags: Record<string, Flag> = {};
  for (const [name, option] of Object.entries(options)) {
    if (option.flag === undefined) continue;
    flags[option.flag] = { ...option, sets: name as keyof ServiceOptions, mesh } as Flag;
  }
  return flags;
}
