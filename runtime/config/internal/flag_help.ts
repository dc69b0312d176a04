/**
 * What `--help` says about each of muon's flags. Only a program that shows its help loads this file.
 *
 * @module
 */

import { CALL_POLICY } from "../../base/model/policy.ts";
import { EJECTION } from "../../selector/ejection.ts";
import { SUBSET } from "../../selector/subset.ts";
import { SERVICE_DEFAULTS, WAIT_TIMEOUT } from "../options.ts";
import type { FlagName } from "./flag_table.ts";

type Help = readonly [description: string, initial?: string];

const NO_PLACE = "Address of the server or the file to use";

/** Formats a duration in ms as a flag's value: `7d`, `5s`, `250ms`. */
export function seconds(ms: number): string {
  if (ms > 0 && ms % 86_400_000 === 0) return `${ms / 86_400_000}d`;
  return ms % 1_000 === 0 ? `${ms / 1_000}s` : `${ms}ms`;
}

/** The description and the default of each flag, in the order in which `--help` lists them. */
export const FLAG_HELP: Readonly<Record<string, Help>> = {
  server_name: ["Name of the service"],
  server_version: ["Version of the services that declare none", "latest"],
  server_id: ["Id of this process"],
  server_address: ["host:port to listen on", "127.0.0.1:0"],
  server_advertise: ["host:port that callers use, behind NAT or a mapped port", "where it listens"],
  public_address: ["host:port that serves only http routes and the site", "none"],
  public_reuse_port: ["Share the public port with the next process, on Linux", "false"],
  server_cors: ["Origins whose pages may call, or *; may be repeated"],
  server_metadata: ["key=value label of this node in the registry; may be repeated"],
  max_concurrent_calls: ["Most calls that run at a time; further calls are refused", "no limit"],
  overload_queue: ["Queue calls while the thread is busy; false turns it off", "true"],
  register_ttl: [
    "How long the registry keeps this node without a renewal",
    seconds(SERVICE_DEFAULTS.registerTtl),
  ],
  register_interval: [
    "Time between two renewals in the registry",
    seconds(SERVICE_DEFAULTS.registerInterval),
  ],
  stop_timeout: ["How long a stop waits for calls", seconds(SERVICE_DEFAULTS.stopTimeout)],
  check_timeout: ["How long a readiness check may take", seconds(SERVICE_DEFAULTS.checkTimeout)],
  max_connection_age: ["Age at which callers move to a new connection", "never"],
  namespace: ["Keeps services, topics and data apart from others", "none"],
  registry: ["Registry"],
  registry_address: ["Address of the registry: its servers, directory or file"],
  selector: ["Strategy"],
  selector_ejection: [
    "Eject nodes that fail: FAILURES[:TIME[:LONGEST]], off",
    `${EJECTION.consecutiveFailures}:${seconds(EJECTION.baseTime)}:${seconds(EJECTION.maxTime)}`,
  ],
  selector_subset: ["Nodes of each service to call while they are not busy, or off: all", String(SUBSET)],
  selector_filter: ["Nodes to call: version=, label:KEY=, address=, endpoint; may be repeated"],
  selector_weight: ["Share of the calls that nodes get: label:KEY=VALUE:SHARE, own; may be repeated"],
  broker: ["Broker"],
  broker_address: [NO_PLACE],
  external_topics: ["Broker of a topic that other programs own; may be repeated"],
  transport: ["Transport"],
  transport_address: [NO_PLACE],
  client_request_timeout: ["Time for a call, retries included", seconds(CALL_POLICY.timeout)],
  client_retries: ["Retries after the first attempt", String(CALL_POLICY.retries)],
  wait_for: ["Services to wait for at the start; may be repeated"],
  wait_timeout: ["How long to wait for the services of --wait_for", seconds(WAIT_TIMEOUT)],
  keepalive_time: ["Time between pings on a connection", "the protocol's"],
  keepalive_timeout: ["Time for the answer to a ping", "the protocol's"],
  client_pool_size: ["No effect"],
  client_pool_ttl: ["No effect"],
  client: ["No effect"],
  server: ["No effect"],
  enable_grpc: ["Serve gRPC", "true on Node, or with a .proto service"],
  enable_tls: ["Listen with TLS", "true once certificate and key are given"],
  tls_cert_file: ["PEM file with the certificate chain"],
  tls_key_file: ["PEM file with the private key of the certificate"],
  tls_ca_file: ["PEM file with the authorities that verify servers", "the system's"],
  tls_server_name: ["Name that the certificate of each called node must have", "the node's address"],
  tls_client_ca_file: ["PEM file with the authorities that verify callers, who must then send a certificate"],
  insecure: ["Listen beyond loopback without TLS", "false"],
  allow_public_peers: ["On 0.0.0.0, also serve callers with public addresses", "false"],
  log_level: ["Lowest level that is logged", "info"],
  log_format: ["Format of the log", "text on a terminal, else json"],
  log_file: ["File to which the log is appended, as JSON lines", "stderr"],
  kv: ["URL of the store, such as redis://10.0.0.2:6379"],
  db: ["URL of a separate store for tables"],
  accept_data_loss: ["Accept that confirmed data can be lost; for one part: =redis-store", "false"],
  auth: ["Issuer of tokens: URL of an OpenID provider", "store:"],
  auth_audience: ["Audience that tokens must have", "muon"],
  auth_audience_claims: ["Claims that may hold the audience, as aud,client_id", "aud"],
  auth_scope_claims: ["Claims whose values are scopes, as scp,roles", "scope, else scp"],
  auth_issuer: ["Issuers that tokens may name, if not the URL of --auth"],
  auth_http_origin: ["Origin of one issuer that needs no TLS, as http://keycloak:8080"],
  auth_expired_streams: ["Whether an open stream ends when its token expires", "end"],
  auth_scheme: ["Scheme that tokens may have besides Bearer, as Token"],
  auth_id: ["Account of this process; its secret is MUON_AUTH_SECRET"],
  event_credentials: ["Whether published events keep tokens and cookies in their metadata", "drop"],
  setting: ["key=value for a resource; may be repeated"],
  config_file: ["JSON, YAML or TOML file of flags and settings; may be repeated"],
} satisfies Record<FlagName, Help>;
