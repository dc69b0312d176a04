/**
 * Routes and metadata keys are sent once per connection. After that, a number refers to them. See "Values" in
 * `contributing/protocol.md`.
 *
 * @module
 */

import { EMPTY, hasAt } from "../../base/util/bytes.ts";
import { MuonError } from "../../base/model/errors.ts";
import { isKey, isValue, Metadata } from "../../base/model/metadata.ts";
import type { RequestHeader } from "../transport.ts";
import { tooManyEntries, tooMuchMetadata } from "../internal/metadata_limit.ts";
import { MAX_ENTRIES, MAX_NAME, type WireOptions } from "./limits.ts";
import { ProtocolError, type Reader } from "./reader.ts";
import { isTokenCommand, TokensIn, TokensOut } from "./token_table.ts";
import { textRoom, type Writer } from "./writer.ts";

const LITERAL = 0;
const DEFINE = 1;
const FIRST = 2;

/** The texts of a request header that many calls have in common. */
export type Route = Pick<RequestHeader, "service" | "endpoint" | "contentType">;

interface Known extends Route {
  readonly reference: number;
}

/** The routes that this side has defined for the peer. */
export class RoutesOut {
  readonly #known = new Map<string, Known[]>();
  #count = 0;
  #last: Known | undefined;

  /**
   * Writes the reference of a route, and its texts if the peer does not know them yet. It takes up to
   * `routeRoom(route)` bytes.
   *
   * @param limit How many routes the peer keeps.
   */
  write(writer: Writer, route: Route, limit: number): void {
    const { service, endpoint, contentType } = route;
    let known = this.#last;
    if (
      known === undefined || known.endpoint !== endpoint || known.service !== service ||
      known.contentType !== contentType
    ) {
      known = this.#known.get(endpoint)?.find((one) =>
        one.service === service && one.contentType === contentType
      );
    }
    if (known !== undefined) {
      this.#last = known;
      writer.varint(known.reference);
      return;
    }
    if (this.#count < limit) {
      writer.varint(DEFINE);
      this.#define({ service, endpoint, contentType, reference: FIRST + this.#count++ });
    } else {
      writer.varint(LITERAL);
    }
    writer.text(service);
    writer.text(endpoint);
    writer.text(contentType);
  }

  #define(route: Known): void {
    const same = this.#known.get(route.endpoint);
    if (same === undefined) this.#known.set(route.endpoint, [route]);
    else same.push(route);
    this.#last = route;
  }
}

/** Returns the most bytes that {@link RoutesOut.write} writes for a route. */
export function routeRoom(route: Route): number {
  return 8 + textRoom(route.service) + textRoom(route.endpoint) + textRoom(route.contentType);
}

/** A route, and the header of the last call to it. */
interface Taken extends Route {
  head: RequestHeader | undefined;
}

const NONE: Taken[] = [];
/** Most routes that are shared between connections. */
const SHARED_ROUTES = 1_024;
const shared = new Map<string, Taken>();

/** The routes that the peer has defined. */
export class RoutesIn {
  // Most connections define only one route, which needs no list.
  #first: Taken | undefined = undefined;
  #others: Taken[] = NONE;

  /**
   * Reads a route.
   *
   * @param limit How many routes are kept.
   */
  read(reader: Reader, limit: number): Taken {
    const reference = reader.varint();
    if (reference >= FIRST) {
      const route = reference === FIRST ? this.#first : this.#others[reference - FIRST - 1];
      if (route === undefined) throw new ProtocolError(`route ${reference - FIRST} was never defined`);
      return route;
    }
    const route: Taken = {
      service: reader.text(MAX_NAME, "a service's name"),
      endpoint: reader.text(MAX_NAME, "an endpoint's name"),
      contentType: reader.text(MAX_NAME, "a content type"),
      head: undefined,
    };
    if (reference !== DEFINE) return route;
    const known = this.#first === undefined ? 0 : 1 + this.#others.length;
    if (known >= limit) throw new ProtocolError(`more than ${limit} routes are defined`);
    const one = share(route);
    if (known === 0) this.#first = one;
    else if (known === 1) this.#others = [one];
    else this.#others.push(one);
    return one;
  }

  /** Returns the header of a call. If it equals the header of the last call, the same object is returned. */
  head(route: Taken, call: Pick<RequestHeader, "metadata" | "timeout" | "idempotent">): RequestHeader {
    const { metadata, timeout, idempotent } = call;
    const { head } = route;
    if (
      head !== undefined && head.metadata === metadata && head.timeout === timeout &&
      head.idempotent === idempotent
    ) return head;
    const { service, endpoint, contentType } = route;
    return route.head = { service, endpoint, metadata, contentType, timeout, idempotent };
  }
}

/**
 * Returns an equal route that is already known, if there is one. Thousands of clients of one service then share one
 * object.
 */
function share(route: Taken): Taken {
  // JSON, so that two different routes never get the same key.
  const text = JSON.stringify([route.service, route.endpoint, route.contentType]);
  const known = shared.get(text);
  if (known === undefined && shared.size < SHARED_ROUTES) shared.set(text, route);
  return known ?? route;
}

/** The metadata keys that this side has defined for the peer. */
export class KeysOut {
  readonly #known = new Map<string, number>();
  #tokens: TokensOut | undefined;

  /**
   * Writes metadata. It takes up to `metadataRoom(metadata)` bytes.
   *
   * @param limit How many keys the peer keeps.
   * @param tokens How many bytes of tokens may be stored at the peer.
   */
  write(writer: Writer, metadata: Metadata, limit: number, tokens = 0): void {
    const { pairs } = metadata;
    const known = this.#known;
    writer.varint(metadata.size);
    for (let i = 0; i < pairs.length; i += 2) {
      const key = pairs[i]!;
      const reference = known.get(key);
      if (reference !== undefined) {
        writer.varint(reference);
      } else {
        if (known.size < limit) {
          writer.varint(DEFINE);
          known.set(key, FIRST + known.size);
        } else {
          writer.varint(LITERAL);
        }
        writer.text(key);
      }
      const value = pairs[i + 1]!;
      // Other long values, such as `baggage`, often differ in each call, and would only fill the table.
      if (tokens > 0 && key === "authorization") {
        (this.#tokens ??= new TokensOut()).write(writer, value, tokens);
      } else writer.text(value);
    }
  }
}

/**
 * Returns the most bytes that {@link KeysOut.write} writes: the texts, and a reference and two lengths for each entry.
 */
export function metadataRoom(metadata: Metadata): number {
  return metadata.size === 0 ? 8 : 8 + 16 * metadata.size + metadata.byteLength;
}

/** Longest metadata that {@link KeysIn} caches, in bytes. */
const MEMO = 128;

/** The metadata keys that the peer has defined. */
export class KeysIn {
  readonly #known: string[] = [];
  #tokens: TokensIn | undefined;
  /**
   * The last metadata read, encoded and decoded. It is cached, because most calls of a peer carry the same metadata.
   */
  #memo: Uint8Array = EMPTY;
  #memoLength = 0;
  #memoMetadata: Metadata = Metadata.EMPTY;

  /**
   * Reads metadata.
   *
   * @param limits Most bytes of keys and values, how many keys are kept, and how many bytes of tokens.
   * @returns The metadata, or its size in bytes if that is above the limit.
   */
  read(reader: Reader, limits: Pick<WireOptions, "maxMetadata" | "keys" | "tokens">): Metadata | number {
    const { maxMetadata: limit, tokens = 0 } = limits;
    const start = reader.at;
    if (this.#memoLength > 0 && this.#isMemo(reader)) {
      reader.at = start + this.#memoLength;
      const { byteLength } = this.#memoMetadata;
      return byteLength > limit ? byteLength : this.#memoMetadata;
    }
    const count = reader.varint();
    if (count === 0) return Metadata.EMPTY;
    if (count > MAX_ENTRIES) {
      throw new ProtocolError(`metadata has ${count} entries, more than ${MAX_ENTRIES}`);
    }
    const defined = this.#known.length;
    const changes = this.#tokens?.changes;
    const entries = new Map<string, string>();
    let bytes = 0;
    for (let i = 0; i < count; i++) {
      const key = this.#key(reader, limits.keys);
      if (tokens > 0 && isTokenCommand(reader)) {
        const { value, size } = (this.#tokens ??= new TokensIn()).read(reader, tokens);
        bytes += key.length + size;
        entries.set(key, value);
        continue;
      }
      const value = reader.text(Infinity, "a metadata value");
      if (!isValue(value)) {
        throw new ProtocolError(`the metadata value of "${key}" holds a control character`);
      }
      bytes += key.length + reader.length;
      entries.set(key, value);
    }
    const hasStored = this.#tokens?.changes !== changes;
    // The cached bytes may refer to a number that now belongs to the token of another caller.
    if (hasStored) this.#memoLength = 0;
    if (bytes > limit) return bytes;
    const metadata = Metadata.trusted(entries);
    // Metadata that defines a key is not cached, because the same bytes would define another key the next time.
    if (reader.at - start <= MEMO && this.#known.length === defined && !hasStored) {
      this.#memoLength = reader.at - start;
      if (this.#memo === EMPTY) this.#memo = new Uint8Array(MEMO);
      for (let i = 0; i < this.#memoLength; i++) this.#memo[i] = reader.bytes[start + i]!;
      this.#memoMetadata = metadata;
    }
    return metadata;
  }

  #isMemo({ bytes, at, end }: Reader): boolean {
    const length = this.#memoLength;
    return at + length <= end && hasAt(bytes, at, this.#memo, length);
  }

  #key(reader: Reader, limit: number): string {
    const reference = reader.varint();
    if (reference >= FIRST) {
      const key = this.#known[reference - FIRST];
      if (key === undefined) throw new ProtocolError(`metadata key ${reference - FIRST} was never defined`);
      return key;
    }
    const key = reader.text(MAX_NAME, "a metadata key");
    if (!isKey(key)) {
      throw new ProtocolError(`the metadata key ${JSON.stringify(key)} is no lower-case token`);
    }
    if (reference === DEFINE) {
      if (this.#known.length >= limit) {
        throw new ProtocolError(`more than ${limit} metadata keys are defined`);
      }
      this.#known.push(key);
    }
    return key;
  }
}

/**
 * Returns an error if the peer would refuse the metadata.
 *
 * @param limit Most bytes of keys and values.
 */
export function metadataRefusal(metadata: Metadata, limit: number): MuonError | undefined {
  if (metadata.size === 0) return undefined;
  if (metadata.size > MAX_ENTRIES) {
    return tooManyEntries(metadata.size, { limit: MAX_ENTRIES, id: "muon.wire" });
  }
  const size = metadata.byteLength;
  if (size > limit) return tooMuchMetadata(size, { limit, id: "muon.wire" });
  if (size <= MAX_NAME) return undefined;
  for (const [key] of metadata) {
    if (key.length <= MAX_NAME) continue;
    return new MuonError(
      "invalid_argument",
      `a metadata key has ${key.length} characters, more than ${MAX_NAME}: ${key.slice(0, 32)}…`,
      { id: "muon.wire" },
    );
  }
  return undefined;
}
