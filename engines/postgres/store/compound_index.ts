/**
 * The compound indexes of the `postgres` store: their definition, and the statements that read their ranges.
 *
 * Each field is indexed as a single expression, because the server computes the expressions of `ORDER BY` for each row
 * that it returns. An index entry must fit into a third of a page, so the end of a long text is replaced by the text's
 * hash. Equal texts are still found, but long texts with the same beginning are not sorted correctly.
 *
 * @module
 */

import { fieldValueOf, type IndexPlan } from "../../../os/store/search.ts";
import type { DbFilter, DbQuery, DbValue } from "../../../os/store/db.ts";
import type { KvEntry } from "../../../os/store/kv.ts";
import { MAX_INDEXED_BYTES, sortableText } from "../../../os/store/sql.ts";
import { isName } from "../../../os/store/names.ts";
import { toHex, utf8 } from "../../../runtime/base/util/bytes.ts";
import { sha256 } from "../../../runtime/base/util/sha256.ts";
import type { RowSource } from "./index_walk.ts";
import { IS_ALIVE_SQL, withinBytes } from "./sql.ts";

/**
 * How many bytes of a text an index stores. `equal` applies to the fields that are only compared for equality, and
 * `last` to the last field.
 */
const INDEXED_BYTES = { equal: 256, last: MAX_INDEXED_BYTES } as const;
/** An upper bound that sorts after all encoded values. */
const AFTER_ALL_VALUES = utf8("t");

type RunStatement<Row> = (sql: string, parameters: readonly unknown[]) => Promise<readonly Row[]>;

/**
 * Returns the statement that creates the SQL function that compound indexes use. The function returns the same bytes as
 * {@link toSortableBytes}. `schema` must be quoted.
 */
export function sortableFunctionSql(schema: string): string {
  return [
    `CREATE OR REPLACE FUNCTION ${schema}.muon_kv_sortable(value bytea, field text, kept int) RETURNS bytea`,
    "LANGUAGE plpgsql IMMUTABLE AS $$ DECLARE part jsonb; bytes bytea; bits bigint; BEGIN",
    "part := convert_from(value, 'UTF8')::jsonb -> field;",
    "IF jsonb_typeof(part) = 'string' THEN bytes := convert_to(part #>> '{}', 'UTF8');",
    "RETURN 's'::bytea || CASE WHEN length(bytes) > kept THEN substr(bytes, 1, kept) || sha256(bytes) ELSE bytes END; END IF;",
    "bits := ('x' || encode(float8send(CASE jsonb_typeof(part) WHEN 'number' THEN part::float8",
    "WHEN 'boolean' THEN part::boolean::int END), 'hex'))::bit(64)::bigint;",
    "RETURN coalesce(convert_to('n' || lpad(to_hex(CASE WHEN bits < 0 THEN ~bits ELSE bits | (1::bigint << 63) END), 16, '0'),",
    "'UTF8'), '');",
    "EXCEPTION WHEN data_exception OR program_limit_exceeded THEN RETURN ''; END $$",
  ].join(" ");
}

/** Returns the part of `CREATE INDEX` that follows the table's name. `schema` must be quoted. */
export function compoundIndexDefinition(table: string, fields: readonly string[], schema: string): string {
  const columns = indexExpressionsOf(fields).map((expression) => `${schema}.${expression}`);
  return `(${columns.join()}, key) WHERE value IS NOT NULL AND ${tablePredicateSqlOf(table, fields)}`;
}

/** Whether a value of an index's last field is short enough to be stored whole, so that the index sorts it correctly. */
export function isFullyIndexed(value: DbValue): boolean {
  // UTF-8 needs at most 3 bytes for each UTF-16 code unit.
  return typeof value !== "string" || 3 * value.length <= INDEXED_BYTES.last ||
    utf8(value).length <= INDEXED_BYTES.last;
}

/**
 * Whether a page that was read in index order is certain to be in the query's order, because none of its sort values
 * was truncated.
 */
export function isInOrder(page: readonly KvEntry[], { order }: DbQuery): boolean {
  return order === undefined ||
    page.every((entry) =>
      entry.value.length <= INDEXED_BYTES.last || isFullyIndexed(fieldValueOf(entry, order.field))
    );
}

/**
 * Reads a page with a plan whose index decides all conditions. The SQL text does not depend on any value, so the
 * statements can be prepared.
 *
 * The first statement omits each value that is larger than its share of the page. Only if there is such a value, a
 * second statement reads as many rows as fit. That statement needs a running sum of bytes, which costs the server a
 * tenth more.
 */
export async function readPage<Row extends { readonly value: Uint8Array | null }>(
  run: RunStatement<Row>,
  plan: IndexPlan,
  query: DbQuery,
): Promise<readonly Row[]> {
  const { offset = 0, limit, bytes = Number.MAX_SAFE_INTEGER } = query;
  const rowSource = sourceOf(plan, query);
  const nextParameterNumber = rowSource.parameters.length + 1;
  const size = `$${nextParameterNumber + 2}::bigint` as const;
  // Hide the limit in a subquery. If the planner expected fewer rows than the limit, it would collect and sort them
  // all.
  const scanSql = rowSource.select((select) => `${select} LIMIT (SELECT $${nextParameterNumber}::bigint)`);
  const fromClause = `FROM (${scanSql}) walk OFFSET $${nextParameterNumber + 1}::bigint`;
  const parameters = [...rowSource.parameters, Math.min(offset + limit, Number.MAX_SAFE_INTEGER), offset];
  const rowsWithSmallValues = await run(
    `SELECT key, CASE WHEN octet_length(value) <= ${size} THEN value END AS value, revision ${fromClause}`,
    [...parameters, Math.floor(bytes / Math.max(1, limit))],
  );
  if (rowsWithSmallValues.every(({ value }) => value !== null)) return rowsWithSmallValues;
  return await run(withinBytes(`SELECT key, value, revision ${fromClause}`, size), [...parameters, bytes]);
}

/**
 * Returns the source that reads the live rows in a plan's ranges. If the plan is ordered, the rows are in the order of
 * the query.
 */
export function sourceOf(
  { fields, ranges, isOrdered, descending }: IndexPlan,
  { table, order }: DbFilter & Partial<DbQuery>,
): RowSource {
  const expressions = indexExpressionsOf(fields);
  const lastExpression = expressions.pop()!;
  const [beyondOperator, upToOperator, direction] = descending ? ["<", ">=", " DESC"] : [">", "<=", ""];
  const [startBound, endBound] = descending ? [AFTER_ALL_VALUES, utf8("")] : [utf8(""), AFTER_ALL_VALUES];
  const bounds = ranges.map((range) => [
    range.afterKey ?? (descending ? `${table}0` : ""),
    range.first === undefined ? startBound : toSortableBytes(range.first, INDEXED_BYTES.last),
    range.last === undefined ? endBound : toSortableBytes(range.last, INDEXED_BYTES.last),
    ...range.equal.map((value) => toSortableBytes(value, INDEXED_BYTES.equal)),
  ]);
  /** Returns the `SELECT` for one range. `bound` returns the SQL for an item of that range's `bounds`. */
  const scanSqlOf = (bound: (index: number, type: string) => string): string =>
    `SELECT muon_kv.*${
      isOrdered ? `, ${lastExpression} AS sorted` : ""
    } FROM muon_kv WHERE ${IS_ALIVE_SQL} AND ${tablePredicateSqlOf(table, fields)}
      AND ${
      expressions.map((expression, index) => `${expression} = ${bound(3 + index, "bytea")}`).join(" AND ")
    }
      AND (${lastExpression}, key) ${beyondOperator} (${bound(1, "bytea")}, ${
      bound(0, "text")
    }) AND ${lastExpression} ${upToOperator} ${bound(2, "bytea")}
      ${isOrdered ? `ORDER BY sorted${direction}, key${direction}` : ""}`;
  if (bounds.length === 1) {
    return {
      select: (limit) => limit(scanSqlOf((index, type) => `$${index + 1}::${type}`)),
      parameters: bounds[0]!,
    };
  }
  const mergeOrderSql = order === undefined ? "ORDER BY key" : `ORDER BY sorted${direction}, key${direction}`;
  const encodedBounds = bounds.map((rangeBounds) =>
    rangeBounds.map((item) => typeof item === "string" ? item : `\\x${toHex(item)}`)
  );
  return {
    // `OFFSET 0` keeps the planner from reversing the order of the join.
    select: (limit) =>
      limit(`SELECT one.* FROM json_array_elements($1::text::json) AS listed(bounds),
        LATERAL (${limit(scanSqlOf((index, type) => `(listed.bounds ->> ${index})::${type}`))} OFFSET 0) one
        ${isOrdered ? mergeOrderSql : ""}`),
    parameters: [JSON.stringify(encodedBounds)],
  };
}

function indexExpressionsOf(fields: readonly string[]): string[] {
  return fields.map((field, index) =>
    `muon_kv_sortable(value, '${field}', ${
      index === fields.length - 1 ? INDEXED_BYTES.last : INDEXED_BYTES.equal
    })`
  );
}

/**
 * Returns the condition that selects the rows of a table, written so that it matches only this partial index. The
 * planner has no statistics for these indexes. Given a range of keys instead, it might choose the primary key or
 * another index of the table, and cache that plan.
 */
function tablePredicateSqlOf(table: string, fields: readonly string[]): string {
  if (!isName(table)) throw new TypeError(`Invalid name of a table: ${JSON.stringify(table)}`);
  return `left(key, ${table.length + 1}) || '${fields.join()}' = '${table}/${fields.join()}'`;
}

/**
 * Returns the bytes that an index stores for a value. A text longer than `maxBytes` is truncated, and its hash is
 * appended.
 */
function toSortableBytes(value: DbValue, maxBytes: number): Uint8Array {
  const bytes = utf8(sortableText(value));
  if (bytes.length <= 1 + maxBytes) return bytes;
  return Uint8Array.of(...bytes.subarray(0, 1 + maxBytes), ...sha256(bytes.subarray(1)));
}
