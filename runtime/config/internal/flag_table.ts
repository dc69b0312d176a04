/**
 * The table of muon's flags: the name, what it sets, the type of its value, and the text for `--help`.
 *
 * @module
 */

import { EJECTION } from "../../selector/ejection.ts";
import { SUBSET } from "../../selector/subset.ts";
import { ALWAYS_DONE } from "../../selector/strategies.ts";
import { LOG_FORMATS, LOG_LEVELS } from "../../base/log/log.ts";
import type { FlagKind } from "./flag_values.ts";
import { CALL_POLICY } from "../../base/model/policy.ts";
import { SERVICE_DEFAULTS, type ServiceOptions, WAIT_TIMEOUT } from "../options.ts";

/** Settings of flags that are not options: files to read, and parts of the call policy. */
export type Extra =
  | "tlsEnabled"
  | "tlsCertFile"
  | "tlsKeyFile"
  | "tlsCaFile"
  | "tlsClientCaFile"
  | "tlsServerName"
  | "timeout"
  | "retries"
  | "configFile"
  | "kv"
  | "db"
  | "auth"
  | "authAudience"
  | "authAudienceClaims"
  | "authScopeClaims"
  | "authExpiredStreams"
  | "authScheme"
  | "authIssuer"
  | "authHttpOrigin"
  | "authId"
  | "eventCredentials"
  | "unused";

/** One of muon's flags. */
export interface Flag {
  /** The option or other setting that the flag sets. */
  readonly sets: keyof ServiceOptions | Extra;
  /** Type of its value. */
  readonly kind: FlagKind;
  /** Description for `--help`. */
  readonly help: string;
  /** Default value that `--help` shows. @default {none is shown} */
  readonly initial?: string;
  /** Kind of implementations whose names `--help` lists after the description. */
  readonly names?: "registry" | "broker" | "transport" | "selector";
  /** Whether the flag chooses an implementation or its address, and is read by `choices.ts`. @default {false} */
  readonly chosen?: boolean;
  /** Whether `connect` supports the flag, too. @default {false} */
  readonly mesh?: boolean;
  /**
   * Whether a program or a plugin may have a flag of this name, which then replaces this one. Each new flag needs it, as
   * programs may already use the name. @default {false}
   */
  readonly yields?: boolean;
  /** Whether 0 means that it is not set, as in Go Micro. @default {false} */
  readonly zeroIsDefault?: boolean;
  /** Another variable that sets it: the spelling in the help text of early versions of Go Micro. */
  readonly alias?: string;
  /** For a flag whose `MICRO_*` variable is not read: the reason, for the log. */
  readonly foreign?: string;
  /** For a flag of Go Micro that has no effect in muon: the reason, for the log. */
  readonly unused?: string;
  /** Values of Go Micro that are accepted but have no effect, each with the reason for the log. */
  readonly unusedValues?: Readonly<Record<string, string>>;
}

const ONE_LINK = "one link carries all calls to a node at a time, so there is no pool";
const ONE_SERVER = "what a node speaks is chosen by --transport";

const NO_PLACE = "Address of the server or the file to use";

/** Formats a duration in ms as a flag's value: `7d`, `5s`, `250ms`. */
export function seconds(ms: number): string {
  if (ms > 0 && ms % 86_400_000 === 0) return `${ms / 86_400_000}d`;
  return ms % 1_000 === 0 ? `${ms / 1_000}s` : `${ms}ms`;
}

/** muon's flags by name. Flags that Go Micro has, too, keep its names and variables. */
export const FLAGS: Readonly<Record<string, Flag>> = {
  server_name: { sets: "name", kind: "name", help: "Name of the service" },
  server_version: {
    sets: "version",
    kind: "text",
    help: "Version of the services that declare none",
    initial: "latest",
  },
  server_id: { sets: "id", kind: "text", help: "Id of this process", initial: "a UUID" },
  server_address: {
    sets: "address",
    kind: "address",
    help: "host:port to listen on",
    initial: "127.0.0.1:0",
  },
  server_advertise: {
    sets: "advertise",
    kind: "place",
    help: "host:port that callers use, behind NAT or a mapped port",
    initial: "where it listens",
  },
  public_address: {
    sets: "publicAddress",
    kind: "address",
    help: "host:port that serves only http routes and the site",
    initial: "none",
  },
  public_reuse_port: {
    sets: "publicReusePort",
    yields: true,
    kind: "boolean",
    help: "Share the public port with the next process, on Linux",
    initial: "false",
  },
  server_cors: {
    sets: "cors",
    kind: "origins",
    help: "Origins whose pages may call, or *; may be repeated",
  },
  server_metadata: {
    sets: "metadata",
    kind: "pairs",
    help: "key=value label of this node in the registry; may be repeated",
  },
  max_concurrent_calls: {
    sets: "maxConcurrentCalls",
    kind: "positive",
    help: "Most calls that run at a time; further calls are refused",
    initial: "no limit",
  },
  overload_queue: {
    sets: "overloadQueue",
    yields: true,
    kind: "boolean",
    help: "Queue calls while the thread is busy; false turns it off",
    initial: "true",
  },
  register_ttl: {
    sets: "registerTtl",
    zeroIsDefault: true,
    kind: "duration",
    help: "How long the registry keeps this node without a renewal",
    initial: seconds(SERVICE_DEFAULTS.registerTtl),
  },
  register_interval: {
    sets: "registerInterval",
    zeroIsDefault: true,
    kind: "duration",
    help: "Time between two renewals in the registry",
    initial: seconds(SERVICE_DEFAULTS.registerInterval),
  },
  stop_timeout: {
    sets: "stopTimeout",
    kind: "duration",
    help: "How long a stop waits for calls",
    initial: seconds(SERVICE_DEFAULTS.stopTimeout),
  },
  check_timeout: {
    sets: "checkTimeout",
    yields: true,
    kind: "duration",
    help: "How long a readiness check may take",
    initial: seconds(SERVICE_DEFAULTS.checkTimeout),
  },
  max_connection_age: {
    sets: "maxConnectionAge",
    yields: true,
    kind: "interval",
    help: "Age at which callers move to a new connection",
    initial: "never",
  },
  namespace: {
    sets: "namespace",
    yields: true,
    kind: "namespace",
    mesh: true,
    foreign: "it means something else to Go Micro; set MUON_NAMESPACE for a namespace of muon",
    help: "Keeps services, topics and data apart from others",
    initial: "none",
  },
  registry: { sets: "registry", chosen: true, kind: "text", names: "registry", mesh: true, help: "Registry" },
  registry_address: {
    sets: "registryAddress",
    chosen: true,
    kind: "text",
    mesh: true,
    help: "Address of the registry: its servers, directory or file",
  },
  selector: {
    sets: "selector",
    chosen: true,
    kind: "text",
    names: "selector",
    mesh: true,
    help: "Strategy",
    unusedValues: ALWAYS_DONE,
  },
  selector_ejection: {
    sets: "ejection",
    kind: "ejection",
    mesh: true,
    help: "Eject nodes that fail: FAILURES[:TIME[:LONGEST]], off",
    initial: `${EJECTION.consecutiveFailures}:${seconds(EJECTION.baseTime)}:${seconds(EJECTION.maxTime)}`,
  },
  selector_subset: {
    sets: "subset",
    kind: "subset",
    mesh: true,
    help: "Nodes of each service to call while they are not busy, or off: all",
    initial: String(SUBSET),
  },
  selector_filter: {
    sets: "filters",
    kind: "filters",
    mesh: true,
    help: "Nodes to call: version=, label:KEY=, address=, endpoint; may be repeated",
  },
  selector_weight: {
    sets: "weights",
    kind: "weights",
    mesh: true,
    help: "Share of the calls that nodes get: label:KEY=VALUE:SHARE, own; may be repeated",
  },
  broker: { sets: "broker", chosen: true, kind: "text", names: "broker", mesh: true, help: "Broker" },
  broker_address: { sets: "brokerAddress", chosen: true, kind: "text", mesh: true, help: NO_PLACE },
  external_topics: {
    sets: "externalTopics",
    yields: true,
    // Without its route, a company's topic would run on muon's own broker.
    kind: "routes",
    mesh: true,
    help: "Broker of a topic that other programs own; may be repeated",
  },
  transport: {
    sets: "transport",
    chosen: true,
    kind: "text",
    names: "transport",
    mesh: true,
    help: "Transport",
  },
  transport_address: { sets: "transportAddress", chosen: true, kind: "text", mesh: true, help: NO_PLACE },
  client_request_timeout: {
    sets: "timeout",
    kind: "duration",
    mesh: true,
    help: "Time for a call, retries included",
    initial: seconds(CALL_POLICY.timeout),
  },
  client_retries: {
    sets: "retries",
    kind: "count",
    mesh: true,
    help: "Retries after the first attempt",
    initial: String(CALL_POLICY.retries),
  },
  wait_for: {
    sets: "waitFor",
    kind: "names",
    mesh: true,
    help: "Services to wait for at the start; may be repeated",
  },
  wait_timeout: {
    sets: "waitTimeout",
    kind: "duration",
    mesh: true,
    help: "How long to wait for the services of --wait_for",
    initial: seconds(WAIT_TIMEOUT),
  },
  keepalive_time: {
    sets: "keepaliveTime",
    yields: true,
    kind: "interval",
    mesh: true,
    help: "Time between pings on a connection",
    initial: "the protocol's",
  },
  keepalive_timeout: {
    sets: "keepaliveTimeout",
    yields: true,
    kind: "interval",
    mesh: true,
    help: "Time for the answer to a ping",
    initial: "the protocol's",
  },
  client_pool_size: { sets: "unused", kind: "count", mesh: true, unused: ONE_LINK, help: "No effect" },
  client_pool_ttl: { sets: "unused", kind: "duration", mesh: true, unused: ONE_LINK, help: "No effect" },
  client: { sets: "unused", kind: "text", mesh: true, unused: ONE_SERVER, help: "No effect" },
  server: { sets: "unused", kind: "text", unused: ONE_SERVER, help: "No effect" },
  enable_grpc: {
    sets: "grpc",
    kind: "boolean",
    help: "Serve gRPC",
    initial: "true on Node, or with a .proto service",
  },
  enable_tls: {
    sets: "tlsEnabled",
    kind: "boolean",
    help: "Listen with TLS",
    initial: "true once certificate and key are given",
  },
  tls_cert_file: {
    sets: "tlsCertFile",
    alias: "MICRO_TLS_CERT_File",
    kind: "text",
    mesh: true,
    help: "PEM file with the certificate chain",
  },
  tls_key_file: {
    sets: "tlsKeyFile",
    alias: "MICRO_TLS_KEY_File",
    kind: "text",
    mesh: true,
    help: "PEM file with the private key of the certificate",
  },
  tls_ca_file: {
    sets: "tlsCaFile",
    kind: "text",
    mesh: true,
    help: "PEM file with the authorities that verify servers",
    initial: "the system's",
  },
  tls_server_name: {
    sets: "tlsServerName",
    yields: true,
    kind: "text",
    mesh: true,
    help: "Name that the certificate of each called node must have",
    initial: "the node's address",
  },
  tls_client_ca_file: {
    sets: "tlsClientCaFile",
    kind: "text",
    help: "PEM file with the authorities that verify callers, who must then send a certificate",
  },
  insecure: {
    sets: "insecure",
    kind: "boolean",
    help: "Listen beyond loopback without TLS",
    initial: "false",
  },
  allow_public_peers: {
    sets: "allowPublicPeers",
    yields: true,
    kind: "boolean",
    help: "On 0.0.0.0, also serve callers with public addresses",
    initial: "false",
  },
  log_level: {
    sets: "logLevel",
    kind: LOG_LEVELS,
    mesh: true,
    help: "Lowest level that is logged",
    initial: "info",
  },
  log_format: {
    sets: "logFormat",
    kind: LOG_FORMATS,
    mesh: true,
    help: "Format of the log",
    initial: "text on a terminal, else json",
  },
  log_file: {
    sets: "logFile",
    yields: true,
    kind: "text",
    mesh: true,
    help: "File to which the log is appended, as JSON lines",
    initial: "stderr",
  },
  kv: {
    sets: "kv",
    kind: "text",
    mesh: true,
    help: "URL of the store, such as redis://10.0.0.2:6379",
  },
  db: { sets: "db", kind: "text", mesh: true, help: "URL of a separate store for tables" },
  accept_data_loss: {
    sets: "acceptDataLoss",
    yields: true,
    kind: "boolean",
    mesh: true,
    help: "Accept that a crash can lose confirmed data",
    initial: "false",
  },
  auth: {
    sets: "auth",
    kind: "text",
    mesh: true,
    help: "Issuer of tokens: URL of an OpenID provider",
    initial: "store:",
  },
  auth_audience: {
    sets: "authAudience",
    kind: "text",
    mesh: true,
    help: "Audience that tokens must have",
    initial: "muon",
  },
  auth_audience_claims: {
    sets: "authAudienceClaims",
    yields: true,
    kind: "text",
    mesh: true,
    help: "Claims that may hold the audience, as aud,client_id",
    initial: "aud",
  },
  auth_scope_claims: {
    sets: "authScopeClaims",
    yields: true,
    kind: "text",
    mesh: true,
    help: "Claims whose values are scopes, as scp,roles",
    initial: "scope, else scp",
  },
  auth_issuer: {
    sets: "authIssuer",
    yields: true,
    kind: "text",
    mesh: true,
    help: "Issuers that tokens may name, if not the URL of --auth",
  },
  auth_http_origin: {
    sets: "authHttpOrigin",
    yields: true,
    kind: "text",
    mesh: true,
    help: "Origin of one issuer that needs no TLS, as http://keycloak:8080",
  },
  auth_expired_streams: {
    sets: "authExpiredStreams",
    yields: true,
    kind: ["end", "keep"],
    mesh: true,
    help: "Whether an open stream ends when its token expires",
    initial: "end",
  },
  auth_scheme: {
    sets: "authScheme",
    yields: true,
    kind: "scheme",
    mesh: true,
    help: "Scheme that tokens may have besides Bearer, as Token",
  },
  auth_id: {
    sets: "authId",
    kind: "text",
    mesh: true,
    help: "Account of this process; its secret is MUON_AUTH_SECRET",
  },
  event_credentials: {
    sets: "eventCredentials",
    yields: true,
    kind: ["drop", "keep"],
    mesh: true,
    help: "Whether published events keep tokens and cookies in their metadata",
    initial: "drop",
  },
  setting: {
    sets: "settings",
    kind: "pairs",
    mesh: true,
    help: "key=value for a resource; may be repeated",
  },
  config_file: {
    sets: "configFile",
    kind: "texts",
    mesh: true,
    help: "JSON, YAML or TOML file of flags and settings; may be repeated",
  },
};
