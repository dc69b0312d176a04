/**
 * The table of muon's options. An option's entry says how a value in code is checked, and which flag sets it. The
 * variables and the key in the config file follow from the flag's name.
 *
 * The table has four sections, by who takes an option. The sections are plain literals, and the texts of `--help` are in
 * `help.ts`, so that a bundler leaves out what the edge does not need.
 *
 * @module
 */

import { LOG_FORMATS, LOG_LEVELS } from "../../base/log/log.ts";
import { checkServiceName } from "../../base/model/definition.ts";
import { limitsOf } from "../../base/model/policy.ts";
import { ejectionOf } from "../../selector/ejection.ts";
import { subsetOf } from "../../selector/subset.ts";
import type { MeshOptions, ServiceOptions } from "../options.ts";
import * as checks from "./check_options.ts";
import type { FlagKind, PlainKind } from "./flag_values.ts";

/** How the value of a flag is found and parsed. */
export interface FlagRules {
  /** Type of its value. */
  readonly kind: FlagKind;
  /** Whether the flag chooses an implementation or its address, and is read by `choices.ts`. @default {false} */
  readonly chosen?: boolean;
  /**
   * Whether a program or a plugin may have a flag of this name, which then replaces this one. Each new flag needs it, as
   * programs may already use the name. @default {false}
   */
  readonly yields?: boolean;
  /** Whether 0 means that it is not set, as in Go Micro. @default {false} */
  readonly zeroIsDefault?: boolean;
  /** Another variable that sets it, if neither `MUON_*` nor `MICRO_*` does. */
  readonly alias?: string | undefined;
  /** Whether its `MICRO_*` variable is not read, because Go Micro's tools set it for another purpose. @default {false} */
  readonly foreign?: boolean;
}

/** The flag that sets an option. */
export interface OptionFlag extends FlagRules {
  /** The name, without dashes. */
  readonly flag: string;
  /** Whether its variables set the option on the edge, too, or the type of their value there. @default {they do not} */
  readonly edge?: true | PlainKind;
}

/** One of muon's options. An option without `type` and `check` is checked by the code that uses it. */
export type Option = checks.OptionChecks & (OptionFlag | { readonly flag?: undefined });

/** Options by name. */
export type OptionTable = Readonly<Record<string, Option>>;

type Section<Options> = Partial<Record<keyof Options, Option>>;

/** The options of `connect`, of a service, and of the edge. */
export const OPTIONS_OF_ALL = {
  namespace: {
    type: "string",
    check: checks.namespace,
    flag: "namespace",
    kind: "namespace",
    yields: true,
    foreign: true,
    edge: true,
  },
  registry: { check: checks.implementation, flag: "registry", kind: "text", chosen: true },
  broker: { check: checks.implementation, flag: "broker", kind: "text", chosen: true },
  selector: { check: checks.implementation, flag: "selector", kind: "text", chosen: true },
  filters: { check: checks.filters, flag: "selector_filter", kind: "filters" },
  acceptDataLoss: {
    check: checks.acceptedParts,
    flag: "accept_data_loss",
    kind: "parts",
    yields: true,
    edge: true,
  },
  policy: { check: checks.policy },
  limits: { check: limitsOf },
  contentType: { type: "string" },
  codecs: { check: checks.codecs },
  callInterceptors: { check: checks.interceptors },
  attemptInterceptors: { check: checks.interceptors },
  onUnobservedError: { type: "function" },
  onError: { type: "function" },
  log: { check: checks.logger },
  logLevel: { type: LOG_LEVELS, flag: "log_level", kind: LOG_LEVELS, edge: true },
  logFormat: { type: LOG_FORMATS, flag: "log_format", kind: LOG_FORMATS, edge: true },
  system: { check: checks.system },
  plugins: { check: checks.plugins },
  settings: { check: checks.strings, flag: "setting", kind: "pairs" },
  environment: { type: "boolean" },
} as const satisfies Section<MeshOptions>;

/** The options of `connect` and of a service, which the edge lacks. */
export const OPTIONS_OF_PROCESSES = {
  registryAddress: { type: "string", flag: "registry_address", kind: "text", chosen: true },
  brokerAddress: { type: "string", flag: "broker_address", kind: "text", chosen: true },
  externalTopics: { check: checks.externalTopics, flag: "external_topics", kind: "routes", yields: true },
  transport: { check: checks.implementation, flag: "transport", kind: "text", chosen: true },
  transportAddress: { type: "string", flag: "transport_address", kind: "text", chosen: true },
  weights: { check: checks.weights, flag: "selector_weight", kind: "weights" },
  ejection: { check: ejectionOf, flag: "selector_ejection", kind: "ejection" },
  subset: { check: subsetOf, flag: "selector_subset", kind: "subset" },
  keepaliveTime: { check: checks.interval, flag: "keepalive_time", kind: "interval", yields: true },
  keepaliveTimeout: { check: checks.interval, flag: "keepalive_timeout", kind: "interval", yields: true },
  waitFor: { flag: "wait_for", kind: "names" },
  waitTimeout: { type: "number", flag: "wait_timeout", kind: "duration" },
  logFile: { type: "string", flag: "log_file", kind: "text", yields: true },
  tls: { check: checks.tls },
  renewTls: { type: "function" },
  sandbox: { type: "function" },
  packages: { type: "object" },
  overrideFlags: {},
} as const satisfies Section<MeshOptions>;

/** The options of a service and of the edge, which `connect` lacks. */
export const OPTIONS_OF_SERVERS = {
  id: { type: "string", flag: "server_id", kind: "text", edge: true },
  metadata: { check: checks.strings, flag: "server_metadata", kind: "pairs", edge: true },
  // The edge advertises a URL.
  advertise: { type: "string", flag: "server_advertise", kind: "place", edge: "text" },
  web: {},
  cors: { check: checks.origins, flag: "server_cors", kind: "origins", edge: true },
  // The edge sets no timer for a renewal, so the time has no limit there.
  registerTtl: {
    type: "number",
    flag: "register_ttl",
    kind: "duration",
    zeroIsDefault: true,
    edge: "period",
  },
  eventRetry: { check: checks.retry },
  interceptors: { check: checks.interceptors },
  uses: { check: checks.resources },
  checks: { check: checks.functions },
} as const satisfies Section<ServiceOptions>;

/** The options that only a service in a process has. */
export const OPTIONS_OF_SERVICES = {
  name: { check: checkServiceName, flag: "server_name", kind: "name" },
  version: { type: "string", flag: "server_version", kind: "text" },
  address: { flag: "server_address", kind: "address" },
  publicAddress: { flag: "public_address", kind: "address" },
  publicReusePort: { type: "boolean", flag: "public_reuse_port", kind: "boolean", yields: true },
  insecure: { type: "boolean", flag: "insecure", kind: "boolean" },
  allowPublicPeers: { type: "boolean", flag: "allow_public_peers", kind: "boolean", yields: true },
  registerInterval: { type: "number", flag: "register_interval", kind: "duration", zeroIsDefault: true },
  stopTimeout: { type: "number", check: checks.duration, flag: "stop_timeout", kind: "duration" },
  maxConcurrentCalls: { type: "number", flag: "max_concurrent_calls", kind: "positive" },
  overloadQueue: { type: "boolean", flag: "overload_queue", kind: "boolean", yields: true },
  withScope: { type: "function" },
  ops: { type: "boolean" },
  grpc: { type: "boolean", flag: "enable_grpc", kind: "boolean" },
  checkTimeout: {
    type: "number",
    check: checks.checkTimeout,
    flag: "check_timeout",
    kind: "duration",
    yields: true,
  },
  maxConnectionAge: { check: checks.interval, flag: "max_connection_age", kind: "interval", yields: true },
  beforeStart: { check: checks.hooks },
  afterStart: { check: checks.hooks },
  beforeStop: { check: checks.hooks },
  afterStop: { check: checks.hooks },
  flags: { type: "object" },
  action: { type: "function" },
} as const satisfies Section<ServiceOptions>;
