/**
 * Checks and recreates the unique fields of tables during a restore or a copy.
 *
 * @module
 */

import { createHash } from "node:crypto";
import type { Db, DbField } from "../../os/store/db.ts";
import { bucketOf, type Kv, type KvEntry } from "../../os/store/kv.ts";
import { fieldValueOf, notUniqueError, notUniqueField } from "../../os/store/search.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import type {
  OpenStore,
  TransferContext,
  TransferOptions,
  TransferSource,
} from "./internal/transfer_types.ts";
import { shell } from "../shell.ts";

/** Returns the unique fields of a store. */
export async function uniqueFieldsOf(kv: Kv & Partial<Db>): Promise<readonly DbField[]> {
  return await kv.listUnique?.() ?? [];
}

/**
 * Checks that a transfer would leave no duplicate in a field that is unique in the source or the target. Holds the keys
 * of one table in memory at a time.
 *
 * A source that is not a snapshot may violate its own unique constraint. It then passes this check if the target lacks
 * that constraint: {@link addUniqueFields} reports the duplicates later, and no row is lost.
 *
 * @returns The keys of the target's rows that must be deleted first, because the source gives one of their values to
 * another row. The transfer would overwrite or delete each of these rows anyway.
 * @throws {MuonError} `failed_precondition`, with the keys of the duplicates.
 */
export async function checkUniqueFields(
  source: TransferSource,
  target: OpenStore,
  options: TransferOptions,
): Promise<ReadonlySet<string>> {
  const uniqueFields = [...await source.unique?.() ?? [], ...await uniqueFieldsOf(target.kv)];
  const conflictingKeys = new Set<string>();
  for (
    const unique of new Map(
      uniqueFields.map((uniqueField) => [`${uniqueField.table}/${uniqueField.field}`, uniqueField]),
    ).values()
  ) {
    if (source.covers?.(`${unique.table}/`) === false) continue;
    for (const key of await checkField(unique, { source, target }, options)) conflictingKeys.add(key);
  }
  return conflictingKeys;
}

/** Makes the unique fields of the source unique in the target, after the entries were written. */
export async function addUniqueFields(
  source: TransferSource,
  target: OpenStore,
  { note }: TransferContext,
): Promise<void> {
  const db: Partial<Db> = target.kv;
  const duplicateErrors: MuonError[] = [];
  for (const { table, field } of await source.unique?.() ?? []) {
    const problem = `${target.url} has all entries, but does not keep ${field} of the table ${table} unique`;
    if (db.addUnique === undefined) note(problem);
    await db.addUnique?.({ table, field }).catch((cause) => {
      const { status, detail } = MuonError.from(cause);
      const error = new MuonError(status, `${problem}. ${detail}`, { id: "muon.db", cause });
      if (notUniqueField(cause) === undefined) throw error;
      duplicateErrors.push(error);
    });
  }
  for (const { detail } of duplicateErrors.slice(1)) note(detail);
  if (duplicateErrors.length > 0) throw duplicateErrors[0];
}

async function checkField(
  { table, field }: DbField,
  { source, target }: { readonly source: TransferSource; readonly target: OpenStore },
  { system: { clock }, existing, signal }: TransferOptions,
): Promise<string[]> {
  /** For the hash of each value of the field, the keys of the rows that will have that value. */
  const keysByValueHash = new Map<string | undefined, string[]>();
  const addKey = (hash: string | undefined, key: string): void => {
    if (keysByValueHash.has(hash)) keysByValueHash.get(hash)!.push(key);
    else if (hash !== undefined) keysByValueHash.set(hash, [key]);
  };
  const writtenKeys = new Set<string>();
  for await (const entry of source.entries()) {
    signal.throwIfAborted();
    if (bucketOf(entry.key) !== table || (entry.expires ?? Infinity) <= clock.wall()) continue;
    writtenKeys.add(entry.key);
    addKey(hashOf(entry, field), entry.key);
  }
  const hasConstraint = (fields: readonly DbField[] = []): boolean =>
    fields.some((unique) => unique.table === table && unique.field === field);
  const violatesOwnConstraint = keysByValueHash.values().some((keys) => keys.length > 1) &&
    hasConstraint(await source.unique?.());
  if (violatesOwnConstraint && !hasConstraint(await uniqueFieldsOf(target.kv))) return [];
  const conflictingKeys: string[] = [];
  for await (const entry of target.kv.list(`${table}/`, { signal })) {
    const hash = hashOf(entry, field);
    if (existing !== "replace" && !writtenKeys.has(entry.key)) addKey(hash, entry.key);
    else if (keysByValueHash.get(hash)?.includes(entry.key) === false) conflictingKeys.push(entry.key);
  }
  const duplicateGroups = [...keysByValueHash.values()].filter((keys) => keys.length > 1);
  if (duplicateGroups.length === 0) return conflictingKeys;
  const { status, detail, id, details } = notUniqueError({ table, field }, duplicateGroups);
  const advice = violatesOwnConstraint
    ? shell`. To write all rows first, run muon store drop_unique ${table} ${field}`
    : "";
  throw new MuonError(status, `${target.url} would get duplicates. ${detail}${advice}`, { id, details });
}

function hashOf(entry: KvEntry, field: string): string | undefined {
  const value = fieldValueOf(entry, field);
  return value === null ? undefined : createHash("sha256").update(JSON.stringify(value)).digest("base64");
}
