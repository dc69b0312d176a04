/**
 * How the `file` and `denokv` registries store records: JSON, in three kinds of values. A record is written when a node
 * registers, a renewal every few seconds, and a list of endpoints once for all nodes that have the same.
 *
 * In format 1, a record contains its endpoints, and is written again instead of a renewal.
 *
 * @module
 */

import { looseText, utf8, withoutBom } from "../../util/bytes.ts";
import { fnv1a64 } from "../../util/fnv.ts";
import {
  type EndpointRecord,
  parseEndpoint,
  parseRecord,
  type ServiceRecord,
} from "../../model/record/record.ts";

/** The largest record without its endpoints, in bytes: as much as Deno KV takes for a value. */
export const MAX_RECORD = 65_536;
/** The largest list of endpoints, in bytes: some 30,000 methods. */
export const MAX_ENDPOINTS = 4_194_304;

/** Says when a node was alive, and for how long it counts as such. */
export interface Renewal {
  /** When it was written, in ms since the epoch on the writer's wall clock. */
  readonly written: number;
  /** For how long from then the node counts as alive, in ms. */
  readonly ttl: number;
  /** When the record that it renews was written. A record renews itself. */
  readonly registered: number;
}

/** What a stored record holds. */
export interface StoredRecord extends Renewal {
  /** A service in one version with one node. It has its endpoints only in format 1. */
  readonly service: ServiceRecord;
  /** Name of its list of endpoints; `undefined` in format 1. */
  readonly endpoints: string | undefined;
  /** Id of the process that wrote it, if its machine tells such ids. */
  readonly process: string | undefined;
}

/** The process that writes a record. */
export interface Writer {
  /** Its pid, for people who look into the store. */
  readonly pid: number;
  /** Its machine's name, likewise. */
  readonly hostname: string;
  /** Its id on its machine. */
  readonly process: string | undefined;
}

const FORMAT = 2;

/** A record was written by a later release. It must stay as it is. */
export class NewerFormatError extends TypeError {
  constructor(format: number) {
    super(
      `it has format ${format}, and this version of muon reads up to format ${FORMAT}: update this program`,
    );
  }
}

/**
 * The first part of the names of a service's records: the service's name as far as it fits into a file name. Several
 * services may share it.
 */
export function groupOf(service: string): string {
  return slug(service, 64).replace(/^[^a-z0-9]/, "_") || "_";
}

/**
 * The name of a node's record: group and version for people, and a hash of the whole key. It is short, holds no path,
 * and differs where keys differ, also on file systems that ignore case.
 *
 * @example
 * ```ts
 * recordName("greeter", "1.0.0", "greeter-2f1c"); // "greeter@1.0.0~…"
 * ```
 */
export function recordName(service: string, version: string, node: string): string {
  return `${groupOf(service)}@${slug(version, 32)}~${hashOf(service, version, node)}`;
}

/** A hash of texts, as 16 hexadecimal digits: for keys in which the texts themselves are not allowed. */
export function hashOf(...texts: readonly string[]): string {
  return fnv1a64(utf8(JSON.stringify(texts)));
}

/** The group of a record's name. */
export function groupOfName(name: string): string {
  return name.slice(0, name.indexOf("@"));
}

/**
 * A record's bytes; in format 1 if it names no list of endpoints.
 *
 * @throws {RangeError} If it is larger than {@link MAX_RECORD} allows.
 */
export function encodeRecord(
  { service, endpoints, written, ttl }: Omit<StoredRecord, "registered" | "process">,
  { pid, hostname, process }: Writer,
): Uint8Array {
  const { name, version, metadata, nodes } = service;
  const inline = endpoints === undefined;
  const bytes = utf8(
    JSON.stringify({
      "muon.registry": inline ? 1 : FORMAT,
      written,
      ttl,
      pid,
      host: hostname,
      process,
      service: inline ? service : { name, version, metadata, nodes },
      endpoints,
    }),
  );
  if (bytes.length > MAX_RECORD) {
    throw new RangeError(
      `Record of service "${name}" must fit into ${MAX_RECORD} bytes ${
        inline ? "with" : "without"
      } its endpoints: ` +
        `it has ${bytes.length}; shorten its metadata`,
    );
  }
  return bytes;
}

/**
 * Reads a record.
 *
 * @param name The name under which it is stored.
 * @throws {TypeError | SyntaxError} That says why it is not a record of this registry.
 */
export function decodeRecord(name: string, bytes: Uint8Array): StoredRecord {
  if (bytes.length > MAX_RECORD) throw new TypeError(`it has more than ${MAX_RECORD} bytes`);
  const value = JSON.parse(looseText(withoutBom(bytes))) as Readonly<Record<string, unknown>> | null;
  if (typeof value !== "object" || value === null) throw new TypeError("it holds no JSON object");
  const format = value["muon.registry"];
  if (typeof format === "number" && format > FORMAT) throw new NewerFormatError(format);
  if (format !== 1 && format !== FORMAT) throw new TypeError(`it is not of format 1 or ${FORMAT}`);
  const { written, ttl, endpoints, process } = value;
  if (!isTime(written) || !isTime(ttl) || ttl === 0) throw new TypeError("its times are invalid");
  const service = parseRecord(value.service);
  const [node, ...more] = service.nodes;
  if (node === undefined || more.length > 0) {
    throw new TypeError(`it must hold one node, and holds ${service.nodes.length}`);
  }
  if (service.name === "" || node.id === "" || node.address === "") {
    throw new TypeError("its service has no name, or its node no id or address");
  }
  if (format !== 1 && (typeof endpoints !== "string" || !/^[0-9a-f]+$/.test(endpoints))) {
    throw new TypeError("it names no list of endpoints");
  }
  const expected = recordName(service.name, service.version, node.id);
  if (name !== expected) throw new TypeError(`its name should be ${expected}`);
  return {
    service,
    written,
    ttl,
    registered: written,
    endpoints: format === 1 ? undefined : endpoints as string,
    process: typeof process === "string" ? process : undefined,
  };
}

/** A renewal's bytes. */
export function encodeRenewal({ written, ttl, registered }: Renewal): Uint8Array {
  return utf8(JSON.stringify({ written, ttl, registered }));
}

/** Reads a renewal; `undefined` if there is none. */
export function decodeRenewal(bytes: Uint8Array | undefined): Renewal | undefined {
  if (bytes === undefined) return undefined;
  try {
    const { written, ttl, registered } = JSON.parse(looseText(bytes)) as Partial<Record<string, unknown>>;
    return isTime(written) && isTime(ttl) && isTime(registered) ? { written, ttl, registered } : undefined;
  } catch {
    return undefined;
  }
}

/**
 * A list of endpoints and its name, which is a hash of its bytes.
 *
 * @throws {RangeError} If it is larger than {@link MAX_ENDPOINTS} allows.
 */
export function encodeEndpoints(
  { name, endpoints }: ServiceRecord,
): { readonly name: string; readonly bytes: Uint8Array } {
  const bytes = utf8(JSON.stringify(endpoints));
  if (bytes.length > MAX_ENDPOINTS) {
    throw new RangeError(
      `Endpoints of service "${name}" must fit into ${MAX_ENDPOINTS} bytes: they have ${bytes.length}; ` +
        `split them into several services`,
    );
  }
  return { name: endpointsName(bytes), bytes };
}

/**
 * Reads a list of endpoints.
 *
 * @throws {TypeError | SyntaxError} That says what is wrong with it.
 */
export function decodeEndpoints(name: string, bytes: Uint8Array): readonly EndpointRecord[] {
  if (endpointsName(bytes) !== name) throw new TypeError("its list of endpoints is damaged");
  const list: unknown = JSON.parse(looseText(bytes));
  if (!Array.isArray(list)) throw new TypeError("its endpoints are no list");
  return list.map((item, i) => parseEndpoint(item, `endpoints[${i}]`));
}

function endpointsName(bytes: Uint8Array): string {
  return fnv1a64(bytes) + bytes.length.toString(16);
}

function isTime(value: unknown): value is number {
  return typeof value === "number" && Number.isFinite(value) && value >= 0;
}

function slug(text: string, length: number): string {
  return text.slice(0, length).toLowerCase().replaceAll(/[^a-z0-9._-]/g, "_").slice(0, length);
}
