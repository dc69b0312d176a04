/**
 * Timeouts, retries and limits.
 *
 * @module
 */

import { unknownName } from "../util/suggest.ts";
import { valueText } from "./errors.ts";

/** Timeout and retries of a call. */
export interface CallPolicy {
  /**
   * Timeout in ms: for a unary call including its retries, and for the first response of a stream. `Infinity`: no
   * limit.
   *
   * @default {5000}
   */
  readonly timeout: number;
  /** Maximum number of retries after the first attempt. @default {2} */
  readonly retries: number;
  /** Maximum wait before the first retry in ms; it doubles with each further retry. @default {20} */
  readonly backoff: number;
  /** Maximum wait before any retry in ms. @default {1000} */
  readonly maxBackoff: number;
}

/** Limits for incoming data. They are checked before memory is allocated. */
export interface Limits {
  /**
   * Maximum size of a message (input, output, stream item or event) in bytes, up to 268,435,456. Send larger data as a
   * stream.
   *
   * @default {4_194_304}
   */
  readonly maxMessage: number;
  /**
   * Maximum size of the metadata of a call in bytes, keys and values. Over muon.v1 and `http`, a caller uses the limit that the
   * called node announces. Over `mucp` and gRPC, and with servers that do not use muon, it uses its own limit.
   *
   * @default {16_384}
   */
  readonly maxMetadata: number;
  /**
   * Maximum number of open calls on one connection. If it is below the default, further calls wait. Otherwise callers open
   * extra connections for them.
   *
   * @default {4_096}
   */
  readonly maxStreams: number;
  /**
   * Bytes that may be sent in one direction of a stream before the receiver reads some of them. With muon.v1, the default window
   * grows up to 4 MiB while the reader keeps up with a distant peer. Any other size is fixed.
   *
   * @default {262_144}
   */
  readonly window: number;
  /** Maximum nesting depth of a decoded value. @default {64} */
  readonly maxDepth: number;
  /** Maximum number of fields in a query or a form, at the public port and the gateway. @default {100_000} */
  readonly maxFields?: number;
  /**
   * Maximum number of items and fields in an input, at any depth, at the public port and the gateway.
   *
   * @default {Infinity: as many as fit into a message}
   */
  readonly maxItems?: number;
  /** Maximum number of connections to the public port or the gateway. @default {65_536} */
  readonly maxConnections?: number;
  /** Time for the headers of a request to the public port or the gateway to arrive, in ms. @default {60_000} */
  readonly headersTimeout?: number;
  /**
   * Time for the body of such a request to arrive, in ms. For a route of your own, and for a method with `upload`: time
   * in which nothing of it arrives.
   *
   * @default {300_000}
   */
  readonly bodyTimeout?: number;
}

/** How an event is redelivered after its handler failed. */
export interface RetryPolicy {
  /**
   * Maximum number of deliveries, including the first; `Infinity`: no limit. If the last one fails, the event becomes a
   * dead letter.
   */
  readonly attempts: number;
  /**
   * Wait before the second delivery in ms; it doubles with each further delivery. Each wait is shortened at random by
   * up to half.
   */
  readonly backoff: number;
  /** Maximum wait before a delivery in ms. */
  readonly maxBackoff: number;
}

/** The defaults of {@link CallPolicy}. */
export const CALL_POLICY: CallPolicy = { timeout: 5_000, retries: 2, backoff: 20, maxBackoff: 1_000 };

/** The defaults of {@link Limits}. */
export const LIMITS: Required<Limits> = {
  maxMessage: 4_194_304,
  maxMetadata: 16_384,
  maxStreams: 4_096,
  window: 262_144,
  maxDepth: 64,
  maxFields: 100_000,
  maxItems: Infinity,
  maxConnections: 65_536,
  headersTimeout: 60_000,
  bodyTimeout: 300_000,
};

/**
 * Whether a node's `maxStreams` limits all that one caller runs there, and not only one connection. A lower limit
 * is meant to make further calls wait.
 */
export function limitsCaller(maxStreams: number): boolean {
  return maxStreams < LIMITS.maxStreams;
}

/** Rule for the valid values of a number. */
export interface NumberRule {
  /** Minimum value. */
  readonly from: number;
  /** Maximum value. @default {Infinity} */
  readonly to?: number;
  /** Whether `from` itself is not allowed. @default {false} */
  readonly above?: boolean;
  /** Whether it must be an integer. @default {false} */
  readonly whole?: boolean;
  /** Whether `Infinity` is allowed. @default {false} */
  readonly endless?: boolean;
}

const CALL_RULES: Readonly<Record<keyof CallPolicy, NumberRule>> = {
  timeout: { from: 0, above: true, endless: true },
  retries: { from: 0, whole: true },
  backoff: { from: 0 },
  maxBackoff: { from: 0 },
};

/** A message of this size still fits into the longest string of V8 when it is encoded as JSON and base64. */
export const LARGEST_MESSAGE = 268_435_456;

const COUNT: NumberRule = { from: 1, whole: true };
const LIMIT_RULES: Readonly<Record<keyof Limits, NumberRule>> = {
  maxMessage: { ...COUNT, to: LARGEST_MESSAGE },
  maxMetadata: COUNT,
  maxStreams: COUNT,
  window: COUNT,
  maxDepth: COUNT,
  maxFields: { ...COUNT, endless: true },
  maxItems: { ...COUNT, endless: true },
  maxConnections: { ...COUNT, endless: true },
  headersTimeout: { from: 0, above: true, endless: true },
  bodyTimeout: { from: 0, above: true, endless: true },
};

/**
 * Checks numeric options, and adds the defaults for those that are `undefined` or `null`.
 *
 * @param given The options.
 * @param how `defaults`, `rules` for each option, and the name of the whole for error messages (`of`).
 * @throws {TypeError} If it is not an object, or has an unknown option.
 * @throws {RangeError} If a value is not valid; the message has the option and its value.
 *
 * @example
 * ```ts
 * numbersOf({ retries: undefined }, { defaults: { retries: 2 }, rules: { retries: { from: 0 } }, of: "policy" }); // { retries: 2 }
 * ```
 */
export function numbersOf<T extends { readonly [K in keyof T]: number }>(
  given: Partial<T> | null | undefined,
  how: { readonly defaults: T; readonly rules: Readonly<Record<keyof T, NumberRule>>; readonly of: string },
): T {
  const { defaults, rules, of } = how;
  checkNames(given, { names: Object.keys(rules), of });
  const numbers: Record<keyof T, number> = { ...defaults };
  for (const name of Object.keys(rules) as (keyof T & string)[]) {
    const value: unknown = given?.[name] ?? defaults[name];
    if (!fits(value, rules[name])) {
      throw new RangeError(
        `${of}.${name} must be ${inWords(rules[name])}: current value is ${valueText(value)}`,
      );
    }
    numbers[name] = value;
  }
  return numbers as T;
}

/**
 * Checks that an option is an object and has only known fields.
 *
 * @param known `of`: name of the option. `names`: its known fields.
 * @throws {TypeError} If it is not an object, or has an unknown field.
 */
export function checkNames(
  given: object | null | undefined,
  { names, of }: { readonly names: readonly string[]; readonly of: string },
): void {
  if (given === undefined || given === null) return;
  if (typeof given !== "object" || Array.isArray(given)) {
    throw new TypeError(
      `The options of ${of} must be an object with ${names.join(", ")}: current value is ${valueText(given)}`,
    );
  }
  const unknown = unknownName(given, { names, of });
  if (unknown !== undefined) throw new TypeError(`Unknown option ${unknown}`);
}

function fits(
  value: unknown,
  { from, to = Infinity, above = false, whole = false, endless = false }: NumberRule,
): value is number {
  if (typeof value !== "number" || !(above ? value > from : value >= from) || value > to) return false;
  if (value === Infinity) return endless;
  return !whole || Number.isSafeInteger(value);
}

function inWords({ from, to, above = false, whole = false }: NumberRule): string {
  const most = to === undefined ? "" : ` to ${to}`;
  return `a ${whole ? "whole " : ""}number ${above ? "above" : "from"} ${from}${most}`;
}

/**
 * Checks a call policy and adds the defaults.
 *
 * @throws {RangeError} If a field is out of range; the message has the field and its value.
 */
export function callPolicyOf(given: Partial<CallPolicy> | null | undefined): CallPolicy {
  return numbersOf(given, { defaults: CALL_POLICY, rules: CALL_RULES, of: "policy" });
}

const RETRY_RULES: Readonly<Record<keyof RetryPolicy, NumberRule>> = {
  attempts: { from: 1, whole: true, endless: true },
  backoff: { from: 0 },
  maxBackoff: { from: 0 },
};

/**
 * Checks a retry policy and adds the defaults.
 *
 * @throws {RangeError} If a field is out of range; the message has the field and its value.
 */
export function retryPolicyOf(
  given: Partial<RetryPolicy> | null | undefined,
  defaults: RetryPolicy,
): RetryPolicy {
  return numbersOf(given, { defaults, rules: RETRY_RULES, of: "retry" });
}

/**
 * Checks limits and adds the defaults.
 *
 * @throws {RangeError} If a limit is out of range; the message has the limit and its value.
 */
export function limitsOf(given: Partial<Limits> | null | undefined): Required<Limits> {
  return numbersOf<Required<Limits>>(given, { defaults: LIMITS, rules: LIMIT_RULES, of: "limits" });
}
