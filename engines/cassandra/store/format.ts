/**
 * How muon's rows are stored in Cassandra, and the statements that read and write them.
 *
 * An indexed field has two columns, because its value may be a text or a number. A writer may not know the newest index
 * yet, so each row stores in `indexed` how many indexed fields its writer knew. Until a row with a lower count is
 * repaired, queries read it and test its stored value instead of using the indexes.
 *
 * @module
 */

import type { DbCondition, DbValue } from "../../../os/store/db.ts";
import { parseRow, sortRankOf, toDbValue } from "../../../os/store/search.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { fnv1a64 } from "../../../runtime/base/util/fnv.ts";
import type { Statement } from "./client.ts";

/** The maximum length of a table name in Cassandra. */
const MAX_NAME_LENGTH = 48;
/** The maximum size of an indexed text, in bytes. Cassandra warns of larger texts in an index. */
const MAX_INDEXED_TEXT_BYTES = 1_024;
const PLAIN_TABLE_NAME = /^[a-z\d]+(_[a-z\d]+)*$/;

/** Identifies a table of muon, by namespace and name. */
export interface TableIdentity {
  /** The namespace of the table, or `""` for none. */
  readonly namespace: string;
  /** The name of the table in muon. */
  readonly table: string;
}

/**
 * Returns the name that a table has in Cassandra, such as `muon_orders` or `muon_staging__orders`. A name that is too
 * long or has special characters ends with a hash.
 */
export function cassandraTableNameOf({ namespace, table }: TableIdentity): string {
  const plainTableName = `muon_${namespace && `${namespace}__`}${table}`.replace(/\W/g, "_").toLowerCase();
  if (PLAIN_TABLE_NAME.test(table) && plainTableName.length <= MAX_NAME_LENGTH) return plainTableName;
  return `${plainTableName.slice(0, MAX_NAME_LENGTH - 19)}___${fnv1a64(utf8(`${namespace}/${table}`))}`;
}

/**
 * The reverse of {@link cassandraTableNameOf}. Returns `undefined` for a table that is not muon's. Returns `"unknown"` for a hashed
 * name if the table's comment, which holds the full name, was changed.
 */
export function tableIdentityOf(name: string, comment: string): TableIdentity | "unknown" | undefined {
  const isHashed = /^muon_\w*___[\da-f]{16}$/.test(name);
  const [wholeMatch, namespace = "", table = ""] =
    (isHashed ? /^muon (.*?)\/(.*)$/.exec(comment) : /^muon_(?:(\w+)__)?(\w+)$/.exec(name)) ?? [];
  const identity = { namespace: namespace.replaceAll("_", "-"), table };
  if (wholeMatch !== undefined && cassandraTableNameOf(identity) === name) return identity;
  return isHashed ? "unknown" : undefined;
}

/** Returns the statement that creates a table. */
export function createTableStatement(keyspace: string, identity: TableIdentity): string {
  const qualifiedTableName = `"${keyspace}".${cassandraTableNameOf(identity)}`;
  // Derive the table's id from its name. Otherwise, two nodes that create the table at the same time would give it two
  // ids, and the rows under one id would be lost.
  const id = [qualifiedTableName, `${qualifiedTableName}.`].map((text) => fnv1a64(utf8(text))).join("")
    .replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
  return `CREATE TABLE IF NOT EXISTS ${qualifiedTableName} (key text PRIMARY KEY, value blob, revision bigint, indexed int) ` +
    `WITH ID = ${id} AND comment = 'muon ${identity.namespace}/${identity.table}'`;
}

/** Returns the names of the two index columns of a field, without quotes. */
export function indexColumnsOf(field: string): readonly [text: string, number: string] {
  return [`${field}_text`, `${field}_number`];
}

/** Returns the fields that have both of their index columns among `columns`, sorted. */
export function indexedFieldsIn(columns: readonly string[]): string[] {
  return columns.flatMap((column): string | never[] => /^(\w+)_text$/.exec(column)?.[1] ?? [])
    .filter((field) => columns.includes(indexColumnsOf(field)[1])).sort();
}

/**
 * Returns the text cell and the number cell that index a value. The number cell is -Infinity for a missing value, and
 * Infinity for a text that cannot be indexed.
 */
function indexCellsOf(value: DbValue): readonly [text: string | null, number: number | null] {
  const isIndexableText = typeof value === "string" && value !== "" &&
    utf8(value).length <= MAX_INDEXED_TEXT_BYTES;
  return isIndexableText ? [value, null] : [null, sortRankOf(value) + 0];
}

/** Returns the `SET` assignments, and their values, that update the index columns of a row. */
export function indexAssignments(value: Uint8Array, fields: readonly string[]): Required<Statement> {
  const row = fields.length === 0 ? undefined : parseRow(value);
  return [
    ["indexed", ...fields.flatMap(indexColumnsOf)].map((column) => `"${column}" = ?`).join(", "),
    [fields.length, ...fields.flatMap((field) => indexCellsOf(toDbValue(row?.[field])))],
  ];
}

/** A condition of a `WHERE` clause, and the values of its `?` placeholders. */
export type Restriction = readonly [cql: string, ...values: unknown[]];

/**
 * Returns the searches that together find all matching rows, and possibly other rows too. Cassandra has no `OR`, so
 * each value of the shortest `in` list becomes a search of its own, and other lists with several values are ignored.
 */
export function searchesOf(where: readonly DbCondition[]): Restriction[][] {
  const restrictionsByField = new Map<string, Restriction[]>();
  for (const condition of where) {
    const { field } = condition;
    const [textColumn, numberColumn] = indexColumnsOf(field);
    if ("in" in condition) {
      const cells = [...new Set(condition.in)].map(indexCellsOf);
      restrictionsByField.set(
        field,
        cells.map((
          [textCell, numberCell],
        ) => [`"${textCell === null ? numberColumn : textColumn}" = ?`, textCell ?? numberCell]),
      );
    } else if (!restrictionsByField.has(field)) {
      const bounds = [condition.from, condition.to ?? Infinity].map((end) => Number(end) + 0);
      restrictionsByField.set(
        field,
        bounds[0]! > bounds[1]! ? [] : [[`"${numberColumn}" >= ? AND "${numberColumn}" <= ?`, ...bounds]],
      );
    }
  }
  // Sort the fields, so that queries on the same fields share a prepared statement.
  const alternativesPerField = [...restrictionsByField.keys()].sort().map((field) =>
    restrictionsByField.get(field)!
  );
  const commonRestrictions = alternativesPerField.filter((alternatives) => alternatives.length === 1).flat();
  const [shortestAlternatives] = alternativesPerField.filter((alternatives) => alternatives.length !== 1)
    .sort((a, b) => a.length - b.length);
  return shortestAlternatives?.map((restriction) => [...commonRestrictions, restriction]) ??
    [commonRestrictions];
}

/** Returns the statement that reads the rows of a table, in the order of their tokens. */
export function selectStatement(table: string, restrictions: readonly Restriction[]): Statement {
  const whereClause = restrictions.map(([cql]) => cql).join(" AND ");
  return [
    `SELECT key, value, revision, TTL(value) AS ttl FROM ${table}${whereClause && ` WHERE ${whereClause}`}`,
    restrictions.flatMap(([, ...values]) => values),
  ];
}
