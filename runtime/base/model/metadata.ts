/**
 * Metadata: string keys and values that are sent with a call or an event.
 *
 * @module
 */

import { utf8Length } from "../util/bytes.ts";
import { type Traced, traceIdOf, TRACEPARENT } from "./trace.ts";

/** Accepted forms of metadata: a Metadata object, a plain object, or pairs of key and value. */
export type MetadataInit = Metadata | Readonly<Record<string, string>> | Iterable<readonly [string, string]>;

/** Key for the locks that a caller holds. Forwarded to calls, but not to events, which may be handled much later. */
export const FENCE = "muon-fence";

/** Up to this many added keys, searching for each costs less than a map. */
const MOST_SEARCHED = 16;
const KEY = /^[a-z0-9!#$%&'*+.^_`|~-]+$/;
// deno-lint-ignore no-control-regex
const CONTROL = /[\u0000-\u0008\u000a-\u001f\u007f]/;

/**
 * Read-only metadata of a call or an event, similar to a Map. Keys are case-insensitive and stored in lower case.
 *
 * @example
 * ```ts
 * const metadata = Metadata.from({ "X-Tenant": "acme" });
 * metadata.get("x-tenant"); // "acme"
 * ```
 */
export class Metadata implements Iterable<[string, string]> {
  /** Metadata without entries. */
  static readonly EMPTY: Metadata = new Metadata([]);
  /** Alternating keys and values. A call has few of them, so an array is faster than a Map. */
  #own: readonly string[];
  #bytes = -1;
  /**
   * The metadata without the trace, if {@link Metadata.traced} added one. `traceparent` is added to the pairs when they
   * are first read.
   */
  #bare: Metadata | undefined = undefined;
  #trace: Traced | undefined = undefined;

  protected constructor(pairs: readonly string[]) {
    this.#own = pairs;
  }

  /**
   * Converts a value to metadata.
   *
   * @param like Returned if it has the same entries, which saves checking and copying them again.
   * @throws {TypeError} If it is not an object, a key is not an HTTP token, or a value is not a string or has a control
   * character.
   */
  static from(init: MetadataInit | undefined, like?: Metadata): Metadata {
    if (init === undefined) return Metadata.EMPTY;
    if (init instanceof Metadata) return init;
    if (typeof init !== "object" || init === null) {
      throw new TypeError(`Metadata must be an object or pairs: current value is ${String(init)}`);
    }
    if (Symbol.iterator in init) {
      const entries = new Map<string, string>();
      for (const [key, value] of init as Iterable<readonly [string, string]>) {
        entries.set(lowerKey(key), checkedValue(key, value));
      }
      return Metadata.trusted(entries);
    }
    const given = init as Readonly<Record<string, string>>;
    const keys = Object.keys(given);
    if (like !== undefined && like.#isOf(given, keys)) return like;
    if (keys.length === 0) return Metadata.EMPTY;
    const pairs: string[] = [];
    for (const key of keys) pairs.push(lowerKey(key), checkedValue(key, given[key]));
    return new Metadata(mergedPairs([], pairs));
  }

  /** Creates metadata without checks, for decoders. Keys must be in lower case, and values must be valid. */
  static trusted(entries: ReadonlyMap<string, string>): Metadata {
    if (entries.size === 0) return Metadata.EMPTY;
    const pairs: string[] = [];
    for (const [key, value] of entries) pairs.push(key, value);
    return new Metadata(pairs);
  }

  /**
   * Returns this metadata with a `traceparent`. If it has no valid one, `otherwise` provides it as soon as it is
   * needed. `tracestate` is then left out, because it has no meaning without its own `traceparent`.
   */
  traced(otherwise: Traced): Metadata {
    if (this.#bare !== undefined) return this;
    const given = this.#find(TRACEPARENT);
    if (traceIdOf(given) !== undefined) return this;
    const isTrace = (key: string) => key === TRACEPARENT || key === "tracestate";
    const bare = given === undefined && this.#find("tracestate") === undefined
      ? this
      : Metadata.trusted(new Map(Array.from(this).filter(([key]) => !isTrace(key))));
    const metadata = new Metadata(bare.#own);
    metadata.#bare = bare;
    metadata.#trace = otherwise;
    return metadata;
  }

  /** This metadata without the `traceparent` that {@link Metadata.traced} added. */
  get bare(): Metadata {
    return this.#bare ?? this;
  }

  /** Source of the `traceparent` that {@link Metadata.traced} added, if it did. */
  get trace(): Traced | undefined {
    return this.#trace;
  }

  get #pairs(): readonly string[] {
    if (this.#bare === undefined || this.#own !== this.#bare.#own) return this.#own;
    const { traceparent } = this.#trace!;
    // Keep only the text: the original object may be a call, and would keep its input in memory.
    this.#trace = { traceparent };
    return this.#own = [...this.#own, TRACEPARENT, traceparent];
  }

  /** Number of entries. */
  get size(): number {
    return this.#pairs.length >> 1;
  }

  /** Alternating keys and values, for encoders. */
  get pairs(): readonly string[] {
    return this.#pairs;
  }

  /** Total size of keys and values in UTF-8, in bytes. */
  get byteLength(): number {
    if (this.#bytes === -1) {
      this.#bytes = 0;
      for (const text of this.#pairs) this.#bytes += utf8Length(text);
    }
    return this.#bytes;
  }

  /** Returns the value of a key. The case of the key does not matter. */
  get(key: string): string | undefined {
    return this.#find(key) ?? this.#find(key.toLowerCase());
  }

  /** Whether a key has a value. */
  has(key: string): boolean {
    return this.get(key) !== undefined;
  }

  /** Returns this metadata with other entries added. They override entries with the same key. */
  with(init: MetadataInit | undefined): Metadata {
    const other = Metadata.from(init);
    if (other.#own.length === 0 && other.#bare === undefined) return this;
    if (other.#bare !== undefined && (this.#bare !== undefined || this.#find(TRACEPARENT) === undefined)) {
      return this.bare.with(other.#bare).traced(other.#trace!);
    }
    if (this.#bare !== undefined && other.#find(TRACEPARENT) === undefined) {
      return this.#bare.with(other).traced(this.#trace!);
    }
    if (this.size === 0) return other;
    return new Metadata(mergedPairs(this.#pairs, other.#pairs));
  }

  /** Returns this metadata without a key, which must be in lower case. */
  without(key: string): Metadata {
    if (this.#find(key) === undefined) return this;
    return Metadata.trusted(new Map([...this].filter(([other]) => other !== key)));
  }

  /** The entries, in the order they were given. */
  *[Symbol.iterator](): IterableIterator<[string, string]> {
    const pairs = this.#pairs;
    for (let i = 0; i < pairs.length; i += 2) yield [pairs[i]!, pairs[i + 1]!];
  }

  /** Returns a plain object with the same entries. */
  toJSON(): Record<string, string> {
    const pairs = this.#pairs;
    // An assignment would not create this key.
    if (pairs.includes("__proto__")) return Object.fromEntries(this);
    const object: Record<string, string> = {};
    for (let i = 0; i < pairs.length; i += 2) object[pairs[i]!] = pairs[i + 1]!;
    return object;
  }

  #find(key: string): string | undefined {
    const pairs = key === TRACEPARENT ? this.#pairs : this.#own;
    for (let i = 0; i < pairs.length; i += 2) if (pairs[i] === key) return pairs[i + 1];
    return undefined;
  }

  /** Whether an object has the same entries in the same order. */
  #isOf(given: Readonly<Record<string, string>>, keys: readonly string[]): boolean {
    const pairs = this.#pairs;
    if (pairs.length !== 2 * keys.length) return false;
    for (let i = 0; i < keys.length; i++) {
      const key = keys[i]!;
      if (pairs[2 * i] !== key || pairs[2 * i + 1] !== given[key]) return false;
    }
    return true;
  }
}

/** As {@link Metadata.trusted}, for alternating keys and values. No key may be repeated. */
export function metadataOfPairs(pairs: readonly string[]): Metadata {
  return pairs.length === 0 ? Metadata.EMPTY : Reflect.construct(Metadata, [pairs]);
}

/**
 * Whether a string is a valid metadata key on the wire: a lower-case HTTP token.
 *
 * @example
 * ```ts
 * isKey("x-tenant"); // true
 * isKey("X Tenant"); // false
 * ```
 */
export function isKey(key: string): boolean {
  return KEY.test(key);
}

/**
 * Whether a string is a valid metadata value: it has no control characters except tabs.
 *
 * @example
 * ```ts
 * isValue("acme"); // true
 * isValue("a\r\nb"); // false
 * ```
 */
export function isValue(value: string): boolean {
  return !CONTROL.test(value);
}

/** The header of a response that may be repeated. */
export const SET_COOKIE = "set-cookie";
/** Separates the cookies in the metadata {@link SET_COOKIE}. A comma, as for other headers, may be a part of one. */
export const NEXT_COOKIE = "\t";

/** Returns the headers of a response with more of them. A key replaces its value, but a cookie is added. */
export function withHeaders(headers: Metadata, init: MetadataInit): Metadata {
  const pairs = typeof init === "object" && init !== null && Symbol.iterator in init
    ? [...init as Iterable<readonly [string, string]>]
    : undefined;
  const added = Metadata.from(pairs ?? init);
  if (!added.has(SET_COOKIE)) return headers.with(added);
  const cookies = (pairs ?? Object.entries(init)).filter(([key]) => key.toLowerCase() === SET_COOKIE)
    // A cookie is ASCII. Browsers would not understand the encoding of other headers.
    .map(([, cookie]) => cookie.trim().toWellFormed().replace(/[^\t -~]+/g, encodeURIComponent));
  const all = [headers.get(SET_COOKIE) ?? [], cookies].flat().join(NEXT_COOKIE);
  return headers.with(added).with({ [SET_COOKIE]: all });
}

const RESERVED_HEADER = new RegExp(
  "^(?:(?:connect|grpc|trailer|proxy|access-control|micro|x-micro)-.*|content-(?:type|length|encoding)|" +
    "accept-encoding|connection|date|host|keep-alive|muon-error|te|trailer|transfer-encoding|upgrade|user-agent)$",
);

/** Whether HTTP, Connect, gRPC or Go Micro uses a response header itself, so that a handler cannot set it. */
export function isReservedHeader(key: string): boolean {
  return RESERVED_HEADER.test(key);
}

/** Adds alternating keys and values to others. A repeated key keeps its position, and gets the last value. */
function mergedPairs(pairs: readonly string[], added: readonly string[]): string[] {
  const merged = pairs.slice();
  const positions = added.length > 2 * MOST_SEARCHED ? new Map<string, number>() : undefined;
  for (let i = 0; positions !== undefined && i < pairs.length; i += 2) positions.set(pairs[i]!, i);
  for (let i = 0; i < added.length; i += 2) {
    const key = added[i]!;
    let position = positions === undefined ? 0 : positions.get(key) ?? merged.length;
    while (position < merged.length && merged[position] !== key) position += 2;
    positions?.set(key, position);
    merged[position] = key;
    merged[position + 1] = added[i + 1]!;
  }
  return merged;
}

function lowerKey(key: string): string {
  const lower = String(key).toLowerCase();
  if (!KEY.test(lower)) throw new TypeError(`Metadata key must be an HTTP token: ${JSON.stringify(key)}`);
  return lower;
}

function checkedValue(key: string, value: unknown): string {
  if (typeof value !== "string") {
    throw new TypeError(
      `Metadata value of "${key.toLowerCase()}" must be a string: current value is ${String(value)}`,
    );
  }
  if (CONTROL.test(value)) {
    throw new TypeError(`Metadata value of "${key.toLowerCase()}" must hold no control character`);
  }
  return value;
}
