/**
 * Parses and checks the values of flags, variables and the config file.
 *
 * @module
 */

import { PART_NAME } from "../../base/system/data_risks.ts";
import { parseOrigin } from "../../base/http/cors.ts";
import { isTokenScheme, SCHEME_RULE } from "../authorization.ts";
import type { OwnFlag } from "../../base/model/custom_flags.ts";
import { checkServiceName } from "../../base/model/definition.ts";
import { isHostPort, parseAddress } from "../../base/system/host_port.ts";
import { ejectionOf, type EjectionPolicy } from "../../selector/ejection.ts";
import { EVERY_ADDRESS } from "./address.ts";
import { isNamespace, NAMESPACE_RULE } from "../../base/system/namespace.ts";
import { didYouMean } from "../../base/util/suggest.ts";
import { UsageError, wrong } from "./usage_error.ts";
import { parseFilters, parseWeights } from "./selector_flags.ts";

/** Type of a flag's value; an array lists the allowed words. */
export type FlagKind =
  | "text"
  | "texts"
  | "name"
  | "names"
  | "namespace"
  | "scheme"
  | "address"
  | "place"
  | "boolean"
  | "parts"
  | "number"
  | "count"
  | "positive"
  | "duration"
  | "period"
  | "retention"
  | "interval"
  | "pairs"
  | "routes"
  | "origins"
  | "filters"
  | "weights"
  | "ejection"
  | "subset"
  | readonly string[];

/** Whether a flag can be repeated. In a variable, commas separate the values. */
export function isList(kind: FlagKind): boolean {
  return kind === "texts" || kind === "names" || kind === "pairs" || kind === "origins" ||
    kind === "filters" || kind === "routes" ||
    kind === "weights";
}

/** Whether a flag may stand without a value, and then means `true`. Its value can only follow a `=`. */
export function isSwitch(kind: FlagKind | undefined): boolean {
  return kind === "boolean" || kind === "parts";
}

/** Returns the type of a custom flag's value. */
export function kindOf({ type }: OwnFlag): PlainKind {
  return type === "string" ? "text" : type;
}

/** Splits the value of a flag at its commas. */
export function listOf(text: string | undefined): readonly string[] {
  return (text ?? "").split(",").map((part) => part.trim()).filter((part) => part !== "");
}

/** The longest duration, in ms: timers do not support a longer one. */
export const MAX_DURATION: number = 2 ** 31 - 1;

/** The shortest duration of the kind `interval`, in ms. */
export const SHORTEST_INTERVAL = 1_000;

/**
 * Parses a value.
 *
 * @param kind Type of the value.
 * @param values The text; several if {@link isList} is true for the type.
 * @param from Flag, variable or file that contains the value, for the error.
 * @throws {UsageError} If the value is wrong. The message names `from`, what the value must be, and the current value.
 *
 * @example
 * ```ts
 * parseValue("duration", ["1m30s"], "--register_ttl"); // 90000
 * ```
 */
export function parseValue(kind: FlagKind, values: readonly string[], from: string): unknown {
  if (kind === "filters") return parseFilters(values, from);
  if (kind === "weights") return parseWeights(values, from);
  return kind === "ejection" ? ejection(values[0] ?? "", from) : parsePlainValue(kind, values, from);
}

/** The kinds of values that need no code of the selector. */
export type PlainKind = Exclude<FlagKind, "filters" | "weights" | "ejection">;

/** As {@link parseValue}, for bundles that may have no selector. */
export function parsePlainValue(kind: PlainKind, values: readonly string[], from: string): unknown {
  const [value = ""] = values;
  switch (kind) {
    case "text":
      return value;
    case "texts":
      return values;
    case "name":
      return checked(() => checkServiceName(value), { value, from });
    case "names":
      return values.map((name) => checked(() => checkServiceName(name), { value: name, from }));
    case "namespace":
      // `--namespace=` overrides the namespace of a variable, a file or the code.
      if (value === "") return undefined;
      if (!isNamespace(value)) throw wrong(from, NAMESPACE_RULE, value);
      return value;
    case "scheme":
      // The value is not shown, as it may be a whole header with its token.
      if (!isTokenScheme(value)) throw new UsageError(`${from} must be ${SCHEME_RULE}`);
      return value;
    case "address":
      return checked(() => void parseAddress(value, from), { value, from });
    case "place":
      if (!isHostPort(value) || !portOf(value)) {
        throw wrong(from, "host:port, as 10.0.0.1:8080 or [fd00::1]:8080", value);
      }
      if (EVERY_ADDRESS.test(value)) {
        throw wrong(from, "an address that others can call, and not every address of this machine", value);
      }
      return value;
    case "boolean":
      if (/^(?:true|1)$/i.test(value)) return true;
      if (/^(?:false|0)$/i.test(value)) return false;
      throw wrong(from, "true or false", value);
    case "parts":
      if (/^(?:true|false|1|0)$/i.test(value)) return parsePlainValue("boolean", values, from);
      return values.flatMap((list) => list.split(",")).map((part) => {
        if (PART_NAME.test(part.trim())) return part.trim();
        throw wrong(from, "true, false, or parts such as redis-store,kafka-broker", part);
      });
    case "number":
      // Number("") and Number(" ") are 0, but an empty value is a mistake.
      if (value.trim() === "" || !Number.isFinite(Number(value))) throw wrong(from, "a number", value);
      return Number(value);
    case "count":
      if (!/^\d{1,9}$/.test(value)) throw wrong(from, "a whole number from 0", value);
      return Number(value);
    case "positive":
      if (!/^\d{1,9}$/.test(value) || Number(value) === 0) throw wrong(from, "a whole number from 1", value);
      return Number(value);
    case "duration":
      return duration(value, { from, most: MAX_DURATION });
    case "retention":
      // Require a unit, because older data is deleted, and a bare 30 could mean seconds or days.
      if (!WITH_UNITS.test(value)) throw wrong(from, "a duration with a unit, as 30d, 12h or 90s", value);
      return duration(value, { from, most: Infinity });
    case "period":
      return duration(value, { from, most: Infinity });
    case "interval": {
      const ms = duration(value, { from, most: MAX_DURATION });
      if (ms < SHORTEST_INTERVAL) throw wrong(from, "a duration of at least 1s", value);
      return ms;
    }
    case "pairs":
      return pairs(values, from);
    case "routes":
      return routes(values, from);
    case "origins":
      return values.map((value) => originOf(value, from));
    case "subset":
      if (value === "off" || value === "false") return false;
      if (!/^\d{1,9}$/.test(value) || Number(value) === 0) {
        throw wrong(from, "a whole number from 1, or off", value);
      }
      return Number(value);
    default:
      if (!kind.includes(value)) {
        throw new UsageError(
          `${from} must be one of ${kind.join(", ")}: current value is ${JSON.stringify(value)}${
            didYouMean(value, kind)
          }`,
        );
      }
      return value;
  }
}

/** A comma before the next `TOPIC=URL`. The others belong to a URL, as between its hosts. */
const NEXT_ROUTE = /,(?=\s*[^\s=,?&@]+=[a-z]+:\/\/)/i;

/** Returns URLs by topic. No error shows a URL, which may have a password. */
function routes(values: readonly string[], from: string): Readonly<Record<string, string>> {
  const urls = new Map<string, string>();
  for (const [at, part] of values.join().split(NEXT_ROUTE).entries()) {
    const [, topic, url] = /^([^\s=,?&@]+)=([a-z]+:\/\/\S*)$/i.exec(part.trim()) ?? [];
    if (topic === undefined) {
      throw new UsageError(
        `${from} must be TOPIC=URL, as orders=kafka://10.0.0.2:9092, with a URL for each topic: its part ${
          at + 1
        } is not`,
      );
    }
    if (urls.has(topic)) throw new UsageError(`${from} names the topic "${topic}" twice`);
    urls.set(topic, url!);
  }
  return Object.fromEntries(urls);
}

const UNITS: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1_000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
};
const WITH_UNITS = /^(?:\d+(?:\.\d+)?(?:ms|s|m|h|d))+$/;
const PART = /(\d+(?:\.\d+)?)(ms|s|m|h|d)/g;

/** Parses a duration in Go's format, `500ms`, `5s` or `1m30s`, or in days, `7d`, into ms. A bare number is seconds. */
function duration(value: string, { from, most }: { readonly from: string; readonly most: number }): number {
  let ms = 0;
  if (/^\d+(?:\.\d+)?$/.test(value)) {
    ms = Number(value) * 1_000;
  } else if (WITH_UNITS.test(value)) {
    for (const [, amount, unit] of value.matchAll(PART)) ms += Number(amount) * UNITS[unit!]!;
  } else {
    throw wrong(from, "a duration as 500ms, 5s or 1m30s (a bare number is seconds)", value);
  }
  if (ms > most) throw wrong(from, "a duration of at most 596h", value);
  return ms;
}

/** Parses `off`, or `5:10s:2m`: consecutive failures, first ejection time, longest ejection time. */
function ejection(value: string, from: string): Partial<EjectionPolicy> | false {
  if (value === "off" || value === "false") return false;
  const [failures = "", base, max, ...more] = value.split(":");
  if (!/^\d{1,9}$/.test(failures) || more.length > 0) {
    throw wrong(from, "off, or FAILURES[:TIME[:LONGEST]] as 3:5s:60s", value);
  }
  const policy = {
    consecutiveFailures: Number(failures),
    ...(base === undefined ? {} : { baseTime: duration(base, { from, most: MAX_DURATION }) }),
    ...(max === undefined ? {} : { maxTime: duration(max, { from, most: MAX_DURATION }) }),
  };
  try {
    ejectionOf(policy);
  } catch (cause) {
    throw new UsageError(`${from}: ${(cause as Error).message}`, { cause });
  }
  return policy;
}

function pairs(values: readonly string[], from: string): Record<string, string> {
  const map = new Map<string, string>();
  for (const value of values) {
    const at = value.indexOf("=");
    if (at < 1) throw wrong(from, "key=value", values.join(","));
    const key = value.slice(0, at).trim();
    const text = value.slice(at + 1);
    const before = map.get(key);
    if (before !== undefined) {
      throw new UsageError(
        `${from} gives ${JSON.stringify(key)} twice: ${JSON.stringify(before)}, then ${JSON.stringify(text)}`,
      );
    }
    map.set(key, text);
  }
  return Object.fromEntries(map);
}

/** Returns the value if the check does not throw. Otherwise throws its error as a {@link UsageError}. */
function checked(
  check: () => void,
  { value, from }: { readonly value: string; readonly from: string },
): string {
  try {
    check();
    return value;
  } catch (error) {
    const { message } = error as Error;
    throw new UsageError(message.startsWith(from) ? message : `${from}: ${message}`);
  }
}

function originOf(value: string, from: string): string {
  try {
    return parseOrigin(value, from);
  } catch (error) {
    throw new UsageError((error as Error).message);
  }
}

function portOf(place: string): number | undefined {
  const port = Number(place.slice(place.lastIndexOf(":") + 1));
  return port >= 1 && port <= 65_535 ? port : undefined;
}

/** The text of a flag's value, and where it was set. */
export interface Given {
  /** One text, or several for a list. */
  readonly values: readonly string[];
  /** Where it was set: `--registry`, `MICRO_REGISTRY`, `"registry" in muon.json`. */
  readonly from: string;
}

/** Creates a {@link Given} from a text. Splits lists at commas. */
export function given({ kind }: { readonly kind: FlagKind }, value: string, from: string): Given {
  return { values: isList(kind) ? value.split(",") : [value], from };
}
