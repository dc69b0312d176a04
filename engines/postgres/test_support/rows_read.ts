/**
 * Counts the rows that PostgreSQL reads for the queries of a table.
 *
 * @module
 */

import assert from "node:assert/strict";
import postgres from "postgres";
import type { Db } from "../../../os/store/db.ts";
import { searchEntries } from "../../../os/store/internal/memory_search.ts";
import { compileQuery } from "../../../os/store/internal/query.ts";
import { openStore } from "../../../tests/support/engines.ts";
import { checkListReads } from "../../../tests/support/suites/list_reads.ts";
import { psql } from "../../../tools/servers/postgres.ts";
import type { PostgresSession } from "../client/postgres.ts";
import { countRows, findRows, isServedByOneIndex } from "../store/search.ts";
import { entryOf } from "../store/watch.ts";

/** The server counts the rows that one process reads in its transaction. */
const BEGIN = "BEGIN; SET max_parallel_workers_per_gather = 0";

/** Returns queries of orders that are numbered by `created`, each with the number of rows that its best index has for it. */
export function orderQueries(rows: number) {
  const [today, middle] = [{ from: rows - 99 }, { from: rows / 2, to: rows / 2 + 99 }];
  const day = { from: String(rows - 99).padStart(8, "0") };
  const days = { in: Array.from({ length: 30 }, (_, n) => String(rows - 7 * n).padStart(8, "0")) };
  return [
    { best: 100, query: { where: { status: "paid", created: today }, order: "-created", limit: 256 } },
    { best: 100, query: { where: { status: "paid", created: today } } },
    { best: 100, query: { where: { status: "paid", created: middle }, limit: 20 } },
    { best: 100, query: { where: { status: "paid", day }, limit: 256 } },
    { best: 100, query: { where: { day } } },
    { best: 100, query: { where: { created: middle }, order: "-note", limit: 20 } },
    { best: 0, query: { where: { status: "lost", created: { from: 0 } }, order: "created", limit: 20 } },
    { best: 600, query: { where: { status: "paid", created: { to: 600 } } } },
    { best: 1_000, query: { where: { status: "open" }, order: "-created", limit: 20 } },
    { best: 140, query: { where: { note: 1 }, order: "created", limit: 20 } },
    { best: 30, query: { where: { day: days } } },
    { best: 30, query: { where: { day: days }, limit: 20 } },
    { best: 30, query: { where: { day: days }, order: "note", limit: 20 } },
    ...["created", "-day", undefined].map((order) => ({ best: 20, query: { order, limit: 20 } })),
    ...["day", "-day"].map((order) => ({
      best: 20,
      query: { where: { day: { from: "0" } }, order, limit: 20 },
    })),
    { best: 20, query: { where: { status: { in: ["lost", "open"] } }, order: "-status", limit: 20 } },
    {
      best: 25,
      query: { where: { status: { in: ["sent", "paid"] } }, order: "status", limit: 20, offset: 5 },
    },
    { best: 4_306, query: { where: { status: "paid" }, order: "-created", limit: 20, offset: 4_200 } },
  ];
}

/**
 * Checks the results of {@link orderQueries} in an empty database, before and after the server has analyzed the table. A
 * query without a limit is counted.
 *
 * @returns The rows that each query has read.
 */
export async function checkRowsRead(url: string, rows: number): Promise<number[][]> {
  await using store = await openStore(url);
  const indexed = ["status", "created", "day"];
  await store.kv.get("orders/1");
  await psql(
    { url },
    "ALTER TABLE muon_kv SET (autovacuum_enabled = off)",
    `INSERT INTO muon_kv SELECT 'orders/' || md5(n::text), 1, NULL, convert_to(json_build_object(
      'status', CASE WHEN n % 50 = 0 THEN 'open' ELSE 'paid' END, 'created', n, 'day', lpad(n::text, 8, '0'), 'note', n % 7
    )::text, 'UTF8') FROM generate_series(1, ${rows}) n`,
  );
  for (const field of indexed) await (store.kv as Db).index("orders", field);
  const all = await Array.fromAsync(store.kv.list("orders/"));
  const cases = orderQueries(rows).map(({ best, query }) => {
    const compiled = compileQuery("orders", query);
    return { best, query, compiled, keys: searchEntries(all, compiled).map(({ key }) => key) };
  });
  const hasIndex = (field: string) => indexed.includes(field);
  const { sql, session, readSoFar } = meteredSession(url);
  const measured: number[][] = [];
  try {
    for (const prepare of [BEGIN, "ANALYZE muon_kv"]) {
      await sql.unsafe(prepare);
      measured.push([]);
      for (const { best, query, compiled, keys } of cases) {
        const before = await readSoFar();
        if (query.limit === undefined) {
          const { table, where } = compiled;
          assert.equal(await countRows(session, { table, where }, hasIndex), keys.length);
        } else assert.deepEqual((await findRows(session, compiled, hasIndex)).map(({ key }) => key), keys);
        const read = await readSoFar() - before;
        measured.at(-1)!.push(read);
        assert.ok(
          read <= (isServedByOneIndex(compiled, hasIndex) ? 100 : 3_200) + 1.1 * best,
          `${JSON.stringify(query)} has read ${read} rows after ${prepare}`,
        );
      }
    }
  } finally {
    await sql.end();
  }
  return measured;
}

/** Runs {@link checkListReads} in an empty database. */
export async function checkRowsOfLists(url: string, rows: number): Promise<Record<string, number>> {
  const { sql, session, readSoFar } = meteredSession(url);
  const hasIndex = (field: string) => field !== "note";
  async function meter(db: Db) {
    db.find = async (query) => (await findRows(session, query, hasIndex)).map(entryOf);
    db.count = (filter) => countRows(session, filter, hasIndex);
    await sql.unsafe(`${BEGIN}; ANALYZE muon_kv`);
    return readSoFar;
  }
  return await checkListReads(url, { rows, meter }).finally(() => sql.end());
}

function meteredSession(url: string) {
  const sql = postgres(url, { max: 1 });
  const session: Pick<PostgresSession, "query"> = {
    query: async <Row>(text: string, parameters: readonly unknown[] = []) =>
      await sql.unsafe(text, parameters as never[]) as unknown as Row[],
  };
  const readSoFar = async (): Promise<number> => {
    const [row] = await sql`SELECT seq_tup_read + idx_tup_fetch AS n
      FROM pg_stat_xact_user_tables WHERE relname = 'muon_kv'`;
    return Number(row!.n);
  };
  return { sql, session, readSoFar };
}
