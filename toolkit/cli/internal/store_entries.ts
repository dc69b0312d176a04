/**
 * The actions of `muon store` that show data: `buckets`, `get` and `find`. They create no store and no index.
 *
 * @module
 */

import type { Mesh } from "../../../mod.ts";
import { databases } from "../../../os/db/databases.ts";
import { TableCore } from "../../../os/db/table.ts";
import type { Entry } from "../../../os/kv/bucket_types.ts";
import { type Store, stores } from "../../../os/kv/stores.ts";
import { checkName, fullKeyOf } from "../../../os/store/names.ts";
import { type AnyQuery, compileQuery } from "../../../os/store/search.ts";
import { isStoredDate } from "../../../runtime/base/schema/json_input.ts";
import type { StandardSchemaV1 } from "../../../runtime/base/schema/schema.ts";
import type { OpenedStores } from "../../store/opened_stores.ts";
import { countEntriesByBucket, type OpenStore, type TransferContext } from "../../store/transfer.ts";
import { checked, CommandError, type Io, wrongUse } from "../command.ts";
import { writeNote } from "./errors.ts";
import { readInput } from "../input.ts";
import { jsonLine, jsonText, printJson } from "../view/json.ts";
import { sanitize } from "../view/style.ts";
import { formatTable } from "../view/table.ts";
import { shell } from "../../shell.ts";

/** Number of rows that `find` prints if the query has no limit. */
const DEFAULT_ROW_LIMIT = 20;
const BUCKETS_COMMAND = "muon store buckets";

const PASS_THROUGH_SCHEMA: StandardSchemaV1 = {
  "~standard": { version: 1, vendor: "muon", validate: (value) => ({ value }) },
};

/** The stores that the command's flags have chosen. */
export interface ChosenStores {
  readonly mesh: Mesh;
  readonly openedStores: OpenedStores;
  readonly namespace: string;
}

/** Prints the buckets and tables of some stores, each with its number of entries. */
export async function printBuckets(
  io: Io,
  openStores: readonly OpenStore[],
  context: TransferContext,
): Promise<0> {
  const bucketCounts: { readonly bucket: string; readonly entries: number; readonly store: string }[] = [];
  for (const store of openStores) {
    const countsByBucket = await countEntriesByBucket(store, context);
    if (countsByBucket.size === 0) {
      context.note(`${store.url} has no entries: check its address and namespace`);
    }
    for (const bucket of [...countsByBucket.keys()].sort()) {
      bucketCounts.push({ bucket, entries: countsByBucket.get(bucket)!, store: store.url });
    }
  }
  const tableRows = bucketCounts.map((
    { bucket, entries: entryCount, store: storeUrl },
  ) => [bucket, String(entryCount), storeUrl]);
  if (io.json) printJson(io, bucketCounts);
  else if (tableRows.length > 0) {
    io.out(formatTable(["BUCKET", { title: "ENTRIES", right: true }, "STORE"], tableRows, { io }));
  }
  return 0;
}

/** Prints the value of one entry. */
export async function printEntry(
  io: Io,
  [bucketName = "", key = ""]: readonly string[],
  chosenStores: ChosenStores,
): Promise<0> {
  await checked(() => fullKeyOf(bucketName, key), shell`muon store find ${bucketName}`);
  const entry = await (await openTable(bucketName, chosenStores)).entry(key);
  if (entry === undefined) {
    throw new CommandError(`${bucketName} has no entry ${key}`, {
      status: "not_found",
      next: shell`muon store find ${bucketName}`,
    });
  }
  io.out(`${io.json ? jsonLine(entry) : jsonText(entry.value)}\n`);
  return 0;
}

/** Prints a line for each row that matches a query, which is JSON or pairs such as `team=red`. */
export async function printRows(
  io: Io,
  [tableName = "", ...queryArgs]: readonly string[],
  chosenStores: ChosenStores,
): Promise<0> {
  const queryInput = await readInput(queryArgs, { io });
  const query = (/^\w+:?=/.test(queryArgs[0] ?? "") ? { where: queryInput } : queryInput ?? {}) as AnyQuery;
  compileQuery(tableName, query);
  const { limit = DEFAULT_ROW_LIMIT, ...queryWithoutLimit } = query;
  const tableCore = await openTable(tableName, chosenStores);
  // Use `list` if the query has no conditions, because a store that cannot search can still list a bucket.
  const matchingEntries: AsyncIterable<Entry<unknown>> = Object.keys(queryWithoutLimit).length === 0
    ? tableCore.list()
    : (await withDateFields(tableCore, { name: tableName, query })).find({
      ...queryWithoutLimit,
      limit: query.limit ?? DEFAULT_ROW_LIMIT + 1,
    });
  let rowCount = 0;
  for await (const row of matchingEntries) {
    io.signal.throwIfAborted();
    if (++rowCount > limit) break;
    io.out(`${io.json ? jsonLine(row) : `${sanitize(row.key)}  ${jsonLine(row.value)}`}\n`);
  }
  if (rowCount === 0) {
    writeNote(
      io,
      "No row matches",
      "check the names and types of the fields: n=1 is a string, and n:=1 a number",
    );
  }
  if (rowCount > limit && query.limit === undefined) {
    writeNote(
      io,
      `These are the first ${DEFAULT_ROW_LIMIT} rows`,
      `write a query with a limit, as in '{"limit":1000}'`,
    );
  }
  return 0;
}

/**
 * Returns a table that treats the date fields of a query as dates. The command knows no schema, so a field counts as a
 * date if a row has a value there in muon's stored date format.
 */
async function withDateFields(
  tableCore: TableCore,
  { name: tableName, query }: { readonly name: string; readonly query: AnyQuery },
): Promise<TableCore> {
  const possibleDateFields = new Set<string>();
  compileQuery(tableName, query, {
    mayBeDate: () => false,
    isDate: (fieldName) => (possibleDateFields.add(fieldName), false),
  });
  const dateSchemaByField: Record<string, unknown> = {};
  for (const fieldName of possibleDateFields) {
    const dateRangeFilter = { [fieldName]: { from: "0000", to: "9999-13" } };
    for await (const { value } of tableCore.find({ where: dateRangeFilter, limit: 1 })) {
      if (isStoredDate(Object(value)[fieldName])) dateSchemaByField[fieldName] = { "x-type": "Date" };
    }
  }
  // Declare the date fields only in the output schema, so that the rows are printed as they are stored.
  const jsonSchema = { input: () => ({}), output: () => ({ properties: dateSchemaByField }) };
  const schema = { "~standard": { ...PASS_THROUGH_SCHEMA["~standard"], jsonSchema } };
  return new TableCore({ ...tableCore.binding().options, schema, index: [], indexed: true });
}

/**
 * Opens a table or bucket by name. The command knows no declarations, so it looks for the name in the store of `--db`,
 * and then in the store of `--kv`.
 */
async function openTable(
  tableOrBucketName: string,
  { mesh, openedStores, namespace }: ChosenStores,
): Promise<TableCore> {
  await checked(() => checkName("bucket", tableOrBucketName), BUCKETS_COMMAND);
  if (/^muon\./i.test(tableOrBucketName)) {
    throw wrongUse(
      `${tableOrBucketName} belongs to muon, and is not shown, because it may have keys, tokens or secret settings`,
      "muon config, muon events and muon workflows show such data",
    );
  }
  const searchedUrls = new Set<string>();
  for (const storesByName of [mesh.use(databases), mesh.use(stores)]) {
    const { url, isCreated, canList } = await openedStores.inspect(
      storesByName.urlOf(tableOrBucketName),
      namespace,
    );
    searchedUrls.add(url);
    if (!isCreated) continue;
    const store = storesByName.of(tableOrBucketName);
    store.leaveEvents();
    if (canList && !await hasBucket(store, tableOrBucketName)) continue;
    return new TableCore({
      name: tableOrBucketName,
      schema: PASS_THROUGH_SCHEMA,
      index: [],
      indexed: true,
      hasCallersValues: true,
      store,
      locks: store,
    });
  }
  throw new CommandError(`${tableOrBucketName} has no entries in ${[...searchedUrls].join(" or ")}`, {
    status: "not_found",
    next: BUCKETS_COMMAND,
  });
}

async function hasBucket(store: Store, bucketName: string): Promise<boolean> {
  for await (const _ of store.list(`${bucketName}/`, { limit: 1 })) return true;
  return false;
}
