/**
 * The record that a restore into a Worker stores about itself, so that the same command can finish the restore even if
 * the source has changed. The record is a separate entry that no release copies or counts, because the object's own
 * marker of an unfinished restore has a fixed stored format.
 *
 * @module
 */

import type { Kv } from "../../../os/store/kv.ts";
import type { LiveStore } from "../../../os/store/driver.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { checkFormat } from "../../../runtime/base/model/stored_format.ts";
import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import { PROBE_KEY_PREFIX, type TransferOptions } from "../transfer.ts";

const RESTORE_RECORD_KEY = `${PROBE_KEY_PREFIX}restore`;

/** A restore or a copy that has begun. */
export interface RestoreRecord {
  /**
   * The ids of the attempts whose entries the store may contain. The record is valid only if the id of the store's
   * unfinished restore is among them.
   */
  readonly ids: readonly string[];
  /** A hash of the source's name and of the selected buckets. */
  readonly origin: string;
  /** How the last attempt treats the entries that already exist in the target. */
  readonly existing: TransferOptions["existing"];
  /**
   * The revision at which the restore began. The attempts wrote all the entries with a higher revision, and no others.
   * @default {they have written none}
   */
  readonly since?: number | undefined;
}

/** Access to the restore record in a store. */
export interface StoredRestoreRecord {
  /** The record that the store had when it was first read. */
  readonly initialRecord: RestoreRecord | undefined;
  /**
   * Replaces the record, and returns its revision. From then on, the writes of earlier attempts fail, including those
   * that are still in flight.
   *
   * @throws {MuonError} `aborted`, if another restore has replaced the record.
   */
  save(record: RestoreRecord): Promise<number>;
  /** Removes the record after the restore has ended. Never fails, because a leftover record does no harm. */
  remove(): Promise<void>;
}

/** Reads a store's restore record. */
export async function readRestoreRecord(
  { kv, live }: { readonly kv: Kv; readonly live: LiveStore },
  { signal }: TransferOptions,
): Promise<StoredRestoreRecord> {
  const entry = await kv.get(RESTORE_RECORD_KEY, { signal });
  const foundRecord = entry && JSON.parse(text(entry.value));
  checkFormat("the record of a restore", foundRecord?.format);
  let revision = entry?.revision ?? 0;
  return {
    initialRecord: foundRecord,
    async save(record) {
      const value = utf8(JSON.stringify({ format: 1, ...record }));
      const savedRevision = await kv.commit([{ key: RESTORE_RECORD_KEY, value, revision }], { signal });
      if (savedRevision === undefined) {
        throw new MuonError("aborted", "Another restore has written to the store meanwhile", {
          id: "muon.kv",
        });
      }
      live.fence({ key: RESTORE_RECORD_KEY, revision: savedRevision });
      return revision = savedRevision;
    },
    remove: () =>
      kv.commit([{ key: RESTORE_RECORD_KEY, value: null, revision }], { signal }).then(() => {}, () => {}),
  };
}
