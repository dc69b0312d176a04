/**
 * Tests that a slow search delays only searches, and ends with its caller.
 *
 * @module
 */

import assert from "node:assert/strict";
import { test } from "node:test";
import { SILENT, system } from "../../../mod.ts";
import { compileQuery } from "../../../os/store/internal/query.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { poolerOf, psql } from "../../../tools/servers/postgres.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { readPostgresAddress } from "../client/address.ts";
import type { Postgres } from "../client/postgres.ts";
import { PostgresKv } from "../store/postgres.ts";

const SLOW_DOWN = `CREATE OR REPLACE FUNCTION muon_kv_rank(value bytea, field text) RETURNS float8
  LANGUAGE plpgsql IMMUTABLE AS $$ BEGIN PERFORM pg_sleep(600); RETURN 0; END $$`;
const LIMITED_ROLE =
  "CREATE ROLE app LOGIN PASSWORD 'app' CONNECTION LIMIT 3; GRANT CREATE ON SCHEMA public TO app";
const RUNNING = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'";

/** Declares the tests for one version of the package. */
export function testSlowSearches(load: () => Postgres): void {
  for (
    const [way, atOnce] of [["directly", 3], ["with max=1", 1], ["behind PgBouncer", 3], [
      "at a role's limit",
      2,
    ]] as const
  ) {
    test(`slow searches delay nothing else, and end with their callers, ${way}`, {
      skip: without("postgres", "pgbouncer"),
    }, async () => {
      await using server = await startServer("postgres");
      await using pooler = way === "behind PgBouncer"
        ? await startServer("postgres", poolerOf(server))
        : undefined;
      const url = new URL((pooler ?? server).url);
      if (way === "at a role's limit") {
        await psql(server, LIMITED_ROLE);
        url.username = url.password = "app";
      }
      const machine = await system();
      const address = await readPostgresAddress(
        url.href + (atOnce === 1 ? "?max=1" : ""),
        machine,
      );
      await using kv = new PostgresKv({ postgres: load(), address, system: machine, log: SILENT });
      const row = { key: "orders/1", value: utf8("{}") };
      await kv.commit([row]);
      await psql(server, `SET search_path = ${address.placement.schema ?? "public"}`, SLOW_DOWN);
      const runs = (count: number) => until(async () => Number(await psql(server, RUNNING)) === count);
      for (const end of ["abort", "abort", "close"]) {
        const caller = new AbortController();
        const slow = compileQuery("orders", { where: { coupon: 1 }, limit: 20 });
        const searches = [1, 2, 3].flatMap(() => [kv.count(slow, caller), kv.find(slow, caller)]);
        const failed = Promise.all(searches.map((search) => assert.rejects(search)));
        await runs(atOnce);
        assert.equal(await kv.commit([row]), (await kv.get(row.key))?.revision);
        assert.equal((await kv.find(compileQuery("orders", { limit: 1 }))).length, 1);
        if (end === "abort") caller.abort();
        else await kv[Symbol.asyncDispose]();
        await failed;
        await runs(0);
      }
    });
  }
}
