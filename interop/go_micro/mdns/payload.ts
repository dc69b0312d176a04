/**
 * The payload of a node's TXT record in Go Micro's format: JSON, compressed with zlib, in hexadecimal, split into texts
 * of at most 255 characters. Source: go-micro `registry/mdns_registry.go`.
 *
 * @module
 */

import { compress, decompress } from "../../../runtime/base/util/compression.ts";
import { fromHex, text, toHex, utf8 } from "../../../runtime/base/util/bytes.ts";
import type { ServiceRecord } from "../../../runtime/base/model/record/record.ts";

/** The largest JSON that is written or read, in bytes: as much as the backends of other registries take. */
export const MAX_JSON = 65_536;
/** Largest message that RFC 6762 §17 recommends, in bytes. */
export const LARGE = 9_000;
/** The longest text of a TXT record. */
const MAX_TEXT = 255;
const HEX = /^(?:[0-9a-fA-F]{2})+$/;

/** How payloads are deflated and inflated, in zlib's format (RFC 1950). */
export interface Zlib {
  /** Deflates. */
  deflate(bytes: Uint8Array): Promise<Uint8Array>;
  /** Inflates; rejects if the bytes are broken, or as soon as more than `limit` bytes come out. */
  inflate(bytes: Uint8Array, limit: number): Promise<Uint8Array>;
}

/** zlib as the web platform has it. */
export const webZlib: Zlib = {
  deflate: (bytes) => compress(bytes, "deflate"),
  async inflate(bytes, limit) {
    const inflated = await decompress(bytes, { format: "deflate", limit });
    if (inflated === undefined) throw new RangeError(`More than ${limit} bytes come out`);
    return inflated;
  },
};

/** A node's payload: a service record without the node's id and address. */
export interface Payload {
  /** The record as JSON had it, its one node without id and address; not checked yet. */
  readonly service: string;
  /** Makes the value of a record, for `parseRecord` to check, with what else is known of the node. */
  record(node: { readonly id: string; readonly address: string }): unknown;
}

/**
 * The texts of a node's TXT record. Go Micro's format has no metadata of the service: muon adds it in a field of
 * its own, which Go Micro ignores.
 *
 * @param record A service with one node.
 * @throws {RangeError} If its JSON has more than {@link MAX_JSON} bytes.
 */
export async function encodePayload(record: ServiceRecord, zlib: Zlib): Promise<string[]> {
  const json = utf8(JSON.stringify({
    Metadata: record.nodes[0]!.metadata,
    Service: record.name,
    Version: record.version,
    Endpoints: record.endpoints,
    ...(Object.keys(record.metadata).length === 0 ? {} : { muon: { metadata: record.metadata } }),
  }));
  if (json.length > MAX_JSON) {
    throw new RangeError(
      `Record of service "${record.name}" must fit into ${MAX_JSON} bytes: it has ${json.length}; ` +
        `shorten its metadata, or split its endpoints into several services`,
    );
  }
  const hex = toHex(await zlib.deflate(json));
  const texts = [];
  for (let at = 0; at < hex.length; at += MAX_TEXT) texts.push(hex.slice(at, at + MAX_TEXT));
  return texts;
}

/**
 * Reads the texts of a TXT record, joined.
 *
 * @returns `undefined`, if they are no payload of Go Micro's, or one that is too large.
 */
export async function decodePayload(joined: string, zlib: Zlib): Promise<Payload | undefined> {
  if (!HEX.test(joined)) return undefined;
  let value: unknown;
  try {
    value = JSON.parse(text(await zlib.inflate(fromHex(joined), MAX_JSON)));
  } catch {
    return undefined;
  }
  if (typeof value !== "object" || value === null) return undefined;
  const { Service: service, Version: version, Metadata: metadata, Endpoints: endpoints, muon } =
    value as Readonly<Record<string, unknown>>;
  if (typeof service !== "string" || service === "") return undefined;
  const own = typeof muon === "object" && muon !== null
    ? (muon as { readonly metadata?: unknown }).metadata
    : undefined;
  return {
    service,
    record: (node) => ({ name: service, version, metadata: own, endpoints, nodes: [{ ...node, metadata }] }),
  };
}
