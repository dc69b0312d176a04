/**
 * The indexes of several fields in the store `postgres`: their definition, and the statements that read their ranges.
 *
 * A field is one expression, because the server computes the expressions of `ORDER BY` for each row that it returns. An entry
 * of an index must fit into a third of a page, so the end of a long text is replaced by the text's hash. Equal texts are still
 * found, but texts that agree in their first bytes are in no order.
 *
 * @module
 */

import type { IndexPlan } from "../../../os/store/compound_index.ts";
import type { DbFilter, DbQuery, DbValue } from "../../../os/store/db.ts";
import type { KvEntry } from "../../../os/store/kv.ts";
import { MAX_INDEXED } from "../../../os/store/long_texts.ts";
import { fieldOf } from "../../../os/store/memory_search.ts";
import { isName } from "../../../os/store/names.ts";
import { sortableText } from "../../../os/store/sortable.ts";
import { toHex, utf8 } from "../../../runtime/util/bytes.ts";
import { sha256 } from "../../../runtime/util/sha256.ts";
import type { Source } from "./index_walk.ts";
import { ALIVE, withinBytes } from "./sql.ts";

/** How many bytes of a text an index keeps: of a field that is only compared for equality, and of the last field. */
const KEPT = { equal: 256, last: MAX_INDEXED } as const;
/** Sorts after all values. */
const HIGHEST = utf8("t");

type RunStatement<Row> = (sql: string, parameters: readonly unknown[]) => Promise<readonly Row[]>;

/** Returns the statement that creates the function of these indexes. It gives the bytes of {@link sortable}. `schema` is quoted. */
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

/** Returns what follows the name of the table in `CREATE INDEX`. `schema` is quoted. */
export function compoundDefinition(table: string, fields: readonly string[], schema: string): string {
  const columns = expressionsOf(fields).map((expression) => `${schema}.${expression}`);
  return `(${columns.join()}, key) WHERE value IS NOT NULL AND ${predicateOf(table, fields)}`;
}

/** Whether an index has the whole value of its last field, and so has that value in order. */
export function isWhole(value: DbValue): boolean {
  // UTF-8 has at most 3 bytes for each character of JavaScript.
  return typeof value !== "string" || 3 * value.length <= KEPT.last || utf8(value).length <= KEPT.last;
}

/** Whether a page that was read in the order of an index is in the order of its query. */
export function isInOrder(page: readonly KvEntry[], { order }: DbQuery): boolean {
  return order === undefined ||
    page.every((entry) => entry.value.length <= KEPT.last || isWhole(fieldOf(entry, order.field)));
}

/**
 * Returns a page of an exact plan. The texts of its statements depend on no value, so they can be prepared.
 *
 * A running sum of bytes costs the server a tenth more. So the first statement leaves out the values that are larger than their
 * share of the page, and only then does a second statement read as many rows as fit.
 */
export async function readPage<Row extends { readonly value: Uint8Array | null }>(
  run: RunStatement<Row>,
  plan: IndexPlan,
  query: DbQuery,
): Promise<readonly Row[]> {
  const { offset = 0, limit, bytes = Number.MAX_SAFE_INTEGER } = query;
  const source = sourceOf(plan, query);
  const next = source.parameters.length + 1;
  const size = `$${next + 2}::bigint` as const;
  // If the planner expected fewer rows than a limit, it would collect and sort them all.
  const walk = source.select((select) => `${select} LIMIT (SELECT $${next}::bigint)`);
  const from = `FROM (${walk}) walk OFFSET $${next + 1}::bigint`;
  const parameters = [...source.parameters, Math.min(offset + limit, Number.MAX_SAFE_INTEGER), offset];
  const small = await run(
    `SELECT key, CASE WHEN octet_length(value) <= ${size} THEN value END AS value, revision ${from}`,
    [...parameters, Math.floor(bytes / Math.max(1, limit))],
  );
  if (small.every(({ value }) => value !== null)) return small;
  return await run(withinBytes(`SELECT key, value, revision ${from}`, size), [...parameters, bytes]);
}

/** Returns the rows of a plan's ranges that are alive: in the order of the query, if the plan is ordered. */
export function sourceOf(
  { fields, ranges, isOrdered, descending }: IndexPlan,
  { table, order }: DbFilter & Partial<DbQuery>,
): Source {
  const expressions = expressionsOf(fields);
  const last = expressions.pop()!;
  const [beyond, upTo, direction] = descending ? ["<", ">=", " DESC"] : [">", "<=", ""];
  const [start, end] = descending ? [HIGHEST, utf8("")] : [utf8(""), HIGHEST];
  const bounds = ranges.map((range) => [
    range.afterKey ?? (descending ? `${table}0` : ""),
    range.first === undefined ? start : sortable(range.first, KEPT.last),
    range.last === undefined ? end : sortable(range.last, KEPT.last),
    ...range.equal.map((value) => sortable(value, KEPT.equal)),
  ]);
  /** `bound` returns the SQL for an item of `bounds`. */
  const walk = (bound: (at: number, type: string) => string): string =>
    `SELECT muon_kv.*${isOrdered ? `, ${last} AS sorted` : ""} FROM muon_kv WHERE ${ALIVE} AND ${
      predicateOf(table, fields)
    }
      AND ${expressions.map((expression, at) => `${expression} = ${bound(3 + at, "bytea")}`).join(" AND ")}
      AND (${last}, key) ${beyond} (${bound(1, "bytea")}, ${bound(0, "text")}) AND ${last} ${upTo} ${
      bound(2, "bytea")
    }
      ${isOrdered ? `ORDER BY sorted${direction}, key${direction}` : ""}`;
  if (bounds.length === 1) {
    return { select: (limit) => limit(walk((at, type) => `$${at + 1}::${type}`)), parameters: bounds[0]! };
  }
  const merge = order === undefined ? "ORDER BY key" : `ORDER BY sorted${direction}, key${direction}`;
  const listed = bounds.map((all) => all.map((one) => typeof one === "string" ? one : `\\x${toHex(one)}`));
  return {
    // `OFFSET 0` keeps the planner from turning the join around.
    select: (limit) =>
      limit(`SELECT one.* FROM json_array_elements($1::text::json) AS listed(bounds),
        LATERAL (${limit(walk((at, type) => `(listed.bounds ->> ${at})::${type}`))} OFFSET 0) one
        ${isOrdered ? merge : ""}`),
    parameters: [JSON.stringify(listed)],
  };
}

function expressionsOf(fields: readonly string[]): string[] {
  return fields.map((field, at) =>
    `muon_kv_sortable(value, '${field}', ${at === fields.length - 1 ? KEPT.last : KEPT.equal})`
  );
}

/**
 * Returns the condition for the rows of a table, in a form that only this index has. The planner has no statistics for these
 * indexes. With a range of keys, it might choose the primary key or another index of the table, and keep that plan.
 */
function predicateOf(table: string, fields: readonly string[]): string {
  if (!isName(table)) throw new TypeError(`Invalid name of a table: ${JSON.stringify(table)}`);
  return `left(key, ${table.length + 1}) || '${fields.join()}' = '${table}/${fields.join()}'`;
}

/** Returns what an index has for a value. */
function sortable(value: DbValue, kept: number): Uint8Array {
  const bytes = utf8(sortableText(value));
  if (bytes.length <= 1 + kept) return bytes;
  return Uint8Array.of(...bytes.subarray(0, 1 + kept), ...sha256(bytes.subarray(1)));
}
