/**
 * What a restore into a Worker notes about itself, so that the same command can finish it although the source has changed.
 * It is an entry that no release copies or counts, because the object's own mark must stay as earlier releases expect it.
 *
 * @module
 */

import type { Kv } from "../../os/store/kv.ts";
import type { LiveStore } from "../../os/store/live_store.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { checkFormat } from "../../runtime/model/stored_format.ts";
import { text, utf8 } from "../../runtime/util/bytes.ts";
import { PROBES, type TransferOptions } from "./transfer.ts";

const KEY = `${PROBES}restore`;

/** A restore or a copy that has begun. */
export interface RestoreRecord {
  /** The ids of the attempts whose entries the store may have. The record counts only if the mark is among them. */
  readonly ids: readonly string[];
  /** A hash of the source's name and of the chosen buckets. */
  readonly origin: string;
  /** What the last attempt does with the target's entries. */
  readonly existing: TransferOptions["existing"];
  /** The attempts have written all entries with a higher revision, and no others. @default {they have written none} */
  readonly since?: number | undefined;
}

/** The record in a store. */
export interface StoredRecord {
  /** What the store had at first. */
  readonly found: RestoreRecord | undefined;
  /**
   * Replaces the record, and returns its revision. From then on, the writes of earlier attempts fail, also those that are
   * still on their way.
   *
   * @throws {MuonError} `aborted`, if another restore has replaced it.
   */
  save(record: RestoreRecord): Promise<number>;
  /** Removes the record after the end of the restore. A record that stays does no harm, so this never fails. */
  remove(): Promise<void>;
}

/** Reads the record of a store. */
export async function readRecord(
  { kv, live }: { readonly kv: Kv; readonly live: LiveStore },
  { signal }: TransferOptions,
): Promise<StoredRecord> {
  const entry = await kv.get(KEY, { signal });
  const found = entry && JSON.parse(text(entry.value));
  checkFormat("the record of a restore", found?.format);
  let revision = entry?.revision ?? 0;
  return {
    found,
    async save(record) {
      const value = utf8(JSON.stringify({ format: 1, ...record }));
      const saved = await kv.commit([{ key: KEY, value, revision }], { signal });
      if (saved === undefined) {
        throw new MuonError("aborted", "Another restore has written to the store meanwhile", {
          id: "muon.kv",
        });
      }
      live.fence({ key: KEY, revision: saved });
      return revision = saved;
    },
    remove: () => kv.commit([{ key: KEY, value: null, revision }], { signal }).then(() => {}, () => {}),
  };
}
