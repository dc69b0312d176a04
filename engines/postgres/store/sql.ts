/**
 * The tables, functions and queries of the store `postgres`.
 *
 * A deleted entry has no value until it is removed at `expires`. In format 1, each commit locks the row of
 * `muon_kv_head`, and watches follow the revisions. In format 2, a commit locks only the rows of its keys, so revisions
 * become visible in any order. Watches follow the ids of transactions instead.
 *
 * @module
 */

import { tracesOf } from "../../../os/store/list_scan.ts";
import { rankOf } from "../../../os/store/memory_search.ts";
import type { Dialect } from "../../../os/store/sql_search.ts";
import { toHex, utf8 } from "../../../runtime/util/bytes.ts";

/** The newest format of the tables and functions. */
export const VERSION = 2;
/** Channel on which each change is announced, with the name of its bucket. */
export const CHANNEL = "muon_kv";
/** How long a deleted entry is kept for watches, in ms. */
export const REMEMBERED = 600_000;
/** The most rows that one sweep removes or marks as deleted. */
export const SWEPT = 1_000;
/** The condition of a field's index. The planner uses such an index only for a statement that repeats this condition. */
export const NOT_DELETED = "value IS NOT NULL";
/** The condition for entries that are neither deleted nor expired. */
export const ALIVE = "value IS NOT NULL AND (expires IS NULL OR expires > statement_timestamp())";
/** The column of format 2 with the transaction that wrote a row, and its index. */
export const WRITTEN = {
  column: "written bigint",
  index: "(written) WHERE written IS NOT NULL",
} as const;

/** The size of the values in the rows before this row. The server knows a size without reading the value. */
export const BYTES_BEFORE =
  "coalesce(sum(octet_length(value)) OVER (ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING), 0)";

/** Returns a query that ends with the row of `select` with which the values reach a number of bytes, or a parameter. */
export function withinBytes(select: string, bytes: number | `$${number}::bigint` | undefined): string {
  if (bytes === undefined) return select;
  return `SELECT * FROM (SELECT *, ${BYTES_BEFORE} < ${bytes} AS fits FROM (${select}) found) sized WHERE fits`;
}

/** The wall clock in µs. */
const MICROS = "(extract(epoch FROM clock_timestamp()) * 1000000)::bigint";
/** How far revisions may lag behind the wall clock, in µs. */
const LAG = 100_000;

/** Adds the row of `muon_kv_head`, if it is missing. The functions tell the format. */
export const ADD_HEAD: string = `INSERT INTO muon_kv_head
  SELECT CASE WHEN to_regproc('muon_kv_write') IS NULL THEN 1 ELSE ${VERSION} END, (SELECT greatest(max(revision), 0) FROM muon_kv)
  WHERE NOT EXISTS (TABLE muon_kv_head)`;

/**
 * The tables of a new store, and the functions for queries. Never change what these functions return, also for a deleted row:
 * existing indexes would no longer agree with their rows.
 */
const TABLES = `
CREATE TABLE IF NOT EXISTS muon_kv_head AS SELECT ${VERSION} AS version, 0::bigint AS revision;
ALTER TABLE muon_kv_head REPLICA IDENTITY FULL;
CREATE TABLE IF NOT EXISTS muon_kv(
  key text COLLATE "C" PRIMARY KEY, revision bigint NOT NULL, expires timestamptz, value bytea, ${WRITTEN.column});
CREATE INDEX IF NOT EXISTS muon_kv_written ON muon_kv${WRITTEN.index};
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
 * The beginning of both functions that write. It returns a revision for each commit, or NULL if a condition does not hold.
 *
 * It first locks the rows of all keys, in order. For a missing key it adds a deleted entry. It does not notify: `NOTIFY` takes
 * a lock for the whole server, and keeps it until the commit is on the disk and the standby. Its plans are kept, so it forbids
 * those that suit only a small table.
 */
const COMMITS = `SET enable_seqscan = off SET enable_bitmapscan = off AS $$
DECLARE
  own bigint := txid_current(); forget timestamptz := clock_timestamp() + interval '${REMEMBERED} ms';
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
const SWEEP_ROW = `IF step.deleted THEN DELETE FROM muon_kv WHERE key = step.key;
    ELSE UPDATE muon_kv SET value = NULL, written = own, expires = forget WHERE key = step.key;
    END IF;`;

/**
 * Creates `muon_kv_apply`, which is like `muon_kv_write`, but sweeps only if `sweep_from` is a time, in ms since 1970. The
 * index of `expires` begins with the entries of all rows that were swept since the last vacuum, and this sweep skips them.
 * Two further rows then tell the number of swept rows, and the time up to which the sweep has come.
 *
 * Earlier releases do not know this function, so they never replace it. It is no overload: they look `muon_kv_write` up by name.
 */
export const APPLY = `
CREATE OR REPLACE FUNCTION muon_kv_apply(commits jsonb, sweep_from float8) RETURNS SETOF bigint LANGUAGE plpgsql
${COMMITS}
  IF sweep_from IS NULL THEN RETURN; END IF;
  DECLARE swept int := 0; reached timestamptz := moment;
  BEGIN
    FOR step IN SELECT key, value IS NULL AS deleted, expires FROM muon_kv
        WHERE expires BETWEEN to_timestamp(sweep_from / 1000) AND moment
        ORDER BY expires LIMIT ${SWEPT} FOR UPDATE SKIP LOCKED LOOP
      ${SWEEP_ROW.replaceAll("\n", "\n  ")}
      swept := swept + 1;
      IF swept = ${SWEPT} THEN reached := step.expires; END IF;
    END LOOP;
    RETURN NEXT swept;
    RETURN NEXT floor(extract(epoch FROM reached) * 1000);
  END;
END $$;`;

/**
 * Returns the statements that create what is missing of a store. They keep all rows.
 *
 * @param schema The quoted name of the schema, which must be the first of the search path.
 */
export function storeSql(schema: string): string {
  return `${TABLES}\n${writingSql(schema)}`;
}

/**
 * Returns what writes in format 2.
 *
 * `muon_kv_next` keeps up with the wall clock, so that a server that has lost writes does not use their revisions again.
 * It runs as its owner, so that rights on the tables are all that a role needs. Its lock keeps two jumps from crossing; the
 * error releases it at once, and leaves the sequence as it is.
 *
 * `muon_kv_write` sweeps in each call. Earlier releases rely on that, and their roles may lack the right to call {@link APPLY}.
 *
 * @param schema The quoted name of the tables' schema.
 */
export function writingSql(schema: string): string {
  const sequence = `'${schema.replaceAll("'", "''")}.muon_kv_revisions'`;
  return `
CREATE SEQUENCE IF NOT EXISTS muon_kv_revisions;
SELECT setval(${sequence}, greatest(revision, nextval(${sequence}))) FROM muon_kv_head WHERE version = 1;

CREATE OR REPLACE FUNCTION muon_kv_next() RETURNS bigint LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $muon$
DECLARE revision bigint := nextval(${sequence});
BEGIN
  IF revision >= ${MICROS} - ${LAG} THEN RETURN revision; END IF;
  BEGIN
    PERFORM pg_advisory_xact_lock(1836412782, 2);
    IF nextval(${sequence}) < ${MICROS} - ${LAG} THEN PERFORM setval(${sequence}, ${MICROS}); END IF;
    RAISE EXCEPTION 'unlock';
  EXCEPTION WHEN raise_exception THEN RETURN nextval(${sequence});
  END;
END $muon$;

CREATE OR REPLACE FUNCTION muon_kv_write(commits jsonb) RETURNS SETOF bigint LANGUAGE plpgsql
${COMMITS}
  FOR step IN SELECT key, value IS NULL AS deleted FROM muon_kv WHERE expires <= moment
      ORDER BY expires LIMIT ${SWEPT} FOR UPDATE SKIP LOCKED LOOP
    ${SWEEP_ROW}
  END LOOP;
END $$;
${APPLY}`;
}

/**
 * Ends format 1. A process that misses its function connects again, and then finds the new version. The trigger gives the
 * same error to a call that has already begun.
 */
export const END_OF_FORMAT_1: string = `
UPDATE muon_kv_head SET version = ${VERSION} WHERE version = 1;
DROP FUNCTION IF EXISTS muon_kv_commit(jsonb);
CREATE OR REPLACE FUNCTION muon_kv_refuse() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN RAISE undefined_function USING MESSAGE = 'the store has a newer format: update this program'; END $$;
DROP TRIGGER IF EXISTS muon_kv_refuse ON muon_kv_head;
CREATE TRIGGER muon_kv_refuse BEFORE UPDATE OF revision ON muon_kv_head FOR EACH ROW EXECUTE FUNCTION muon_kv_refuse();`;

const LIVES =
  "muon_kv.value IS NOT NULL AND (muon_kv.expires IS NULL OR muon_kv.expires > clock_timestamp())";
const UNTIL = "clock_timestamp() + $3::float8 * interval '1 ms'";
/** The revision for a new row is taken before the old one is locked, so a faster write may have a higher one. */
const UPSERT = `INSERT INTO muon_kv VALUES ($1, muon_kv_next(), ${UNTIL}, $2, txid_current())
  ON CONFLICT (key) DO UPDATE SET value = excluded.value, expires = excluded.expires, written = excluded.written,
    revision = CASE WHEN excluded.revision > muon_kv.revision THEN excluded.revision ELSE muon_kv_next() END`;

/**
 * Write one value in format 2, in half of the server's time that `muon_kv_write` takes: the key $1, the value $2, and
 * the ttl $3. They return no row if the condition does not hold.
 */
export const WRITE_ONE = {
  always: `${UPSERT} RETURNING revision`,
  ifMissing: `${UPSERT} WHERE NOT (${LIVES}) RETURNING revision`,
  ifRevision:
    `UPDATE muon_kv SET value = $2, expires = ${UNTIL}, written = txid_current(), revision = muon_kv_next()
    WHERE key = $1 AND revision = $4 AND ${LIVES} RETURNING revision`,
} as const;

/** The SQL that differs between the formats. */
export interface Format {
  /** Performs the commits of the JSON in $1. */
  readonly write: string;
  /** The position of the statement's snapshot, as a text. It may use `head`. */
  readonly position: string;
  /** The condition for rows of `kv` that have changed since the position $1. */
  readonly changed: string;
}

/** By version. */
export const FORMATS: Readonly<Record<number, Format>> = {
  1: {
    write: "SELECT muon_kv_commit($1::text::jsonb) AS revision",
    position: "head.revision::text",
    changed: "kv.revision > $1::text::bigint",
  },
  2: {
    write: "SELECT muon_kv_write($1::text::jsonb) AS revision",
    position: "txid_current_snapshot()::text",
    // The upper bound leaves out the ids that pg_dump has brought from another server.
    changed:
      `(kv.written >= txid_snapshot_xmax($1::text::txid_snapshot) AND kv.written < txid_snapshot_xmax(txid_current_snapshot())
      OR kv.written = ANY(string_to_array(split_part($1::text, ':', 3), ',')::bigint[]))`,
  },
};

/**
 * A field is a pair of a number and a text, because `jsonb` sorts texts by the locale of the database.
 *
 * @param prefix The schema and a dot, for the name of each function.
 */
function fieldSql(name: string, prefix: string = ""): string[] {
  return [`${prefix}muon_kv_rank(value, '${name}')`, `${prefix}muon_kv_text(value, '${name}') COLLATE "C"`];
}

/** Returns the statement that creates the function for the indexes of lists. `schema` is quoted. */
export function listFunctionSql(schema: string): string {
  return `CREATE OR REPLACE FUNCTION ${schema}.muon_kv_list(value bytea, field text) RETURNS jsonb LANGUAGE plpgsql ` +
    "IMMUTABLE AS $$ BEGIN RETURN convert_from(value, 'UTF8')::jsonb -> field; " +
    "EXCEPTION WHEN data_exception THEN RETURN NULL; END $$";
}

/** The SQL of searches, for a session whose search path has the store's schema. */
export const DIALECT: Dialect = {
  field: fieldSql,
  value: (value) => [rankOf(value), typeof value === "string" ? value : ""],
  has: ({ field, item }, bind) =>
    (item === 0 || item === 1 ? [item, item === 1] : [item])
      .map((form) => `muon_kv_list(value, '${field}') @> ${bind(JSON.stringify([form]))}::text::jsonb`).join(
        " OR ",
      ),
  placeholder: (position) => `$${position}`,
  // `IN` with pairs would parse each row once for each value. Without the `OR`, or if it saw the length of the arrays, the
  // planner might use only the rank in an index, and read all texts.
  among([rank, text], values, bind) {
    const any = (list: readonly string[], type: string): string =>
      `ANY(ARRAY(SELECT json_array_elements_text(${bind(JSON.stringify(list))}::text::json)::${type}))`;
    const texts = values.filter((value) => typeof value === "string");
    const ranks = values.filter((value) => typeof value !== "string").map((value) => String(rankOf(value)));
    const ofTexts = `${rank} = 'Infinity' AND ${text} = ${any(texts, "text")}`;
    return `(${ofTexts} OR ${rank} = ${any(ranks, "float8")} AND ${text} = '')`;
  },
};

/**
 * As {@link DIALECT}, but the planner takes each range for narrow, and so chooses its index. That suits no search that
 * continues after a position in that index: the server might begin at the start of the range.
 */
export const NARROW_RANGES: Dialect = {
  ...DIALECT,
  range([rank, text], { from, to }, bind) {
    if (typeof from === "number") return `${rank} BETWEEN ${bind(from)} AND ${bind(to!)}`;
    const end = to === undefined ? "" : ` AND ${text} <= ${bind(to)}`;
    return `${rank} = 'Infinity' AND ${text} >= ${bind(from)}${end}`;
  },
};

/** As {@link DIALECT}, but `has` finds only candidates. `muon_kv_list` exists only once a list has an index. */
export const CANDIDATES: Dialect = {
  ...DIALECT,
  has: ({ item }, bind) =>
    tracesOf(item).map((trace) => `position(decode(${bind(toHex(utf8(trace)))}::text, 'hex') IN value) > 0`)
      .join(" OR "),
};

/** As {@link DIALECT}, for a session with any search path. `schema` is quoted. */
export function dialectIn(schema: string): Dialect {
  return { ...DIALECT, field: (name) => fieldSql(name, `${schema}.`) };
}
