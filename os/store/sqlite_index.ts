/**
 * The indexes of the store `sqlite`.
 *
 * `CREATE INDEX` reads the whole file, and no process can write meanwhile, not even to renew a lock. So in a large file,
 * an index is a table of its own, which is filled in many short transactions. Triggers keep it up to date, whichever
 * release of muon writes. The index of a list is always such a table, with a row for each item. So is an index of several
 * fields, because SQLite seeks to a cursor only among real columns.
 *
 * @module
 */

import type { SqlRunner } from "../../runtime/system/database.ts";
import { compoundOf } from "./compound_index.ts";
import { listOf } from "./names.ts";
import { columnsOf, type Dialect, inTable } from "./sql_search.ts";

/** Number of entries in a file from which an index is a table. */
const LARGE = 5_000;
/** Number of rows that one transaction adds to such a table. */
const SLICE = 1_000;

const JSON_TEXT = "CAST(value AS TEXT)";
/** An item of a list, as stores compare it. */
const ITEM = "(CASE item.type WHEN 'text' THEN item.atom ELSE item.atom + 0.0 END)";

/** SQLite sorts numbers before texts. `null` becomes minus infinity, and integers become doubles, as in JavaScript. */
export const DIALECT: Dialect = {
  field: (name) => [
    `(CASE WHEN NOT json_valid(${JSON_TEXT}) THEN -9e999
      WHEN json_type(${JSON_TEXT},'$.${name}') = 'text' THEN json_extract(${JSON_TEXT},'$.${name}')
      WHEN json_type(${JSON_TEXT},'$.${name}') IN ('integer','real','true','false') THEN json_extract(${JSON_TEXT},'$.${name}') + 0.0
      ELSE -9e999 END)`,
  ],
  value: (value) => [value ?? -Infinity],
  has: ({ field, item }, bind) =>
    `EXISTS (SELECT 1 FROM ${itemsIn("kv", field)} AND ${ITEM} = ${bind(item)})`,
  placeholder: () => "?",
  among: ([field], values, bind) => amongSql(field!, bind(JSON.stringify(values))),
};

/**
 * Returns the condition that a field has one of the values of a list. The list is one parameter with its JSON, because a
 * statement in a Durable Object may have only 100 parameters.
 */
export function amongSql(field: string, placeholder: string): string {
  return `${field} IN (SELECT coalesce(${ITEM}, -9e999) FROM json_each(${placeholder}) AS item)`;
}

/** Returns the expression of a field in a row that has a name, as in a trigger. */
export function fieldIn(row: string, field: string): string {
  return columnsOf(DIALECT, field)[0]!.replaceAll(JSON_TEXT, `CAST(${row}.value AS TEXT)`);
}

/** Returns what follows `FROM` to read each {@link ITEM} of a list. Only the parts of a list have numbers as keys. */
function itemsIn(row: string, list: string): string {
  const json = `CAST(${row}.value AS TEXT)`;
  return `json_each(CASE WHEN json_valid(${json}) THEN ${json} END, '$.${list}') AS item
    WHERE typeof(item.key) = 'integer' AND item.atom IS NOT NULL`;
}

/** How to read an index. */
export interface Index {
  /** Its expression for the field. */
  readonly field: string;
  /** What follows `FROM` to read the field and `key`. */
  readonly from: string;
}

/** The complete indexes of a table. It reads the file's catalog once, when it is first asked. */
export class TableIndexes {
  readonly #database: SqlRunner;
  readonly #table: string;
  #found: readonly string[] | undefined;

  constructor(database: SqlRunner, table: string) {
    this.#database = database;
    this.#table = table;
  }

  /** Returns the index of a field, or of several fields that are written as `customer,at`. */
  of(field: string): Index | undefined {
    const name = nameOf(this.#table, field);
    if (this.#names.includes(name)) {
      return { field: columnsOf(DIALECT, field)[0]!, from: `kv INDEXED BY "${name}"` };
    }
    if (!this.#names.includes(`${name}/rows`) || progressOf(this.#database, name) !== undefined) {
      return undefined;
    }
    return { field: "field", from: `"${name}/rows"` };
  }

  /** Returns the fields of each index that has several. */
  compound(): (readonly string[])[] {
    return this.#names.flatMap((name) => {
      const [, , index, kind] = name.replaceAll("^", "").split("/");
      const fields = kind === "rows" ? compoundOf(index) : undefined;
      return fields !== undefined && this.of(index!) !== undefined ? [fields] : [];
    });
  }

  get #names(): readonly string[] {
    const prefix = nameOf(this.#table, "");
    // `0` follows `/`.
    return this.#found ??= this.#database.prepare(
      "SELECT name FROM sqlite_master WHERE name > ? AND name < ?",
    )
      .all(prefix, `${prefix.slice(0, -1)}0`).map(({ name }) => String(name));
  }
}

/** Returns the index of a field, or `undefined` if it has none that is complete. */
export function findIndex(database: SqlRunner, table: string, field: string): Index | undefined {
  return new TableIndexes(database, table).of(field);
}

/** Returns the columns that an index has before `field`, for all of its fields but the last. */
export function equalColumns(fields: readonly unknown[]): string[] {
  return fields.map((_, at) => `equal${at}`);
}

/**
 * Builds an index, or the next part of it. Must run in a transaction. Any process can continue what another has begun.
 *
 * @returns Whether the index is complete.
 */
export function buildIndex(database: SqlRunner, table: string, field: string): boolean {
  if (findIndex(database, table, field) !== undefined) return true;
  const name = nameOf(table, field);
  const [list, fields] = [listOf(field), compoundOf(field)];
  const expression = list === undefined
    ? (fields ?? [field]).flatMap((part) => columnsOf(DIALECT, part)).join()
    : ITEM;
  database.exec("CREATE TABLE IF NOT EXISTS indexing(name TEXT PRIMARY KEY, next TEXT NOT NULL)");
  const from = progressOf(database, name);
  if (from === undefined) {
    const small = list === undefined &&
      database.prepare(`SELECT 1 FROM kv LIMIT 1 OFFSET ${LARGE}`).get() === undefined;
    database.exec(
      small && fields === undefined
        ? `CREATE INDEX "${name}" ON kv(${expression}, key) WHERE ${inTable(table)}`
        : asTable(name, table, field),
    );
    // In a small file, one transaction completes an index of several fields, too.
    while (small && fields !== undefined && !buildIndex(database, table, field));
    return small;
  }
  const end = `${table}0`;
  const next = database.prepare(
    `SELECT key FROM kv WHERE key>=? AND key<? ORDER BY key LIMIT 1 OFFSET ${SLICE}`,
  )
    .get(from, end)?.key;
  const rows = list === undefined ? "kv WHERE" : `kv, ${itemsIn("kv", list)} AND`;
  database.prepare(
    `INSERT OR IGNORE INTO "${name}/rows" SELECT ${expression}, kv.key FROM ${rows} kv.key>=? AND kv.key<?`,
  )
    .run(from, next ?? end);
  if (next === undefined) database.prepare("DELETE FROM indexing WHERE name=?").run(name);
  else database.prepare("UPDATE indexing SET next=? WHERE name=?").run(next, name);
  return next === undefined;
}

/** Drops the indexes that are tables. If `kv` is dropped, they keep their rows and lose their triggers. */
export function dropIndexTables(database: SqlRunner): void {
  const tables = database.prepare(
    "SELECT name FROM sqlite_master WHERE type='table' AND name GLOB 'kv/*/rows'",
  );
  for (const { name } of tables.all()) database.exec(`DROP TABLE "${name}"`);
  database.exec("DROP TABLE IF EXISTS indexing");
}

/** Returns the statements that create an empty index as a table. */
function asTable(name: string, table: string, field: string): string {
  const list = listOf(field);
  const when = (row: "old" | "new") => `WHEN ${row}.key >= '${table}/' AND ${row}.key < '${table}0'`;
  const fields = compoundOf(field) ?? [field];
  const columns = [...equalColumns(fields.slice(1)), "field"];
  const valuesIn = (row: "old" | "new"): string[] => fields.map((part) => fieldIn(row, part));
  const [added, removed] = list === undefined
    ? [
      `VALUES(${valuesIn("new").join()}, new.key)`,
      valuesIn("old").map((value, at) => `${columns[at]} = ${value}`).join(" AND "),
    ]
    : [
      `SELECT DISTINCT ${ITEM}, new.key FROM ${itemsIn("new", list)}`,
      `field IN (SELECT ${ITEM} FROM ${itemsIn("old", list)})`,
    ];
  const add = `INSERT INTO "${name}/rows" ${added};`;
  const remove = `DELETE FROM "${name}/rows" WHERE ${removed} AND key = old.key;`;
  const definitions = columns.map((column) => `${column} NOT NULL`).join(", ");
  return `CREATE TABLE "${name}/rows"(${definitions}, key TEXT NOT NULL, PRIMARY KEY(${columns.join()}, key)) WITHOUT ROWID;
    CREATE TRIGGER "${name}/insert" AFTER INSERT ON kv ${when("new")} BEGIN ${add} END;
    CREATE TRIGGER "${name}/update" AFTER UPDATE OF value ON kv ${when("new")} BEGIN ${remove} ${add} END;
    CREATE TRIGGER "${name}/delete" AFTER DELETE ON kv ${when("old")} BEGIN ${remove} END;
    INSERT INTO indexing VALUES('${name}', '${table}/')`;
}

/** Returns the next key to add to an index that is being built. */
function progressOf(database: SqlRunner, name: string): string | undefined {
  return database.prepare("SELECT next FROM indexing WHERE name=?").get(name)?.next as string | undefined;
}

/** Returns the name of an index. SQLite ignores the case of names, and muon does not. */
export function nameOf(table: string, field: string): string {
  return `kv/${table}/${field}`.replace(/[A-Z]/g, "^$&");
}
