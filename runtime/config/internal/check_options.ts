/**
 * Checks the options passed in code. Without these checks, a misspelt name would be ignored, and an implementation that
 * lacks a method would fail only at some call.
 *
 * @module
 */

import { CODEC_NAMES, type CodecName } from "../../codec/codec.ts";
import { parseOrigin } from "../../base/http/cors.ts";
import { retryProblem } from "../../base/model/definition.ts";
import { textOf, valueText } from "../../base/model/errors.ts";
import { interceptorsProblem } from "../../base/model/interceptor.ts";
import { LOG_FORMATS, LOG_LEVELS } from "../../base/log/log.ts";
import { isNamespace, NAMESPACE_RULE } from "../../base/system/namespace.ts";
import { connectionTimesOf } from "../../base/http/connection_times.ts";
import { checkNames, limitsOf } from "../../base/model/policy.ts";
import { fixedPolicy, isProvider } from "../../base/model/policy_provider.ts";
import { usesProblem } from "../../base/model/resource.ts";
import { ejectionOf } from "../../selector/ejection.ts";
import { subsetOf } from "../../selector/subset.ts";
import { MAX_DURATION, SHORTEST_INTERVAL } from "./flag_values.ts";
import { unknownName } from "../../base/util/suggest.ts";
import type { MeshOptions, ServiceOptions, ServiceTls } from "../options.ts";
import { isConfigured, type PluginKind, pluginProblem } from "../../plugin/plugin.ts";

/** The methods that each kind of implementation must have. */
export const METHODS: Readonly<Record<PluginKind, readonly string[]>> = {
  registry: ["register", "deregister", "getService", "listServices", "watch"],
  broker: ["publish", "subscribe"],
  transport: ["speaks", "dial"],
  selector: ["pick"],
  codec: ["bind"],
  // The resource that uses such a plugin says which methods it needs.
  kv: [],
  db: [],
  auth: [],
};

/** Options that are lists, with the method that each element must have. */
const LISTS = { filters: "keep", weights: "of", codecs: "bind" } as const;

const INTERCEPTORS = ["interceptors", "callInterceptors", "attemptInterceptors"] as const;

/** Types of the simple options. `address` and `publicAddress` have errors of their own. */
const TYPES: Readonly<
  Partial<Record<keyof ServiceOptions, "string" | "number" | "boolean" | "function" | "object">>
> = {
  namespace: "string",
  acceptDataLoss: "boolean",
  registryAddress: "string",
  brokerAddress: "string",
  transportAddress: "string",
  contentType: "string",
  logFile: "string",
  version: "string",
  id: "string",
  advertise: "string",
  waitTimeout: "number",
  registerTtl: "number",
  registerInterval: "number",
  stopTimeout: "number",
  checkTimeout: "number",
  maxConcurrentCalls: "number",
  overloadQueue: "boolean",
  insecure: "boolean",
  allowPublicPeers: "boolean",
  publicReusePort: "boolean",
  ops: "boolean",
  grpc: "boolean",
  onUnobservedError: "function",
  onError: "function",
  withScope: "function",
  environment: "boolean",
  sandbox: "function",
  renewTls: "function",
  action: "function",
  flags: "object",
  packages: "object",
};

const CHOICES = { logLevel: LOG_LEVELS, logFormat: LOG_FORMATS } as const;

const TLS: Readonly<Record<keyof ServiceTls, true>> = { ca: true, cert: true, key: true, clientCa: true };

/** Largest `checkTimeout`, in ms. */
const LONGEST_CHECK = 3_600_000;

const HOOKS = ["beforeStart", "afterStart", "beforeStop", "afterStop"] as const;

/**
 * Checks the names and values of options.
 *
 * @param options The options passed in code.
 * @param known `of`: the function they belong to, for the error. `names`: a record with every option as a key.
 * @throws {TypeError} If an option is wrong. The message names it, and what is allowed or missing.
 *
 * @example
 * ```ts
 * checkOptions({ regstry: "file" }, { of: "connect", names: MESH_OPTIONS }); // throws
 * ```
 */
export function checkOptions(
  options: object,
  known: { readonly of: string; readonly names: Readonly<Record<string, true>> },
): void {
  if (typeof options !== "object") {
    throw new TypeError(
      `The options of ${known.of} must be an object: current value is ${valueText(options)}`,
    );
  }
  const unknown = unknownName(options, { names: Object.keys(known.names), of: known.of });
  if (unknown !== undefined) throw new TypeError(`Unknown option ${unknown}`);
  checkValues(options, known.of);
  const parts = options as Readonly<Record<string, unknown>>;
  if (parts.log !== undefined) {
    const missing = LOG_LEVELS.find((level) => typeof Object(parts.log)[level] !== "function");
    if (missing !== undefined) {
      throw new TypeError(
        `Option "log" of ${known.of} must be a Logger, and has no method "${missing}": current value is ` +
          textOf(parts.log),
      );
    }
  }
  const takesPlugins = Object.hasOwn(known.names, "plugins");
  if (parts.plugins !== undefined && !Array.isArray(parts.plugins)) {
    throw new TypeError(
      `Option "plugins" of ${known.of} must be an array: current value is ${textOf(parts.plugins)}`,
    );
  }
  for (const name of INTERCEPTORS) {
    const problem = parts[name] === undefined
      ? undefined
      : interceptorsProblem({ interceptors: parts[name] });
    if (problem !== undefined) throw new TypeError(`Option "${name}" of ${known.of}: ${problem}`);
  }
  const misused = parts.uses === undefined ? undefined : usesProblem({ uses: parts.uses });
  if (misused !== undefined) throw new TypeError(`Option "uses" of ${known.of}: ${misused}`);
  checkEntries("settings", parts.settings, "string");
  const retry = retryProblem(parts.eventRetry);
  if (retry !== undefined) throw new TypeError(`Option "eventRetry" of ${known.of}: ${retry}`);
  for (const [name, method] of Object.entries(LISTS)) {
    const list = parts[name];
    if (list === undefined) continue;
    if (!Array.isArray(list)) {
      throw new TypeError(
        `Option "${name}" of ${known.of} must be an array: current value is ${textOf(list)}`,
      );
    }
    const named = (one: unknown) => CODEC_NAMES.includes(one as CodecName);
    const wrong = list.findIndex((one) =>
      typeof one?.[method] !== "function" &&
      !(name === "codecs" && takesPlugins && (isConfigured(one) || named(one)))
    );
    if (wrong < 0) continue;
    if (name === "codecs" && takesPlugins && typeof list[wrong] === "string") {
      throw new TypeError(
        `Unknown codec ${JSON.stringify(list[wrong])} in the option "codecs" of ${known.of}; there is ` +
          CODEC_NAMES.join(", "),
      );
    }
    throw new TypeError(
      `Option "${name}" of ${known.of}: ${name}[${wrong}] must have a method "${method}": current value is ` +
        textOf(list[wrong]),
    );
  }
  for (const [index, plugin] of (parts.plugins as readonly unknown[] ?? []).entries()) {
    const problem = isConfigured(plugin)
      ? "pass the plugin itself, without calling it"
      : pluginProblem(plugin);
    if (problem !== undefined) {
      throw new TypeError(`Option "plugins" of ${known.of}: plugins[${index}]: ${problem}`);
    }
  }
  for (const [name, methods] of Object.entries(METHODS)) {
    const part = parts[name];
    if (part === undefined || typeof part === "string") continue;
    if (typeof part === "function" && pluginProblem(part) === undefined) {
      throw new TypeError(
        `Option "${name}" of ${known.of} is a plugin that was not called: write ${name}: ${part.name}()`,
      );
    }
    if (isConfigured(part)) {
      const { kind, name: plugin } = part.plugin;
      if (!takesPlugins) {
        throw new TypeError(
          `Option "${name}" of ${known.of} must be an implementation, and not the plugin "${plugin}": there is no start ` +
            "at which it could be created",
        );
      }
      if (kind === name) continue;
      throw new TypeError(
        `Option "${name}" of ${known.of} must be a ${name}, and the plugin "${plugin}" is a ${kind}`,
      );
    }
    if (typeof part !== "object" || part === null) {
      throw new TypeError(`Option "${name}" must be a name or an object: current value is ${textOf(part)}`);
    }
    for (const method of methods) {
      if (typeof (part as Readonly<Record<string, unknown>>)[method] === "function") continue;
      throw new TypeError(
        `The ${name} that is given has no method "${method}"; it must have ${methods.join(", ")}`,
      );
    }
  }
}

/** Checks the values that can be checked before the start. */
function checkValues(options: MeshOptions, of: string): void {
  const given = options as Readonly<Record<string, unknown>>;
  const wrong = (name: string, what: string) =>
    new TypeError(`Option "${name}" of ${of} must be ${what}: current value is ${valueText(given[name])}`);
  for (const [name, type] of Object.entries(TYPES)) {
    if (given[name] !== undefined && typeof given[name] !== type) {
      throw wrong(name, type === "object" ? "an object" : `a ${type}`);
    }
  }
  for (const [name, values] of Object.entries(CHOICES)) {
    if (given[name] === undefined || (values as readonly unknown[]).includes(given[name])) continue;
    throw wrong(name, values.map((value) => `"${value}"`).join(" or "));
  }
  const { namespace, policy, limits, system } = options;
  if (namespace !== undefined && !isNamespace(namespace)) throw wrong("namespace", NAMESPACE_RULE);
  if (system !== undefined && typeof system?.platform !== "object") {
    throw wrong("system", "what `await system()` gives");
  }
  if (!isProvider(policy)) fixedPolicy(policy);
  limitsOf(limits);
}

/**
 * Checks the options of a mesh that the edge does not have, so that its bundles leave these checks out.
 *
 * @throws {TypeError | RangeError} If one is invalid. The message names it.
 */
export function checkMeshOptions({ ejection, subset, tls, ...options }: MeshOptions): void {
  for (const [name, time] of Object.entries(connectionTimesOf(options))) {
    if (time === undefined || typeof time === "number" && time >= SHORTEST_INTERVAL && time <= MAX_DURATION) {
      continue;
    }
    throw new RangeError(
      `${name} must be from ${SHORTEST_INTERVAL} to ${MAX_DURATION} ms: current value is ${valueText(time)}`,
    );
  }
  // A text would be shown with its passwords.
  if (typeof options.externalTopics === "string") {
    throw new TypeError('externalTopics must be an object of URLs by topic: { orders: "kafka://host:9092" }');
  }
  checkEntries("externalTopics", options.externalTopics, "string");
  ejectionOf(ejection);
  subsetOf(subset);
  checkNames(tls, { names: Object.keys(TLS), of: "tls" });
  for (const [name, pem] of Object.entries(tls ?? {})) {
    if (typeof pem === "string" || pem === undefined || pem === null) continue;
    throw new TypeError(`tls.${name} must be a string in PEM: current value is ${valueText(pem)}`);
  }
}

/**
 * Checks values of a service's options that would otherwise fail only when the service stops, or never.
 *
 * @throws {RangeError} If a time is out of range. The message names the option.
 * @throws {TypeError} If a hook is not a function or an origin is invalid. The message names the option.
 */
export function checkServiceOptions({ stopTimeout: given, ...options }: ServiceOptions): void {
  const stopTimeout = given ?? 0;
  if (!(stopTimeout >= 0 && stopTimeout <= MAX_DURATION)) {
    throw new RangeError(
      `stopTimeout must be from 0 to ${MAX_DURATION} ms: current value is ${stopTimeout}`,
    );
  }
  const checkTimeout = options.checkTimeout ?? 1;
  if (!(checkTimeout > 0 && checkTimeout <= LONGEST_CHECK)) {
    throw new RangeError(
      `checkTimeout must be more than 0 and at most ${LONGEST_CHECK} ms: current value is ${checkTimeout}`,
    );
  }
  if (options.cors !== undefined && !Array.isArray(options.cors)) {
    throw new TypeError(`cors must be an array of origins: current value is ${textOf(options.cors)}`);
  }
  for (const origin of options.cors ?? []) parseOrigin(origin);
  checkEntries("checks", options.checks, "function");
  checkEntries("metadata", options.metadata, "string");
  for (const name of HOOKS) {
    const given: unknown = options[name] ?? [];
    for (const hook of Array.isArray(given) ? given : [given]) {
      if (typeof hook === "function") continue;
      throw new TypeError(
        `${name} must be a function, or an array of them: current value is ${textOf(hook)}`,
      );
    }
  }
}

/** Checks an option that is an object of functions or of strings, with any keys. */
function checkEntries(option: string, given: unknown, type: "function" | "string"): void {
  if (given === undefined) return;
  if (typeof given !== "object" || given === null || Array.isArray(given)) {
    throw new TypeError(
      `${option} must be an object of ${type}s by name: current value is ${valueText(given)}`,
    );
  }
  for (const [name, value] of Object.entries(given)) {
    if (typeof value === type || value === undefined) continue;
    throw new TypeError(`${option}.${name} must be a ${type}: current value is ${valueText(value)}`);
  }
}
