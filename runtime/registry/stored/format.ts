/**
 * The storage format of the `file` and `denokv` registries: three kinds of JSON values. A record is written when a node
 * registers. A renewal is written every few seconds. A list of endpoints is written once, and shared by all nodes that
 * have the same endpoints.
 *
 * @module
 */

import { documentText, looseText, utf8 } from "../../base/util/bytes.ts";
import { fnv1a64 } from "../../base/util/fnv.ts";
import {
  type EndpointRecord,
  parseEndpoint,
  parseRecord,
  type ServiceRecord,
} from "../../base/model/record/record.ts";

/** Maximum size of a record without its endpoints, in bytes. This is Deno KV's size limit for a value. */
export const MAX_RECORD = 65_536;
/** Maximum size of a list of endpoints, in bytes. This is enough for about 30,000 methods. */
export const MAX_ENDPOINTS_BYTES = 4_194_304;

/** Says when a node was last known to be alive, and for how long it counts as alive. */
export interface Renewal {
  /** When the renewal was written, in ms since the epoch on the writer's wall clock. */
  readonly written: number;
  /** How long after `written` the node counts as alive, in ms. */
  readonly ttl: number;
  /** The `written` time of the record that is renewed. A record counts as its own first renewal. */
  readonly registered: number;
}

/** What a stored record holds. */
export interface StoredRecord extends Renewal {
  /** One version of a service, with exactly one node. It has no endpoints. */
  readonly service: ServiceRecord;
  /** The name under which the record's list of endpoints is stored. */
  readonly endpoints: string;
  /** Id of the process that wrote the record, if the machine provides process ids. */
  readonly process: string | undefined;
}

/** The process that writes a record. */
export interface WritingProcess {
  /** The pid of the process. It is stored only for people who inspect the store. */
  readonly pid: number;
  /** The name of the machine. It is stored only for people who inspect the store. */
  readonly hostname: string;
  /** The id by which other processes on the machine can check whether the process has ended. */
  readonly process: string | undefined;
}

const CURRENT_FORMAT = 2;

/** Thrown for a record that a later muon release has written. Such a record must not be changed. */
export class NewerFormatError extends TypeError {
  constructor(format: number) {
    super(
      `it has format ${format}, and this version of muon reads up to format ${CURRENT_FORMAT}: update this program`,
    );
  }
}

/**
 * Returns a service's group: the prefix of the names of its records. The prefix is the service name, reduced to what
 * fits into a file name, so several services may share a group.
 */
export function groupOf(service: string): string {
  return slug(service, 64).replace(/^[^a-z0-9]/, "_") || "_";
}

/**
 * Returns the name of a node's record: the group and version in readable text, and a hash of the whole key. The name is
 * short and contains no path. Different keys give different names, even on file systems that ignore case.
 *
 * @example
 * ```ts
 * recordName("greeter", "1.0.0", "greeter-2f1c"); // "greeter@1.0.0~…"
 * ```
 */
export function recordName(service: string, version: string, node: string): string {
  return `${groupOf(service)}@${slug(version, 32)}~${hashOf(service, version, node)}`;
}

/** Returns a hash of strings, as 16 hexadecimal digits. Use it in keys that cannot contain the strings themselves. */
export function hashOf(...texts: readonly string[]): string {
  return fnv1a64(utf8(JSON.stringify(texts)));
}

/** Extracts the group (see {@link groupOf}) from a record's name. */
export function groupOfName(name: string): string {
  return name.slice(0, name.indexOf("@"));
}

/**
 * Encodes a record.
 *
 * @throws {RangeError} If the record is larger than {@link MAX_RECORD}.
 */
export function encodeRecord(
  { service, endpoints, written, ttl }: Omit<StoredRecord, "registered" | "process">,
  { pid, hostname, process }: WritingProcess,
): Uint8Array {
  const { name, version, metadata, nodes } = service;
  const bytes = utf8(
    JSON.stringify({
      "muon.registry": CURRENT_FORMAT,
      written,
      ttl,
      pid,
      host: hostname,
      process,
      service: { name, version, metadata, nodes },
      endpoints,
    }),
  );
  if (bytes.length > MAX_RECORD) {
    throw new RangeError(
      `Record of service "${name}" must fit into ${MAX_RECORD} bytes without its endpoints: ` +
        `it has ${bytes.length}; shorten its metadata`,
    );
  }
  return bytes;
}

/**
 * Reads a record.
 *
 * @param name The name under which the record is stored.
 * @throws {TypeError | SyntaxError} If the bytes are not a record of this registry. The message says why.
 */
export function decodeRecord(name: string, bytes: Uint8Array): StoredRecord {
  if (bytes.length > MAX_RECORD) throw new TypeError(`it has more than ${MAX_RECORD} bytes`);
  const value = JSON.parse(documentText(bytes)) as Readonly<Record<string, unknown>> | null;
  if (typeof value !== "object" || value === null) throw new TypeError("it holds no JSON object");
  const format = value["muon.registry"];
  if (typeof format === "number" && format > CURRENT_FORMAT) throw new NewerFormatError(format);
  if (format !== CURRENT_FORMAT) {
    throw new TypeError(`it is not of format ${CURRENT_FORMAT}`);
  }
  const { written, ttl, endpoints, process } = value;
  if (!isTime(written) || !isTime(ttl) || ttl === 0) throw new TypeError("its times are invalid");
  const service = parseRecord(value.service);
  const [node, ...otherNodes] = service.nodes;
  if (node === undefined || otherNodes.length > 0) {
    throw new TypeError(`it must hold one node, and holds ${service.nodes.length}`);
  }
  if (service.name === "" || node.id === "" || node.address === "") {
    throw new TypeError("its service has no name, or its node no id or address");
  }
  if (typeof endpoints !== "string" || !/^[0-9a-f]+$/.test(endpoints)) {
    throw new TypeError("it names no list of endpoints");
  }
  const expectedName = recordName(service.name, service.version, node.id);
  if (name !== expectedName) throw new TypeError(`its name should be ${expectedName}`);
  return {
    service,
    written,
    ttl,
    registered: written,
    endpoints,
    process: typeof process === "string" ? process : undefined,
  };
}

/** Encodes a renewal. */
export function encodeRenewal({ written, ttl, registered }: Renewal): Uint8Array {
  return utf8(JSON.stringify({ written, ttl, registered }));
}

/** Decodes a renewal. Returns `undefined` if the bytes are missing or invalid. */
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
 * Encodes a service's list of endpoints. Also returns the name to store it under, which is a hash of the bytes.
 *
 * @throws {RangeError} If the list is larger than {@link MAX_ENDPOINTS_BYTES}.
 */
export function encodeEndpoints(
  { name, endpoints }: ServiceRecord,
): { readonly name: string; readonly bytes: Uint8Array } {
  const bytes = utf8(JSON.stringify(endpoints));
  if (bytes.length > MAX_ENDPOINTS_BYTES) {
    throw new RangeError(
      `Endpoints of service "${name}" must fit into ${MAX_ENDPOINTS_BYTES} bytes: they have ${bytes.length}; ` +
        `split them into several services`,
    );
  }
  return { name: endpointsName(bytes), bytes };
}

/**
 * Reads a list of endpoints.
 *
 * @throws {TypeError | SyntaxError} If the list is invalid. The message says why.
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
