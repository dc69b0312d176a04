/**
 * The service records of all members, with limits on their size.
 *
 * @module
 */

import type { ServiceRecord } from "../../model/record/record.ts";
import { compare } from "../../model/record/record_set.ts";
import { utf8 } from "../../util/bytes.ts";
import type { Snapshot } from "./record_messages.ts";

/** Most bytes of JSON in the records of one member, and in those of all others together. */
export const RECORD_LIMITS = { member: 1024 * 1024, all: 64 * 1024 * 1024 };
/** A smaller record counts as this many bytes, for the objects that hold it. */
const MIN_SIZE = 512;

/** A snapshot, and its size in bytes. */
export type StoredSnapshot = Snapshot & { readonly size: number };

/** Stores one snapshot for each member. */
export class Catalogue {
  readonly #self: string;
  readonly #snapshots = new Map<string, StoredSnapshot>();
  /** The owner of each record, by service. */
  readonly #services = new Map<string, Map<ServiceRecord, string>>();
  readonly #sizes = new WeakMap<ServiceRecord, number>();
  readonly #changed: (service: string) => void;
  #size = 0;

  /**
   * @param self Name of this member.
   * @param changed Called when the records of a service may have changed.
   */
  constructor(self: string, changed: (service: string) => void) {
    this.#self = self;
    this.#changed = changed;
  }

  /** Returns what is known of a member. Revision 0 has no records. */
  get(owner: string): StoredSnapshot {
    return this.#snapshots.get(owner) ?? { owner, revision: 0, records: [], size: 0 };
  }

  /** Returns the records of a service with their owners, sorted by owner. */
  recordsOf(service: string): [record: ServiceRecord, owner: string][] {
    return [...this.#services.get(service) ?? []].sort((a, b) => compare(a[1], b[1]));
  }

  /** Replaces the records of a member. @throws {RangeError} If they are too large. Nothing changes then. */
  set({ owner, revision, records: given }: Snapshot): void {
    const old = this.get(owner);
    const records = given.map((record) => this.#sizes.has(record) ? record : this.#prepare(record));
    const size = records.reduce((sum, record) => sum + this.#sizes.get(record)!, 0);
    if (size > RECORD_LIMITS.member) {
      throw new RangeError(
        `The gossip registry holds ${RECORD_LIMITS.member} bytes of records for one process: these have ${size}`,
      );
    }
    if (owner !== this.#self) {
      if (this.#size + size - old.size > RECORD_LIMITS.all) {
        throw new RangeError(
          `The gossip registry holds ${RECORD_LIMITS.all} bytes of records, and is full: use etcd or NATS`,
        );
      }
      this.#size += size - old.size;
    }
    this.#snapshots.set(owner, { owner, revision, records, size });
    const added = new Set(records);
    for (const record of old.records) {
      if (added.delete(record)) continue;
      const owners = this.#services.get(record.name)!;
      owners.delete(record);
      if (owners.size === 0) this.#services.delete(record.name);
      this.#changed(record.name);
    }
    for (const record of added) {
      this.#services.set(record.name, (this.#services.get(record.name) ?? new Map()).set(record, owner));
      this.#changed(record.name);
    }
  }

  /** Forgets a member. */
  delete(owner: string): void {
    this.set({ owner, revision: 0, records: [] });
    this.#snapshots.delete(owner);
  }

  /** Measures a record. Endpoints are most of it, so the nodes of a version share theirs if they are equal. */
  #prepare(record: ServiceRecord): ServiceRecord {
    let { endpoints } = record;
    for (const other of this.#services.get(record.name)?.keys() ?? []) {
      if (other.version !== record.version) continue;
      if (JSON.stringify(other.endpoints) === JSON.stringify(endpoints)) endpoints = other.endpoints;
      break;
    }
    const prepared = { ...record, endpoints };
    this.#sizes.set(prepared, Math.max(MIN_SIZE, utf8(JSON.stringify(record)).length));
    return prepared;
  }
}
