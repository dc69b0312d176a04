/**
 * The indexes of the store `sqlite`.
 *
 * `CREATE INDEX` reads the whole file, and no process can write meanwhile, not even to renew a lock. So in a large
 * file, an index is a separate table, which is filled in many short transactions. Triggers keep it up to date,
 * whichever release of muon writes. The index of a list is always such a table, with a row for each item. So is a
 * compound index, because SQLite can seek to a cursor position only on real columns.
 *
 * @module
 */

import type { SqlRunner } from "../../../runtime/base/system/database.ts";
import { compoundFieldsOf } from "../../../os/store/search.ts";
import { listFieldOf } from "../../../os/store/names.ts";
import { fieldExpressionsOf, keyInTableSql, type SqlSearchDialect } from "../../../os/store/sql.ts";

/** If a file has more than this many entries, a new index is built as a separate table. */
const LARGE_FILE_ENTRIES = 5_000;
/** The number of rows that one transaction adds to an index table. */
const ROWS_PER_TRANSACTION = 1_000;

const JSON_TEXT_SQL = "CAST(value AS TEXT)";
/** The SQL expression for an item of a list, as stores compare it. */
const ITEM_SQL = "(CASE item.type WHEN 'text' THEN item.atom ELSE item.atom + 0.0 END)";

/**
 * The SQL dialect of SQLite, which sorts numbers before strings. `null` becomes minus infinity, and integers become
 * doubles, as in JavaScript.
 */
export const SQLITE_DIALECT: SqlSearchDialect = {
  field: (name) => [
    `(CASE WHEN NOT json_valid(${JSON_TEXT_SQL}) THEN -9e999
      WHEN json_type(${JSON_TEXT_SQL},'$.${name}') = 'text' THEN json_extract(${JSON_TEXT_SQL},'$.${name}')
      WHEN json_type(${JSON_TEXT_SQL},'$.${name}') IN ('integer','real','true','false') THEN json_extract(${JSON_TEXT_SQL},'$.${name}') + 0.0
      ELSE -9e999 END)`,
  ],
  value: (value) => [value ?? -Infinity],
  has: ({ field, item }, bind) =>
    `EXISTS (SELECT 1 FROM ${listItemsSql("kv", field)} AND ${ITEM_SQL} = ${bind(item)})`,
  placeholder: () => "?",
  among: ([field], values, bind) => amongSql(field!, bind(JSON.stringify(values))),
};

/**
 * Returns the SQL condition that a field has one of the values of a list. The list is passed as one JSON parameter,
 * because a statement in a Durable Object may have only 100 parameters.
 */
export function amongSql(field: string, placeholder: string): string {
  return `${field} IN (SELECT coalesce(${ITEM_SQL}, -9e999) FROM json_each(${placeholder}) AS item)`;
}

/** Returns the SQL expression for a field of a named row, such as `new` or `old` in a trigger. */
export function rowFieldSql(row: string, field: string): string {
  return fieldExpressionsOf(SQLITE_DIALECT, field)[0]!.replaceAll(
    JSON_TEXT_SQL,
    `CAST(${row}.value AS TEXT)`,
  );
}

/**
 * Returns the SQL after `FROM` that reads each {@link ITEM_SQL} of a list. The integer test excludes objects, because
 * only the items of a list have numbers as keys.
 */
function listItemsSql(row: string, listField: string): string {
  const jsonSql = `CAST(${row}.value AS TEXT)`;
  return `json_each(CASE WHEN json_valid(${jsonSql}) THEN ${jsonSql} END, '$.${listField}') AS item
    WHERE typeof(item.key) = 'integer' AND item.atom IS NOT NULL`;
}

/** The SQL fragments for reading one index. */
export interface SqliteIndex {
  /** The SQL expression for the indexed field. */
  readonly field: string;
  /** The SQL after `FROM` that provides the field and `key`. */
  readonly from: string;
}

/** Looks up the completely built indexes of a table. It reads the file's catalog once, on first use. */
export class TableIndexes {
  readonly #database: SqlRunner;
  readonly #table: string;
  #cachedNames: readonly string[] | undefined;

  constructor(database: SqlRunner, table: string) {
    this.#database = database;
    this.#table = table;
  }

  /** Returns the index of a field, or the compound index with a name such as `customer,at`. */
  of(field: string): SqliteIndex | undefined {
    const name = indexNameOf(this.#table, field);
    if (this.#indexNames.includes(name)) {
      return { field: fieldExpressionsOf(SQLITE_DIALECT, field)[0]!, from: `kv INDEXED BY "${name}"` };
    }
    if (!this.#indexNames.includes(`${name}/rows`) || nextKeyToIndex(this.#database, name) !== undefined) {
      return undefined;
    }
    return { field: "field", from: `"${name}/rows"` };
  }

  /** Returns the fields of each compound index. */
  compound(): (readonly string[])[] {
    return this.#indexNames.flatMap((name) => {
      const [, , index, kind] = name.replaceAll("^", "").split("/");
      const fields = kind === "rows" ? compoundFieldsOf(index) : undefined;
      return fields !== undefined && this.of(index!) !== undefined ? [fields] : [];
    });
  }

  get #indexNames(): readonly string[] {
    const prefix = indexNameOf(this.#table, "");
    // The upper bound ends in `0`, which is the character after `/`.
    return this.#cachedNames ??= this.#database.prepare(
      "SELECT name FROM sqlite_master WHERE name > ? AND name < ?",
    )
      .all(prefix, `${prefix.slice(0, -1)}0`).map(({ name }) => String(name));
  }
}

/** Returns the index of a field, or `undefined` if it has no completely built index. */
export function findIndex(database: SqlRunner, table: string, field: string): SqliteIndex | undefined {
  return new TableIndexes(database, table).of(field);
}

/** Returns the names of the columns that a compound index has before `field`: one for each of its fields but the last. */
export function leadingColumnNames(fields: readonly unknown[]): string[] {
  return fields.map((_, position) => `equal${position}`);
}

/**
 * Builds an index, or the next part of it. Must run in a transaction. Any process can continue a build that another has
 * begun.
 *
 * @returns Whether the index is complete.
 */
export function buildIndex(database: SqlRunner, table: string, field: string): boolean {
  if (findIndex(database, table, field) !== undefined) return true;
  const name = indexNameOf(table, field);
  const [listField, fields] = [listFieldOf(field), compoundFieldsOf(field)];
  const expression = listField === undefined
    ? (fields ?? [field]).flatMap((part) => fieldExpressionsOf(SQLITE_DIALECT, part)).join()
    : ITEM_SQL;
  database.exec("CREATE TABLE IF NOT EXISTS indexing(name TEXT PRIMARY KEY, next TEXT NOT NULL)");
  const startKey = nextKeyToIndex(database, name);
  if (startKey === undefined) {
    const isSmallFile = listField === undefined &&
      database.prepare(`SELECT 1 FROM kv LIMIT 1 OFFSET ${LARGE_FILE_ENTRIES}`).get() === undefined;
    database.exec(
      isSmallFile && fields === undefined
        ? `CREATE INDEX "${name}" ON kv(${expression}, key) WHERE ${keyInTableSql(table)}`
        : createIndexTableSql(name, table, field),
    );
    // In a small file, also complete a compound index within this transaction.
    while (isSmallFile && fields !== undefined && !buildIndex(database, table, field));
    return isSmallFile;
  }
  const endKey = `${table}0`;
  const next = database.prepare(
    `SELECT key FROM kv WHERE key>=? AND key<? ORDER BY key LIMIT 1 OFFSET ${ROWS_PER_TRANSACTION}`,
  )
    .get(startKey, endKey)?.key;
  const rows = listField === undefined ? "kv WHERE" : `kv, ${listItemsSql("kv", listField)} AND`;
  database.prepare(
    `INSERT OR IGNORE INTO "${name}/rows" SELECT ${expression}, kv.key FROM ${rows} kv.key>=? AND kv.key<?`,
  )
    .run(startKey, next ?? endKey);
  if (next === undefined) database.prepare("DELETE FROM indexing WHERE name=?").run(name);
  else database.prepare("UPDATE indexing SET next=? WHERE name=?").run(next, name);
  return next === undefined;
}

/**
 * Drops the indexes that are separate tables. That is needed after `kv` was dropped, because they then still have their
 * rows, but have lost their triggers.
 */
export function dropIndexTables(database: SqlRunner): void {
  const tables = database.prepare(
    "SELECT name FROM sqlite_master WHERE type='table' AND name GLOB 'kv/*/rows'",
  );
  for (const { name } of tables.all()) database.exec(`DROP TABLE "${name}"`);
  database.exec("DROP TABLE IF EXISTS indexing");
}

/** Returns the statements that create an empty index table, with its triggers. */
function createIndexTableSql(name: string, table: string, field: string): string {
  const listField = listFieldOf(field);
  const whenClauseOf = (row: "old" | "new") => `WHEN ${row}.key >= '${table}/' AND ${row}.key < '${table}0'`;
  const fields = compoundFieldsOf(field) ?? [field];
  const columns = [...leadingColumnNames(fields.slice(1)), "field"];
  const valuesIn = (row: "old" | "new"): string[] => fields.map((part) => rowFieldSql(row, part));
  const [addedRowsSql, removedRowsCondition] = listField === undefined
    ? [
      `VALUES(${valuesIn("new").join()}, new.key)`,
      valuesIn("old").map((value, position) => `${columns[position]} = ${value}`).join(" AND "),
    ]
    : [
      `SELECT DISTINCT ${ITEM_SQL}, new.key FROM ${listItemsSql("new", listField)}`,
      `field IN (SELECT ${ITEM_SQL} FROM ${listItemsSql("old", listField)})`,
    ];
  const add = `INSERT INTO "${name}/rows" ${addedRowsSql};`;
  const deleteSql = `DELETE FROM "${name}/rows" WHERE ${removedRowsCondition} AND key = old.key;`;
  const columnDefinitions = columns.map((column) => `${column} NOT NULL`).join(", ");
  return `CREATE TABLE "${name}/rows"(${columnDefinitions}, key TEXT NOT NULL, PRIMARY KEY(${columns.join()}, key)) WITHOUT ROWID;
    CREATE TRIGGER "${name}/insert" AFTER INSERT ON kv ${whenClauseOf("new")} BEGIN ${add} END;
    CREATE TRIGGER "${name}/update" AFTER UPDATE OF value ON kv ${
    whenClauseOf("new")
  } BEGIN ${deleteSql} ${add} END;
    CREATE TRIGGER "${name}/delete" AFTER DELETE ON kv ${whenClauseOf("old")} BEGIN ${deleteSql} END;
    INSERT INTO indexing VALUES('${name}', '${table}/')`;
}

/** Returns the next key to add to an index that is being built, or `undefined` if no build is in progress. */
function nextKeyToIndex(database: SqlRunner, name: string): string | undefined {
  return database.prepare("SELECT next FROM indexing WHERE name=?").get(name)?.next as string | undefined;
}

/**
 * Returns the SQL name of an index. Each capital letter gets a `^`, because SQLite ignores the case of names, and muon
 * does not.
 */
export function indexNameOf(table: string, field: string): string {
  return `kv/${table}/${field}`.replace(/[A-Z]/g, "^$&");
}
