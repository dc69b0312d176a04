/**
 * What a restore or a copy does for the unique fields of tables.
 *
 * @module
 */

import { createHash } from "node:crypto";
import type { Db, DbField } from "../../os/store/db.ts";
import { bucketOf, type Kv, type KvEntry } from "../../os/store/kv.ts";
import { fieldOf } from "../../os/store/memory_search.ts";
import { notUniqueError, notUniqueField } from "../../os/store/unique.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import type { OpenStore, Source, TransferContext, TransferOptions } from "./transfer_types.ts";

/** Returns the unique fields of a store. */
export async function uniqueFieldsOf(kv: Kv & Partial<Db>): Promise<readonly DbField[]> {
  return await kv.listUnique?.() ?? [];
}

/**
 * Checks that a transfer leaves no duplicate in a unique field of the source or the target. It keeps the keys of one
 * table in memory at a time. A source that is no snapshot may break its own rule, and then passes if the target lacks
 * that rule: {@link addUniqueFields} reports the duplicates, and no row is lost.
 *
 * @returns The keys of the target's rows that must be deleted first, because the source gives one of their values to
 * another row. The transfer would overwrite or delete each of these rows anyway.
 * @throws {MuonError} `failed_precondition`, with the keys of the duplicates.
 */
export async function checkUniqueFields(
  source: Source,
  target: OpenStore,
  options: TransferOptions,
): Promise<ReadonlySet<string>> {
  const all = [...await source.unique?.() ?? [], ...await uniqueFieldsOf(target.kv)];
  const inTheWay = new Set<string>();
  for (const unique of new Map(all.map((one) => [`${one.table}/${one.field}`, one])).values()) {
    if (source.covers?.(`${unique.table}/`) === false) continue;
    for (const key of await checkField(unique, { source, target }, options)) inTheWay.add(key);
  }
  return inTheWay;
}

/** Makes the unique fields of the source unique in the target, after the entries were written. */
export async function addUniqueFields(
  source: Source,
  target: OpenStore,
  { note }: TransferContext,
): Promise<void> {
  const db: Partial<Db> = target.kv;
  const broken: MuonError[] = [];
  for (const { table, field } of await source.unique?.() ?? []) {
    const problem = `${target.url} has all entries, but does not keep ${field} of the table ${table} unique`;
    if (db.addUnique === undefined) note(problem);
    await db.addUnique?.({ table, field }).catch((cause) => {
      const { status, detail } = MuonError.from(cause);
      const error = new MuonError(status, `${problem}. ${detail}`, { id: "muon.db", cause });
      if (notUniqueField(cause) === undefined) throw error;
      broken.push(error);
    });
  }
  for (const { detail } of broken.slice(1)) note(detail);
  if (broken.length > 0) throw broken[0];
}

async function checkField(
  { table, field }: DbField,
  { source, target }: { readonly source: Source; readonly target: OpenStore },
  { system: { clock }, existing, signal }: TransferOptions,
): Promise<string[]> {
  /** The keys of the rows that will have a value, by its hash. */
  const holders = new Map<string | undefined, string[]>();
  const hold = (hash: string | undefined, key: string): void => {
    if (holders.has(hash)) holders.get(hash)!.push(key);
    else if (hash !== undefined) holders.set(hash, [key]);
  };
  const written = new Set<string>();
  for await (const entry of source.entries()) {
    signal.throwIfAborted();
    if (bucketOf(entry.key) !== table || (entry.expires ?? Infinity) <= clock.wall()) continue;
    written.add(entry.key);
    hold(hashOf(entry, field), entry.key);
  }
  const hasRule = (fields: readonly DbField[] = []): boolean =>
    fields.some((unique) => unique.table === table && unique.field === field);
  const breaksOwnRule = holders.values().some((keys) => keys.length > 1) && hasRule(await source.unique?.());
  if (breaksOwnRule && !hasRule(await uniqueFieldsOf(target.kv))) return [];
  const inTheWay: string[] = [];
  for await (const entry of target.kv.list(`${table}/`, { signal })) {
    const hash = hashOf(entry, field);
    if (existing !== "replace" && !written.has(entry.key)) hold(hash, entry.key);
    else if (holders.get(hash)?.includes(entry.key) === false) inTheWay.push(entry.key);
  }
  const groups = [...holders.values()].filter((keys) => keys.length > 1);
  if (groups.length === 0) return inTheWay;
  const { status, detail, id, details } = notUniqueError({ table, field }, groups);
  const advice = breaksOwnRule
    ? `. To write all rows first, run muon store drop_unique ${table} ${field}`
    : "";
  throw new MuonError(status, `${target.url} would get duplicates. ${detail}${advice}`, { id, details });
}

function hashOf(entry: KvEntry, field: string): string | undefined {
  const value = fieldOf(entry, field);
  return value === null ? undefined : createHash("sha256").update(JSON.stringify(value)).digest("base64");
}
