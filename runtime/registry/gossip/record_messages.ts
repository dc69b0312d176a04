/**
 * The messages that muon adds to memberlist's protocol. A member's meta is the bytes `6d 75 01`, followed by the 32-bit
 * revision of the member's records. A user message is the bytes `6d 75 01`, followed by LZW-compressed JSON.
 *
 * @module
 */

import { isObject, parseRecord, type ServiceRecord } from "../../base/model/record/record.ts";
import { concat, hasAt, text, utf8 } from "../../base/util/bytes.ts";
import { compress, decompress } from "./wire/lzw.ts";

const MUON_PREFIX = Uint8Array.of(0x6d, 0x75, 1);

/** Identifies one version of a member's records. */
export interface Revision {
  /** Name of the member. */
  readonly owner: string;
  /** Number of changes that the member has made to its records. */
  readonly revision: number;
}

/** All records of a member. Each record has exactly one node. */
export interface RecordSnapshot extends Revision {
  /** The records. */
  readonly records: readonly ServiceRecord[];
}

/**
 * The change from one revision to the next. A `notice` only announces the revision, and the receiver must fetch a
 * snapshot.
 */
export type RecordChange =
  & Revision
  & Readonly<{ type: "put"; record: ServiceRecord } | { type: "delete"; key: string } | { type: "notice" }>;

/**
 * A message about records. Changes are sent in UDP datagrams. `fetch` is a request over TCP, and `snapshots` is its
 * response.
 */
export type RecordMessage =
  | RecordChange
  | Readonly<{ type: "fetch"; known: readonly Revision[] }>
  | Readonly<{ type: "snapshots"; snapshots: readonly RecordSnapshot[] }>;

/**
 * Encodes the memberlist meta of a member whose records have this revision.
 *
 * @param lendsPort Whether the member holds the port of its host's seed without being configured for that port, so that
 *   another member may take the port over.
 */
export function encodeMemberMeta(revision: number, lendsPort: boolean = false): Uint8Array {
  const bytes = [revision >> 24, revision >> 16, revision >> 8, revision];
  return Uint8Array.of(...MUON_PREFIX, ...bytes, ...lendsPort ? [1] : []);
}

/** Whether another member of its host may take the seed's port when this member has ended. */
export function lendsPort(member: { readonly meta: Uint8Array }): boolean {
  return revisionOf(member) !== undefined && member.meta[MUON_PREFIX.length + 4] === 1;
}

/** Returns the revision in a member's meta; `undefined` if the member does not run muon. */
export function revisionOf({ meta }: { readonly meta: Uint8Array }): number | undefined {
  if (meta.length < 7 || !hasAt(meta, 0, MUON_PREFIX, MUON_PREFIX.length)) return undefined;
  return new DataView(meta.buffer, meta.byteOffset).getUint32(MUON_PREFIX.length);
}

/** Encodes a user message. */
export function encodeRecordMessage(message: RecordMessage): Uint8Array {
  return concat([MUON_PREFIX, compress(utf8(JSON.stringify(message)))]);
}

/**
 * Decodes a user message.
 *
 * @param limit Maximum size of the decompressed JSON, in bytes.
 * @returns `undefined` if the message belongs to another program, or to a later version of muon.
 * @throws {Error} If the message is invalid.
 */
export function decodeRecordMessage(data: Uint8Array, limit: number): RecordMessage | undefined {
  if (!hasAt(data, 0, MUON_PREFIX, MUON_PREFIX.length)) return undefined;
  const value = parseObject(JSON.parse(text(decompress(data.subarray(MUON_PREFIX.length), limit))));
  const { type } = value;
  switch (type) {
    case "put":
      return { type, ...revision(value), record: record(value.record) };
    case "delete":
      return { type, ...revision(value), key: String(value.key) };
    case "notice":
      return { type, ...revision(value) };
    case "fetch":
      return { type, known: parseObjects(value.known).map(revision) };
    case "snapshots":
      return {
        type,
        snapshots: parseObjects(value.snapshots).map((snapshot) => ({
          ...revision(snapshot),
          records: parseObjects(snapshot.records).map(record),
        })),
      };
    default:
      return undefined;
  }
}

function revision({ owner, revision }: Record<string, unknown>): Revision {
  if (typeof owner === "string" && typeof revision === "number" && revision >>> 0 === revision) {
    return { owner, revision };
  }
  throw new TypeError("a revision is invalid");
}

function record(value: unknown): ServiceRecord {
  const record = parseRecord(value);
  const [node, ...otherNodes] = record.nodes;
  if (record.name && node?.id && node.address && otherNodes.length === 0) return record;
  throw new TypeError("a record needs a name, and one node with an id and an address");
}

function parseObject(value: unknown): Record<string, unknown> {
  if (isObject(value)) return value;
  throw new TypeError("a user message is not an object");
}

function parseObjects(value: unknown): Record<string, unknown>[] {
  if (Array.isArray(value)) return value.map(parseObject);
  throw new TypeError("a user message lacks a list");
}
