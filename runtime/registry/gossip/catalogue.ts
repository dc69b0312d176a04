/**
 * The service records of all members, with limits on their size.
 *
 * @module
 */

import type { ServiceRecord } from "../../base/model/record/record.ts";
import { compare } from "../../base/model/record/record_set.ts";
import { utf8 } from "../../base/util/bytes.ts";
import type { RecordSnapshot } from "./record_messages.ts";

/**
 * Size limits for records, in bytes of JSON: for the records of one member, and for the records of all other members
 * together.
 */
export const RECORD_LIMITS = { member: 1024 * 1024, all: 64 * 1024 * 1024 };
/** Minimum size that is counted for a record, in bytes. It accounts for the objects that hold the record. */
const MIN_RECORD_BYTES = 512;

/** A snapshot, and its size in bytes. */
export type StoredSnapshot = RecordSnapshot & { readonly size: number };

/** Stores one snapshot for each member. */
export class Catalogue {
  readonly #ownName: string;
  readonly #snapshotsByOwner = new Map<string, StoredSnapshot>();
  /** The owner of each record, by service. */
  readonly #ownersByService = new Map<string, Map<ServiceRecord, string>>();
  readonly #sizesByRecord = new WeakMap<ServiceRecord, number>();
  readonly #onChanged: (service: string) => void;
  #otherMembersBytes = 0;

  /**
   * @param self Name of this member.
   * @param changed Called when the records of a service may have changed.
   */
  constructor(self: string, changed: (service: string) => void) {
    this.#ownName = self;
    this.#onChanged = changed;
  }

  /** Returns the stored snapshot of a member. For an unknown member, returns revision 0 with no records. */
  get(owner: string): StoredSnapshot {
    return this.#snapshotsByOwner.get(owner) ?? { owner, revision: 0, records: [], size: 0 };
  }

  /** Returns the records of a service with their owners, sorted by owner. */
  recordsOf(service: string): [record: ServiceRecord, owner: string][] {
    return [...this.#ownersByService.get(service) ?? []].sort((a, b) => compare(a[1], b[1]));
  }

  /** Replaces the records of a member. @throws {RangeError} If the records are too large. In that case nothing changes. */
  set({ owner, revision, records: newRecords }: RecordSnapshot): void {
    const oldSnapshot = this.get(owner);
    const records = newRecords.map((record) =>
      this.#sizesByRecord.has(record) ? record : this.#prepareRecord(record)
    );
    const size = records.reduce((sum, record) => sum + this.#sizesByRecord.get(record)!, 0);
    if (size > RECORD_LIMITS.member) {
      throw new RangeError(
        `The gossip registry holds ${RECORD_LIMITS.member} bytes of records for one process: these have ${size}`,
      );
    }
    if (owner !== this.#ownName) {
      if (this.#otherMembersBytes + size - oldSnapshot.size > RECORD_LIMITS.all) {
        throw new RangeError(
          `The gossip registry holds ${RECORD_LIMITS.all} bytes of records, and is full: use etcd or NATS`,
        );
      }
      this.#otherMembersBytes += size - oldSnapshot.size;
    }
    this.#snapshotsByOwner.set(owner, { owner, revision, records, size });
    const addedRecords = new Set(records);
    for (const record of oldSnapshot.records) {
      if (addedRecords.delete(record)) continue;
      const owners = this.#ownersByService.get(record.name)!;
      owners.delete(record);
      if (owners.size === 0) this.#ownersByService.delete(record.name);
      this.#onChanged(record.name);
    }
    for (const record of addedRecords) {
      this.#ownersByService.set(
        record.name,
        (this.#ownersByService.get(record.name) ?? new Map()).set(record, owner),
      );
      this.#onChanged(record.name);
    }
  }

  /** Forgets a member. */
  delete(owner: string): void {
    this.set({ owner, revision: 0, records: [] });
    this.#snapshotsByOwner.delete(owner);
  }

  /**
   * Prepares a record for storage, and measures its size. Endpoints are the largest part of a record, so nodes of the
   * same version share one list of endpoints if their lists are equal.
   */
  #prepareRecord(record: ServiceRecord): ServiceRecord {
    let { endpoints } = record;
    for (const otherRecord of this.#ownersByService.get(record.name)?.keys() ?? []) {
      if (otherRecord.version !== record.version) continue;
      if (JSON.stringify(otherRecord.endpoints) === JSON.stringify(endpoints)) {
        endpoints = otherRecord.endpoints;
      }
      break;
    }
    const preparedRecord = { ...record, endpoints };
    this.#sizesByRecord.set(preparedRecord, Math.max(MIN_RECORD_BYTES, utf8(JSON.stringify(record)).length));
    return preparedRecord;
  }
}
