/**
 * The tables, functions and queries of the store `postgres`.
 *
 * @module
 */

import { rankOf } from "../../db/memory_search.ts";
import type { Dialect } from "../../db/sql_search.ts";

/** Version of the tables and functions. */
export const VERSION = 1;
/** Channel on which each change is announced, with the name of its bucket. */
export const CHANNEL = "muon_kv";
/** How long a deleted entry is kept for watches, in ms. */
export const REMEMBERED = 600_000;
/** Makes processes change the schema one after another: `IF NOT EXISTS` alone fails in a race. The number is "muon". */
export const SCHEMA_LOCK = "SELECT pg_advisory_xact_lock(1836412782)";
/** The condition for entries that are neither deleted nor expired. */
export const ALIVE = "value IS NOT NULL AND (expires IS NULL OR expires > statement_timestamp())";

/**
 * A deleted entry has no value until it is removed at `expires`. Each commit locks the row of `muon_kv_head`. So
 * revisions become visible in order, and a watch misses none.
 */
export const SCHEMA: string = `
${SCHEMA_LOCK};
CREATE TABLE IF NOT EXISTS muon_kv_head AS SELECT ${VERSION} AS version, 0::bigint AS revision;
ALTER TABLE muon_kv_head REPLICA IDENTITY FULL;
CREATE TABLE IF NOT EXISTS muon_kv(key text COLLATE "C" PRIMARY KEY, revision bigint NOT NULL, expires timestamptz, value bytea);
CREATE INDEX IF NOT EXISTS muon_kv_revision ON muon_kv(revision);
CREATE INDEX IF NOT EXISTS muon_kv_expires ON muon_kv(expires) WHERE expires IS NOT NULL;

CREATE OR REPLACE FUNCTION muon_kv_commit(commits jsonb) RETURNS SETOF bigint LANGUAGE plpgsql AS $$
DECLARE
  latest bigint; moment timestamptz; forget timestamptz; steps jsonb; step record;
BEGIN
  SELECT revision INTO STRICT latest FROM muon_kv_head FOR UPDATE;
  moment := clock_timestamp();
  forget := moment + interval '${REMEMBERED} ms';
  latest := greatest(latest + 1, (extract(epoch FROM moment) * 1000000)::bigint);
  FOR step IN SELECT key, value IS NULL AS deleted FROM muon_kv WHERE expires <= moment ORDER BY expires LIMIT 1000 LOOP
    IF step.deleted THEN
      DELETE FROM muon_kv WHERE key = step.key;
    ELSE
      UPDATE muon_kv SET value = NULL, revision = latest, expires = forget WHERE key = step.key;
      PERFORM pg_notify('${CHANNEL}', split_part(step.key, '/', 1));
    END IF;
  END LOOP;
  <<each_commit>>
  FOR steps IN SELECT jsonb_array_elements(commits) LOOP
    FOR step IN SELECT * FROM jsonb_to_recordset(steps) AS s(key text, revision bigint) WHERE revision IS NOT NULL LOOP
      IF step.revision <> coalesce((SELECT revision FROM muon_kv
          WHERE key = step.key AND value IS NOT NULL AND (expires IS NULL OR expires > moment)), 0) THEN
        RETURN NEXT NULL;
        CONTINUE each_commit;
      END IF;
    END LOOP;
    latest := latest + 1;
    FOR step IN SELECT key, value, remove, moment + ttl * interval '1 ms' AS until
        FROM jsonb_to_recordset(steps) AS s(key text, value text, remove boolean, ttl float8) LOOP
      IF step.remove THEN
        UPDATE muon_kv SET value = NULL, revision = latest, expires = forget WHERE key = step.key AND value IS NOT NULL;
      ELSIF step.value IS NOT NULL THEN
        INSERT INTO muon_kv VALUES (step.key, latest, step.until, decode(step.value, 'base64'))
          ON CONFLICT (key) DO UPDATE SET revision = latest, expires = excluded.expires, value = excluded.value;
      ELSE
        UPDATE muon_kv SET expires = step.until
          WHERE step.until IS NOT NULL AND key = step.key AND value IS NOT NULL AND (expires IS NULL OR expires > moment);
        CONTINUE;
      END IF;
      PERFORM pg_notify('${CHANNEL}', split_part(step.key, '/', 1));
    END LOOP;
    RETURN NEXT latest;
  END LOOP;
  UPDATE muon_kv_head SET revision = latest;
END $$;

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
 * What a watch reads, in one snapshot: the entries from the key $1 to $2 that changed after the revision $3. There is
 * always one row. `origin` differs after a restart or a failover, either of which may have lost writes.
 */
export const CHANGES = `
SELECT pg_postmaster_start_time()::text || head.tableoid AS origin, head.revision AS latest,
  extract(epoch FROM statement_timestamp())::float8 * 1000 AS now,
  (SELECT extract(epoch FROM min(expires))::float8 * 1000 FROM muon_kv
    WHERE key >= $1 AND key < $2 AND value IS NOT NULL) AS expiry,
  kv.key, kv.revision, CASE WHEN ${ALIVE} THEN value END AS value
FROM muon_kv_head head LEFT JOIN muon_kv kv ON kv.key >= $1 AND kv.key < $2 AND kv.revision > $3
ORDER BY kv.revision`;

/** A field is a pair of a number and a text, because `jsonb` sorts texts by the locale of the database. */
export const DIALECT: Dialect = {
  field: (name) => [`muon_kv_rank(value, '${name}')`, `muon_kv_text(value, '${name}') COLLATE "C"`],
  value: (value) => [rankOf(value), typeof value === "string" ? value : ""],
  placeholder: (position) => `$${position}`,
};
