/**
 * Checks the options passed in code. Without these checks, a misspelt name would be ignored, and an implementation that
 * lacks a method would fail only at some call. `option_table.ts` says which check an option gets.
 *
 * @module
 */

import { PART_NAME } from "../../base/system/data_risks.ts";
import { CODEC_NAMES, type CodecName } from "../../codec/codec.ts";
import { parseOrigin } from "../../base/http/cors.ts";
import { retryProblem } from "../../base/model/definition.ts";
import { textOf, valueText } from "../../base/model/errors.ts";
import { interceptorsProblem } from "../../base/model/interceptor.ts";
import { LOG_LEVELS } from "../../base/log/log.ts";
import { isNamespace, NAMESPACE_RULE } from "../../base/system/namespace.ts";
import { checkNames } from "../../base/model/policy.ts";
import { fixedPolicy, isProvider } from "../../base/model/policy_provider.ts";
import { usesProblem } from "../../base/model/resource.ts";
import { MAX_DURATION, SHORTEST_INTERVAL } from "./flag_values.ts";
import { unknownName } from "../../base/util/suggest.ts";
import type { MeshOptions, ServiceTls } from "../options.ts";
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

const TLS: Readonly<Record<keyof ServiceTls, true>> = { ca: true, cert: true, key: true, clientCa: true };

/** Largest `checkTimeout`, in ms. */
const LONGEST_CHECK = 3_600_000;

/** The option that is checked, for errors. */
export interface OptionName {
  /** Its key in the options. */
  readonly name: string;
  /** The function that takes the option. */
  readonly of: string;
}

/** How the value of an option is checked, unless it is `undefined`. */
export interface OptionChecks {
  /** What `typeof` must say, or the allowed words. @default {anything} */
  readonly type?: "string" | "number" | "boolean" | "function" | "object" | readonly string[];
  /** Throws if a value that has the `type` is wrong. @default {none is} */
  readonly check?: (value: never, option: OptionName) => unknown;
}

/**
 * Checks the names and values of options.
 *
 * @param options The options passed in code.
 * @param known `of`: the function they belong to, for the error. `names`: every option with its checks.
 * @throws {TypeError | RangeError} If an option is wrong. The message names it, and what is allowed or missing.
 *
 * @example
 * ```ts
 * checkOptions({ regstry: "file" }, { of: "connect", names: MESH_OPTIONS }); // throws
 * ```
 */
export function checkOptions(
  options: object,
  { of, names }: { readonly of: string; readonly names: Readonly<Record<string, OptionChecks>> },
): void {
  if (typeof options !== "object") {
    throw new TypeError(`The options of ${of} must be an object: current value is ${valueText(options)}`);
  }
  const unknown = unknownName(options, { names: Object.keys(names), of });
  if (unknown !== undefined) throw new TypeError(`Unknown option ${unknown}`);
  for (const [name, { type, check }] of Object.entries(names)) {
    const value = Reflect.get(options, name);
    if (value === undefined) continue;
    const option = { name, of };
    if (typeof type === "string" && typeof value !== type) {
      throw wrong(value, option, type === "object" ? "an object" : `a ${type}`);
    }
    if (typeof type === "object" && !type.includes(value)) {
      throw wrong(value, option, type.map((word) => `"${word}"`).join(" or "));
    }
    check?.(value as never, option);
  }
}

/** Checks the name of a namespace. */
export function namespace(value: string, option: OptionName): void {
  if (!isNamespace(value)) throw wrong(value, option, NAMESPACE_RULE);
}

/** Checks a `System`. */
export function system(value: MeshOptions["system"], option: OptionName): void {
  if (typeof value?.platform !== "object") throw wrong(value, option, "what `await system()` gives");
}

/** Checks a call policy, unless a provider gives it. */
export function policy(value: MeshOptions["policy"]): void {
  if (!isProvider(value)) fixedPolicy(value);
}

/** Checks a `Logger`. */
export function logger(value: unknown, option: OptionName): void {
  const missing = LOG_LEVELS.find((level) => typeof Object(value)[level] !== "function");
  if (missing === undefined) return;
  throw new TypeError(
    `${labelOf(option)} must be a Logger, and has no method "${missing}": current value is ${textOf(value)}`,
  );
}

/** Checks a list of interceptors. */
export function interceptors(value: unknown, option: OptionName): void {
  refuse(interceptorsProblem({ interceptors: value }), option);
}

/** Checks a list of resources. */
export function resources(value: unknown, option: OptionName): void {
  refuse(usesProblem({ uses: value }), option);
}

/** Checks a `RetryPolicy`. */
export function retry(value: unknown, option: OptionName): void {
  refuse(retryProblem(value), option);
}

/** Checks a list of plugins. */
export function plugins(value: unknown, option: OptionName): void {
  for (const [index, plugin] of arrayOf(value, option).entries()) {
    const problem = isConfigured(plugin)
      ? "pass the plugin itself, without calling it"
      : pluginProblem(plugin);
    if (problem !== undefined) refuse(`plugins[${index}]: ${problem}`, option);
  }
}

/** Checks a list of filters. */
export function filters(value: unknown, option: OptionName): void {
  arrayOf(value, option).forEach((filter, index) => checkElement(filter, option, { index, method: "keep" }));
}

/** Checks a list of weights. */
export function weights(value: unknown, option: OptionName): void {
  arrayOf(value, option).forEach((weight, index) => checkElement(weight, option, { index, method: "of" }));
}

/** Checks a list of codecs, each a name, a plugin or an implementation. */
export function codecs(value: unknown, option: OptionName): void {
  for (const [index, codec] of arrayOf(value, option).entries()) {
    if (isConfigured(codec) || CODEC_NAMES.includes(codec as CodecName)) continue;
    if (typeof codec === "string") {
      throw new TypeError(
        `Unknown codec ${JSON.stringify(codec)} in the option "codecs" of ${option.of}; there is ` +
          CODEC_NAMES.join(", "),
      );
    }
    checkElement(codec, option, { index, method: "bind" });
  }
}

/** Checks a name, a plugin or an implementation of the kind that the option is named after. */
export function implementation(part: unknown, option: OptionName): void {
  const { name } = option;
  if (typeof part === "string") return;
  if (typeof part === "function" && pluginProblem(part) === undefined) {
    throw new TypeError(`${labelOf(option)} is a plugin that was not called: write ${name}: ${part.name}()`);
  }
  if (isConfigured(part)) {
    const { kind, name: plugin } = part.plugin;
    if (kind === name) return;
    throw new TypeError(`${labelOf(option)} must be a ${name}, and the plugin "${plugin}" is a ${kind}`);
  }
  if (typeof part !== "object" || part === null) {
    throw new TypeError(`Option "${name}" must be a name or an object: current value is ${textOf(part)}`);
  }
  const methods = METHODS[name as PluginKind];
  for (const method of methods) {
    if (typeof Reflect.get(part, method) === "function") continue;
    throw new TypeError(
      `The ${name} that is given has no method "${method}"; it must have ${methods.join(", ")}`,
    );
  }
}

/** Checks a time between pings, or the like. */
export function interval(time: unknown, { name }: OptionName): void {
  if (typeof time === "number" && time >= SHORTEST_INTERVAL && time <= MAX_DURATION) return;
  throw new RangeError(
    `${name} must be from ${SHORTEST_INTERVAL} to ${MAX_DURATION} ms: current value is ${valueText(time)}`,
  );
}

/** Checks the time of a timer. */
export function duration(time: number, { name }: OptionName): void {
  if (time >= 0 && time <= MAX_DURATION) return;
  throw new RangeError(`${name} must be from 0 to ${MAX_DURATION} ms: current value is ${time}`);
}

/** Checks the time that a readiness check may take. */
export function checkTimeout(time: number, { name }: OptionName): void {
  if (time > 0 && time <= LONGEST_CHECK) return;
  throw new RangeError(
    `${name} must be more than 0 and at most ${LONGEST_CHECK} ms: current value is ${time}`,
  );
}

/** Checks URLs by topic. */
export function externalTopics(value: unknown, option: OptionName): void {
  // A text would be shown with its passwords.
  if (typeof value === "string") {
    throw new TypeError('externalTopics must be an object of URLs by topic: { orders: "kafka://host:9092" }');
  }
  strings(value, option);
}

/** Checks keys and certificates. */
export function tls(value: ServiceTls): void {
  checkNames(value, { names: Object.keys(TLS), of: "tls" });
  for (const [name, pem] of Object.entries(value)) {
    if (typeof pem === "string" || pem === undefined || pem === null) continue;
    throw new TypeError(`tls.${name} must be a string in PEM: current value is ${valueText(pem)}`);
  }
}

/** Checks a list of origins. */
export function origins(value: unknown, { name }: OptionName): void {
  if (!Array.isArray(value)) {
    throw new TypeError(`${name} must be an array of origins: current value is ${textOf(value)}`);
  }
  for (const origin of value) parseOrigin(origin);
}

/** Checks a hook, or a list of hooks. */
export function hooks(value: unknown, { name }: OptionName): void {
  for (const hook of Array.isArray(value) ? value : [value]) {
    if (typeof hook === "function") continue;
    throw new TypeError(`${name} must be a function, or an array of them: current value is ${textOf(hook)}`);
  }
}

/** Checks an object of strings, with any keys. */
export function strings(value: unknown, { name }: OptionName): void {
  checkEntries(name, value, "string");
}

/** Checks an object of functions, with any keys. */
export function functions(value: unknown, { name }: OptionName): void {
  checkEntries(name, value, "function");
}

function checkEntries(option: string, given: unknown, type: "function" | "string"): void {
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

/** Checks that an element of a list has a method. */
function checkElement(
  element: unknown,
  option: OptionName,
  { index, method }: { readonly index: number; readonly method: string },
): void {
  if (typeof Object(element)[method] === "function") return;
  refuse(
    `${option.name}[${index}] must have a method "${method}": current value is ${textOf(element)}`,
    option,
  );
}

/** Returns the value as an array without holes. */
function arrayOf(value: unknown, option: OptionName): readonly unknown[] {
  if (Array.isArray(value)) return [...value];
  throw new TypeError(`${labelOf(option)} must be an array: current value is ${textOf(value)}`);
}

function refuse(problem: string | undefined, option: OptionName): void {
  if (problem !== undefined) throw new TypeError(`${labelOf(option)}: ${problem}`);
}

function wrong(value: unknown, option: OptionName, what: string): TypeError {
  return new TypeError(`${labelOf(option)} must be ${what}: current value is ${valueText(value)}`);
}

function labelOf({ name, of }: OptionName): string {
  return `Option "${name}" of ${of}`;
}

/** Checks the option `acceptDataLoss`. */
export function acceptedParts(value: unknown, option: OptionName): void {
  if (typeof value === "boolean" || Array.isArray(value) && value.every((part) => PART_NAME.test(part))) {
    return;
  }
  throw wrong(value, option, 'a boolean, or an array of parts such as "redis-store" and "kafka-broker"');
}
