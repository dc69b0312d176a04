/**
 * The tables, functions and queries of the `postgres` store.
 *
 * A deleted entry is a row without a value, until it is removed at `expires`. A commit locks only the rows of its keys, so revisions
 * become visible in any order. Watches therefore follow the ids of transactions instead.
 *
 * @module
 */

import { jsonSubstringsOf } from "../../../os/store/driver.ts";
import { sortRankOf } from "../../../os/store/search.ts";
import type { SqlSearchDialect } from "../../../os/store/sql.ts";
import { toHex, utf8 } from "../../../runtime/base/util/bytes.ts";

/** The newest version of the format of the tables and functions. */
export const STORE_FORMAT_VERSION = 2;
/** The notification channel on which each change is announced. The payload is the name of the bucket. */
export const NOTIFY_CHANNEL = "muon_kv";
/** How long a deleted entry is retained for watches, in ms. */
export const TOMBSTONE_RETENTION = 600_000;
/** The maximum number of rows that one sweep removes or marks as deleted. */
export const MAX_SWEPT_ROWS = 1_000;
/**
 * The predicate of each field's partial index. The planner uses such an index only for a statement that repeats this
 * condition.
 */
export const NOT_DELETED_SQL = "value IS NOT NULL";
/** The SQL condition for entries that are neither deleted nor expired. */
export const IS_ALIVE_SQL = "value IS NOT NULL AND (expires IS NULL OR expires > statement_timestamp())";
/**
 * The definitions of the column `written` and of its index. This column holds the id of the transaction
 * that wrote the row.
 */
export const WRITTEN_COLUMN = {
  column: "written bigint",
  index: "(written) WHERE written IS NOT NULL",
} as const;

/**
 * SQL for the total size of the values in all preceding rows of a result. The server knows a value's size without
 * reading the value.
 */
export const BYTES_BEFORE_SQL =
  "coalesce(sum(octet_length(value)) OVER (ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING), 0)";

/**
 * Wraps a query so that it ends with the row at which the values add up to `bytes`, which is a number or an SQL
 * parameter.
 */
export function withinBytes(select: string, bytes: number | `$${number}::bigint` | undefined): string {
  if (bytes === undefined) return select;
  return `SELECT * FROM (SELECT *, ${BYTES_BEFORE_SQL} < ${bytes} AS fits FROM (${select}) found) sized WHERE fits`;
}

/** SQL for the wall clock, in µs since the epoch. */
const NOW_MICROS_SQL = "(extract(epoch FROM clock_timestamp()) * 1000000)::bigint";
/** How far revisions may lag behind the wall clock, in µs. */
const MAX_REVISION_LAG = 100_000;

/** Adds the row of `muon_kv_head`, if it is missing. The format's version is inferred from which functions exist. */
export const ADD_HEAD_ROW_SQL: string = `INSERT INTO muon_kv_head
  SELECT CASE WHEN to_regproc('muon_kv_write') IS NULL THEN 1 ELSE ${STORE_FORMAT_VERSION} END, (SELECT greatest(max(revision), 0) FROM muon_kv)
  WHERE NOT EXISTS (TABLE muon_kv_head)`;

/**
 * Creates the tables of a new store, and the functions for queries. Never change what these functions return, not even
 * for a deleted row: existing indexes would no longer agree with their rows.
 */
const CREATE_TABLES_SQL = `
CREATE TABLE IF NOT EXISTS muon_kv_head AS SELECT ${STORE_FORMAT_VERSION} AS version, 0::bigint AS revision;
ALTER TABLE muon_kv_head REPLICA IDENTITY FULL;
CREATE TABLE IF NOT EXISTS muon_kv(
  key text COLLATE "C" PRIMARY KEY, revision bigint NOT NULL, expires timestamptz, value bytea, ${WRITTEN_COLUMN.column});
CREATE INDEX IF NOT EXISTS muon_kv_written ON muon_kv${WRITTEN_COLUMN.index};
CREATE INDEX IF NOT EXISTS muon_kv_expires ON muon_kv(expires) WHERE expires IS NOT NULL;

CREATE OR REPLACE FUNCTION muon_kv_rank(value bytea, field text) RETURNS float8 LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE part jsonb;
BEGIN
  part := convert_from(value, 'UTF8')::jsonb -> field;
  RETURN CASE jsonb_typeof(part) WHEN 'number' THEN part::float8 WHEN 'boolean' THEN part::boolean::int
    WHEN 'string' THEN 'Infinity'::float8 ELSE '-Infinity'::float8 END;
EXCEPTION WHEN data_exception THEN RETURN '-Infinity';
END $$;

CREATE OR REPLACE FUNCTION muon_kv_text(value bytea, field text) RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE part jsonb;
BEGIN
  part := convert_from(value, 'UTF8')::jsonb -> field;
  RETURN CASE jsonb_typeof(part) WHEN 'string' THEN part #>> '{}' ELSE '' END;
EXCEPTION WHEN data_exception THEN RETURN '';
END $$;`;

/**
 * The shared beginning of `muon_kv_write` and `muon_kv_apply`. It returns a revision for each commit, or NULL if a
 * condition of the commit does not hold.
 *
 * The code first locks the rows of all keys, in sorted order, and inserts a deleted entry for each missing key. It does
 * not send a notification, because `NOTIFY` takes a server-wide lock and holds it until the commit has reached the disk
 * and the standby. A function's plans are cached, so the settings forbid plans that suit only a small table.
 */
const APPLY_COMMITS_SQL = `SET enable_seqscan = off SET enable_bitmapscan = off AS $$
DECLARE
  own bigint := txid_current(); forget timestamptz := clock_timestamp() + interval '${TOMBSTONE_RETENTION} ms';
  latest bigint; moment timestamptz; steps jsonb; step record;
BEGIN
  INSERT INTO muon_kv(key, revision, expires)
    SELECT DISTINCT (one ->> 'key') COLLATE "C", 0, forget FROM jsonb_path_query(commits, '$[*][*]') one ORDER BY 1
    ON CONFLICT (key) DO UPDATE SET revision = 0 WHERE false;
  moment := clock_timestamp();
  <<each_commit>>
  FOR steps IN SELECT jsonb_array_elements(commits) LOOP
    FOR step IN SELECT * FROM jsonb_to_recordset(steps) AS s(key text, revision bigint) WHERE revision IS NOT NULL LOOP
      IF step.revision <> coalesce((SELECT revision FROM muon_kv
          WHERE key = step.key AND value IS NOT NULL AND (expires IS NULL OR expires > moment)), 0) THEN
        RETURN NEXT NULL;
        CONTINUE each_commit;
      END IF;
    END LOOP;
    latest := muon_kv_next();
    FOR step IN SELECT key, value, remove, keep, moment + ttl * interval '1 ms' AS until
        FROM jsonb_to_recordset(steps) AS s(key text, value text, remove boolean, keep boolean, ttl float8) LOOP
      IF step.remove THEN
        UPDATE muon_kv SET value = NULL, revision = latest, written = own, expires = forget
          WHERE key = step.key AND value IS NOT NULL;
      ELSIF step.value IS NOT NULL THEN
        UPDATE muon_kv SET value = decode(step.value, 'base64'), revision = latest, written = own,
          expires = CASE WHEN step.keep AND value IS NOT NULL AND (expires IS NULL OR expires > moment)
            THEN expires ELSE step.until END
          WHERE key = step.key;
      ELSIF step.until IS NOT NULL THEN
        UPDATE muon_kv SET expires = step.until
          WHERE key = step.key AND value IS NOT NULL AND (expires IS NULL OR expires > moment);
      END IF;
    END LOOP;
    RETURN NEXT latest;
  END LOOP;`;

/** Removes a deleted entry, or marks an expired entry as deleted. */
const SWEEP_ROW_SQL = `IF step.deleted THEN DELETE FROM muon_kv WHERE key = step.key;
    ELSE UPDATE muon_kv SET value = NULL, written = own, expires = forget WHERE key = step.key;
    END IF;`;

/**
 * Creates `muon_kv_apply`. It is like `muon_kv_write`, but sweeps only if `sweep_from` is not NULL, and starts at that
 * time, in ms since the epoch. This skips the start of the index on `expires`, which has dead entries for all rows
 * swept since the last vacuum. After a sweep, two extra result rows give the number of swept rows, and the time that
 * the sweep has reached.
 *
 * It must not be an overload of `muon_kv_write`, which is looked up by its name alone.
 */
export const CREATE_APPLY_FUNCTION_SQL = `
CREATE OR REPLACE FUNCTION muon_kv_apply(commits jsonb, sweep_from float8) RETURNS SETOF bigint LANGUAGE plpgsql
${APPLY_COMMITS_SQL}
  IF sweep_from IS NULL THEN RETURN; END IF;
  DECLARE swept int := 0; reached timestamptz := moment;
  BEGIN
    FOR step IN SELECT key, value IS NULL AS deleted, expires FROM muon_kv
        WHERE expires BETWEEN to_timestamp(sweep_from / 1000) AND moment
        ORDER BY expires LIMIT ${MAX_SWEPT_ROWS} FOR UPDATE SKIP LOCKED LOOP
      ${SWEEP_ROW_SQL.replaceAll("\n", "\n  ")}
      swept := swept + 1;
      IF swept = ${MAX_SWEPT_ROWS} THEN reached := step.expires; END IF;
    END LOOP;
    RETURN NEXT swept;
    RETURN NEXT floor(extract(epoch FROM reached) * 1000);
  END;
END $$;`;

/**
 * Returns the statements that create the missing objects of a store. The statements keep all rows.
 *
 * @param schema The quoted name of the schema, which must be the first of the search path.
 */
export function storeSql(schema: string): string {
  return `${CREATE_TABLES_SQL}\n${writeFunctionsSql(schema)}`;
}

/**
 * Returns the statements that create the sequence and the functions for writing.
 *
 * `muon_kv_next` keeps revisions close to the wall clock, so that a server that has lost writes does not reuse their
 * revisions. It runs as its owner, so that a role needs privileges only on the tables. Its advisory lock keeps two
 * forward jumps of the sequence from overlapping. The exception that it raises releases that lock at once, and does not
 * undo the jump.
 *
 * `muon_kv_write` sweeps in each call. It serves the roles that may not call
 * `muon_kv_apply` (see {@link CREATE_APPLY_FUNCTION_SQL}).
 *
 * @param schema The quoted name of the tables' schema.
 */
export function writeFunctionsSql(schema: string): string {
  const sequenceLiteral = `'${schema.replaceAll("'", "''")}.muon_kv_revisions'`;
  return `
CREATE SEQUENCE IF NOT EXISTS muon_kv_revisions;
SELECT setval(${sequenceLiteral}, greatest(revision, nextval(${sequenceLiteral}))) FROM muon_kv_head WHERE version = 1;

CREATE OR REPLACE FUNCTION muon_kv_next() RETURNS bigint LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $muon$
DECLARE revision bigint := nextval(${sequenceLiteral});
BEGIN
  IF revision >= ${NOW_MICROS_SQL} - ${MAX_REVISION_LAG} THEN RETURN revision; END IF;
  BEGIN
    PERFORM pg_advisory_xact_lock(1836412782, 2);
    IF nextval(${sequenceLiteral}) < ${NOW_MICROS_SQL} - ${MAX_REVISION_LAG} THEN PERFORM setval(${sequenceLiteral}, ${NOW_MICROS_SQL}); END IF;
    RAISE EXCEPTION 'unlock';
  EXCEPTION WHEN raise_exception THEN RETURN nextval(${sequenceLiteral});
  END;
END $muon$;

CREATE OR REPLACE FUNCTION muon_kv_write(commits jsonb) RETURNS SETOF bigint LANGUAGE plpgsql
${APPLY_COMMITS_SQL}
  FOR step IN SELECT key, value IS NULL AS deleted FROM muon_kv WHERE expires <= moment
      ORDER BY expires LIMIT ${MAX_SWEPT_ROWS} FOR UPDATE SKIP LOCKED LOOP
    ${SWEEP_ROW_SQL}
  END LOOP;
END $$;
${CREATE_APPLY_FUNCTION_SQL}`;
}

/**
 * The statements that switch a store away from format 1. A process that no longer finds its write function reconnects,
 * and then finds the new version. The trigger raises the same error in a call that has already begun.
 */
export const LEAVE_FORMAT_1_SQL: string = `
UPDATE muon_kv_head SET version = ${STORE_FORMAT_VERSION} WHERE version = 1;
DROP FUNCTION IF EXISTS muon_kv_commit(jsonb);
CREATE OR REPLACE FUNCTION muon_kv_refuse() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN RAISE undefined_function USING MESSAGE = 'the store has a newer format: update this program'; END $$;
DROP TRIGGER IF EXISTS muon_kv_refuse ON muon_kv_head;
CREATE TRIGGER muon_kv_refuse BEFORE UPDATE OF revision ON muon_kv_head FOR EACH ROW EXECUTE FUNCTION muon_kv_refuse();`;

const EXISTING_ROW_IS_ALIVE_SQL =
  "muon_kv.value IS NOT NULL AND (muon_kv.expires IS NULL OR muon_kv.expires > clock_timestamp())";
const EXPIRY_SQL = "clock_timestamp() + $3::float8 * interval '1 ms'";
/**
 * Inserts or replaces one entry. The revision for the new row is taken before the old row is locked, so a faster write
 * may have stored a higher revision. In that case, the update takes a fresh revision.
 */
const UPSERT_SQL = `INSERT INTO muon_kv VALUES ($1, muon_kv_next(), ${EXPIRY_SQL}, $2, txid_current())
  ON CONFLICT (key) DO UPDATE SET value = excluded.value, expires = excluded.expires, written = excluded.written,
    revision = CASE WHEN excluded.revision > muon_kv.revision THEN excluded.revision ELSE muon_kv_next() END`;

/**
 * The statements that write a single value, in half of the server time that `muon_kv_write` takes. The
 * parameters are the key $1, the value $2, and the TTL $3. They return no row if their condition does not hold.
 */
export const WRITE_ONE_SQL = {
  always: `${UPSERT_SQL} RETURNING revision`,
  ifMissing: `${UPSERT_SQL} WHERE NOT (${EXISTING_ROW_IS_ALIVE_SQL}) RETURNING revision`,
  ifRevision:
    `UPDATE muon_kv SET value = $2, expires = ${EXPIRY_SQL}, written = txid_current(), revision = muon_kv_next()
    WHERE key = $1 AND revision = $4 AND ${EXISTING_ROW_IS_ALIVE_SQL} RETURNING revision`,
} as const;

/** SQL for the position of the statement's snapshot, as a text. */
export const POSITION_SQL = "txid_current_snapshot()::text";
/**
 * The SQL condition for the rows of `kv` that have changed since the position $1. The upper bound excludes transaction
 * ids that pg_dump has copied from another server.
 */
export const IS_CHANGED_SQL =
  `(kv.written >= txid_snapshot_xmax($1::text::txid_snapshot) AND kv.written < txid_snapshot_xmax(txid_current_snapshot())
  OR kv.written = ANY(string_to_array(split_part($1::text, ':', 3), ',')::bigint[]))`;

/**
 * Returns the two SQL expressions by which a field is compared: a numeric rank and a text. `jsonb` itself is
 * unsuitable, because it sorts texts by the locale of the database.
 *
 * @param prefix The schema and a dot, to put before the name of each function.
 */
function fieldSql(name: string, prefix: string = ""): string[] {
  return [`${prefix}muon_kv_rank(value, '${name}')`, `${prefix}muon_kv_text(value, '${name}') COLLATE "C"`];
}

/** Returns the statement that creates the function for the indexes of list fields. `schema` must be quoted. */
export function listFunctionSql(schema: string): string {
  return `CREATE OR REPLACE FUNCTION ${schema}.muon_kv_list(value bytea, field text) RETURNS jsonb LANGUAGE plpgsql ` +
    "IMMUTABLE AS $$ BEGIN RETURN convert_from(value, 'UTF8')::jsonb -> field; " +
    "EXCEPTION WHEN data_exception THEN RETURN NULL; END $$";
}

/** The SQL dialect for searches, for a session whose search path includes the store's schema. */
export const DIALECT: SqlSearchDialect = {
  field: fieldSql,
  value: (value) => [sortRankOf(value), typeof value === "string" ? value : ""],
  has: ({ field, item }, bind) =>
    (item === 0 || item === 1 ? [item, item === 1] : [item])
      .map((variant) => `muon_kv_list(value, '${field}') @> ${bind(JSON.stringify([variant]))}::text::jsonb`)
      .join(
        " OR ",
      ),
  placeholder: (position) => `$${position}`,
  // Compare with arrays, because `IN` with pairs would parse each row once for each value. Keep the `OR`, and hide the
  // length of the arrays: otherwise, the planner might use only the rank in an index, and read all texts.
  among([rank, text], values, bind) {
    const anyOfSql = (list: readonly string[], type: string): string =>
      `ANY(ARRAY(SELECT json_array_elements_text(${bind(JSON.stringify(list))}::text::json)::${type}))`;
    const textValues = values.filter((value) => typeof value === "string");
    const sortRanks = values.filter((value) => typeof value !== "string").map((value) =>
      String(sortRankOf(value))
    );
    const matchesTextSql = `${rank} = 'Infinity' AND ${text} = ${anyOfSql(textValues, "text")}`;
    return `(${matchesTextSql} OR ${rank} = ${anyOfSql(sortRanks, "float8")} AND ${text} = '')`;
  },
};

/**
 * Like {@link DIALECT}, but the planner assumes that each range is narrow, and so chooses its index. Do not use it for
 * a search that continues after a position in that index: the server might begin at the start of the range.
 */
export const NARROW_RANGES_DIALECT: SqlSearchDialect = {
  ...DIALECT,
  range([rank, text], { from, to }, bind) {
    if (typeof from === "number") return `${rank} BETWEEN ${bind(from)} AND ${bind(to!)}`;
    const upperBoundSql = to === undefined ? "" : ` AND ${text} <= ${bind(to)}`;
    return `${rank} = 'Infinity' AND ${text} >= ${bind(from)}${upperBoundSql}`;
  },
};

/**
 * Like {@link DIALECT}, but `has` finds only candidates, which the caller must check. It avoids `muon_kv_list`, which
 * exists only once a list field has an index.
 */
export const CANDIDATES_DIALECT: SqlSearchDialect = {
  ...DIALECT,
  has: ({ item }, bind) =>
    jsonSubstringsOf(item).map((trace) =>
      `position(decode(${bind(toHex(utf8(trace)))}::text, 'hex') IN value) > 0`
    )
      .join(" OR "),
};

/** Like {@link DIALECT}, but for a session with any search path. `schema` must be quoted. */
export function dialectIn(schema: string): SqlSearchDialect {
  return { ...DIALECT, field: (name) => fieldSql(name, `${schema}.`) };
}
