/**
 * What muon adds to memberlist's wire. A member's meta is `6d 75 01` and the revision of its records, as 32 bits. A user
 * message is `6d 75 01` and JSON, compressed with LZW.
 *
 * @module
 */

import { isObject, parseRecord, type ServiceRecord } from "../../model/record/record.ts";
import { concat, hasAt, text, utf8 } from "../../util/bytes.ts";
import { compress, decompress } from "./wire/lzw.ts";

const PREFIX = Uint8Array.of(0x6d, 0x75, 1);

/** The records of one member at one time. */
export interface Revision {
  /** Name of the member. */
  readonly owner: string;
  /** Number of changes that it has made. */
  readonly revision: number;
}

/** All records of a member. Each has one node. */
export interface Snapshot extends Revision {
  /** The records. */
  readonly records: readonly ServiceRecord[];
}

/** The step to a revision from the one before. A `notice` has no content: the receiver fetches a snapshot. */
export type Change =
  & Revision
  & Readonly<{ type: "put"; record: ServiceRecord } | { type: "delete"; key: string } | { type: "notice" }>;

/** Changes travel in datagrams. `fetch` is a request on a stream, and `snapshots` its response. */
export type RecordMessage =
  | Change
  | Readonly<{ type: "fetch"; known: readonly Revision[] }>
  | Readonly<{ type: "snapshots"; snapshots: readonly Snapshot[] }>;

/**
 * Returns the meta of a member whose records have this revision.
 *
 * @param lendsPort Whether it has the port of its host's seed without having asked for it. Earlier releases ignore that byte.
 */
export function metaOf(revision: number, lendsPort: boolean = false): Uint8Array {
  const bytes = [revision >> 24, revision >> 16, revision >> 8, revision];
  return Uint8Array.of(...PREFIX, ...bytes, ...lendsPort ? [1] : []);
}

/** Whether another member of its host may take the seed's port when this member has ended. */
export function lendsPort(member: { readonly meta: Uint8Array }): boolean {
  return revisionOf(member) !== undefined && member.meta[PREFIX.length + 4] === 1;
}

/** Returns the revision in a member's meta; `undefined` if the member does not run muon. */
export function revisionOf({ meta }: { readonly meta: Uint8Array }): number | undefined {
  if (meta.length < 7 || !hasAt(meta, 0, PREFIX, PREFIX.length)) return undefined;
  return new DataView(meta.buffer, meta.byteOffset).getUint32(PREFIX.length);
}

/** Encodes a user message. */
export function pack(message: RecordMessage): Uint8Array {
  return concat([PREFIX, compress(utf8(JSON.stringify(message)))]);
}

/**
 * Decodes a user message.
 *
 * @param limit Largest JSON, in bytes.
 * @returns `undefined` if it belongs to another program, or to a later version of muon.
 * @throws {Error} If it is invalid.
 */
export function unpack(data: Uint8Array, limit: number): RecordMessage | undefined {
  if (!hasAt(data, 0, PREFIX, PREFIX.length)) return undefined;
  const value = object(JSON.parse(text(decompress(data.subarray(PREFIX.length), limit))));
  const { type } = value;
  switch (type) {
    case "put":
      return { type, ...revision(value), record: record(value.record) };
    case "delete":
      return { type, ...revision(value), key: String(value.key) };
    case "notice":
      return { type, ...revision(value) };
    case "fetch":
      return { type, known: objects(value.known).map(revision) };
    case "snapshots":
      return {
        type,
        snapshots: objects(value.snapshots).map((it) => ({
          ...revision(it),
          records: objects(it.records).map(record),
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
  const [node, ...more] = record.nodes;
  if (record.name && node?.id && node.address && more.length === 0) return record;
  throw new TypeError("a record needs a name, and one node with an id and an address");
}

function object(value: unknown): Record<string, unknown> {
  if (isObject(value)) return value;
  throw new TypeError("a user message is not an object");
}

function objects(value: unknown): Record<string, unknown>[] {
  if (Array.isArray(value)) return value.map(object);
  throw new TypeError("a user message lacks a list");
}
