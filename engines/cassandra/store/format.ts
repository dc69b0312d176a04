/**
 * How rows are kept in Cassandra, and the statements for them.
 *
 * A field with an index has two columns, as it may be a text or a number. A writer may not have heard of the newest, so each
 * row says in `indexed` how many fields its writer knew. Rows with fewer are searched by their value, until they are repaired.
 *
 * @module
 */

import type { DbCondition, DbValue } from "../../../os/store/db.ts";
import { comparable, rankOf, rowOf } from "../../../os/store/memory_search.ts";
import { utf8 } from "../../../runtime/util/bytes.ts";
import { fnv1a64 } from "../../../runtime/util/fnv.ts";
import type { Statement } from "./client.ts";

/** Cassandra's limit for the name of a table. */
const MAX_NAME = 48;
/** Cassandra warns of larger texts in an index, in bytes. */
const MAX_TEXT = 1_024;
const PLAIN = /^[a-z\d]+(_[a-z\d]+)*$/;

/** A table of muon. */
export interface Owner {
  /** Its namespace; `""`: none. */
  readonly namespace: string;
  /** Its name. */
  readonly table: string;
}

/** Returns the name of a table in Cassandra: `muon_orders`, `muon_staging__orders`, or one that ends with a hash. */
export function nameOf({ namespace, table }: Owner): string {
  const name = `muon_${namespace && `${namespace}__`}${table}`.replace(/\W/g, "_").toLowerCase();
  if (PLAIN.test(table) && name.length <= MAX_NAME) return name;
  return `${name.slice(0, MAX_NAME - 19)}___${fnv1a64(utf8(`${namespace}/${table}`))}`;
}

/** The reverse of {@link nameOf}. Returns `undefined` for other tables, and `"unknown"` if the comment was changed. */
export function ownerOf(name: string, comment: string): Owner | "unknown" | undefined {
  const isHashed = /^muon_\w*___[\da-f]{16}$/.test(name);
  const [whole, namespace = "", table = ""] =
    (isHashed ? /^muon (.*?)\/(.*)$/.exec(comment) : /^muon_(?:(\w+)__)?(\w+)$/.exec(name)) ?? [];
  const owner = { namespace: namespace.replaceAll("_", "-"), table };
  if (whole !== undefined && nameOf(owner) === name) return owner;
  return isHashed ? "unknown" : undefined;
}

/** Returns the statement that creates a table. */
export function creation(keyspace: string, owner: Owner): string {
  const name = `"${keyspace}".${nameOf(owner)}`;
  // Two nodes that create a table at the same time would give it two ids, and lose the rows of one.
  const id = [name, `${name}.`].map((text) => fnv1a64(utf8(text))).join("")
    .replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
  return `CREATE TABLE IF NOT EXISTS ${name} (key text PRIMARY KEY, value blob, revision bigint, indexed int) ` +
    `WITH ID = ${id} AND comment = 'muon ${owner.namespace}/${owner.table}'`;
}

/** Returns the columns of a field, without quotes. */
export function columnsOf(field: string): readonly [text: string, number: string] {
  return [`${field}_text`, `${field}_number`];
}

/** Returns the fields that have columns. */
export function fieldsIn(columns: readonly string[]): string[] {
  return columns.flatMap((column) => /^(\w+)_text$/.exec(column)?.[1] ?? [])
    .filter((field) => columns.includes(columnsOf(field)[1])).sort();
}

/** Returns the cells of a value. A missing one is -Infinity, and a text that cannot be indexed is Infinity. */
function cellsOf(value: DbValue): readonly [text: string | null, number: number | null] {
  const fits = typeof value === "string" && value !== "" && utf8(value).length <= MAX_TEXT;
  return fits ? [value, null] : [null, rankOf(value) + 0];
}

/** Returns the assignments that keep the indexes of a row current. */
export function indexCells(value: Uint8Array, fields: readonly string[]): Required<Statement> {
  const row = fields.length === 0 ? undefined : rowOf(value);
  return [
    ["indexed", ...fields.flatMap(columnsOf)].map((column) => `"${column}" = ?`).join(", "),
    [fields.length, ...fields.flatMap((field) => cellsOf(comparable(row?.[field])))],
  ];
}

/** A part of a `WHERE`, and the values of its markers. */
export type Restriction = readonly [cql: string, ...values: unknown[]];

/**
 * Returns the searches that together find all rows that match, and maybe others. Cassandra has no `OR`, so each value of the
 * shortest list is a search, and other lists are left out.
 */
export function searchesOf(where: readonly DbCondition[]): Restriction[][] {
  const choices = new Map<string, Restriction[]>();
  for (const condition of where) {
    const { field } = condition;
    const [text, number] = columnsOf(field);
    if ("in" in condition) {
      const cells = [...new Set(condition.in)].map(cellsOf);
      choices.set(
        field,
        cells.map(([one, other]) => [`"${one === null ? number : text}" = ?`, one ?? other]),
      );
    } else if (!choices.has(field)) {
      const ends = [condition.from, condition.to ?? Infinity].map((end) => Number(end) + 0);
      choices.set(field, ends[0]! > ends[1]! ? [] : [[`"${number}" >= ? AND "${number}" <= ?`, ...ends]]);
    }
  }
  // Sorted, so that the same fields share a prepared statement.
  const all = [...choices.keys()].sort().map((field) => choices.get(field)!);
  const single = all.filter((one) => one.length === 1).flat();
  const [shortest] = all.filter((one) => one.length !== 1).sort((a, b) => a.length - b.length);
  return shortest?.map((one) => [...single, one]) ?? [single];
}

/** Returns the statement that reads the rows of a table, in the order of their tokens. */
export function selection(table: string, restrictions: readonly Restriction[]): Statement {
  const where = restrictions.map(([cql]) => cql).join(" AND ");
  return [
    `SELECT key, value, revision, TTL(value) AS ttl FROM ${table}${where && ` WHERE ${where}`}`,
    restrictions.flatMap(([, ...values]) => values),
  ];
}
