/** The reports of docs/guides/reports.md. */
// test: programs
// test: once
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import { sql } from "../../engines/postgres/test_support/brokers.ts";
import { connect, SILENT } from "../../mod.ts";
import { table } from "../../os/mod.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { blocksOf } from "../support/snippets.ts";
import { serverOrSkip } from "../support/server.ts";

const { skip, url } = await serverOrSkip("postgres");

async function assertReport(kv, client, run) {
  await using mesh = await connect({
    registry: "memory",
    broker: "memory",
    log: SILENT,
    namespace: "shop",
    settings: { kv },
  });
  for (const name of ["shop.orders.old", "shop.orders0", "shop.orders"]) {
    const rows = mesh.use(table(name, z.object({ at: z.date(), cents: z.int() })));
    const set = (key, day, cents, options?) => rows.set(key, { at: new Date(`2030-${day}`), cents }, options);
    await Promise.all([set("a", "01-01", 1), set("b", "01-31", 2, { ttl: 3_600_000 }), set("c", "02-01", 4)]);
    await Promise.all([set("deleted", "02-01", 8), set("expired", "02-01", 16, { ttl: 1 })]);
    await rows.delete("deleted");
    await until(async () => await rows.get("expired") === undefined);
  }
  await sleep(5); // SQLite counts days, so its time may be a millisecond behind.
  const blocks = blocksOf(readFileSync(join(ROOT, "docs/guides/reports.md"), "utf8"));
  const report = await run(blocks.find(({ code }) => code.startsWith(`-- ${client}`)).code);
  assert.deepEqual(report.map(({ month, cents }) => `${month} ${cents}`), ["2030-01 3", "2030-02 4"]);
}

test("the report on SQLite adds up the live rows of one table", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "muon-report-"));
  t.after(() => rmSync(folder, { recursive: true, force: true }));
  await assertReport(`sqlite:${folder}/kv.db`, "sqlite3", (query) => {
    using database = new DatabaseSync(join(folder, "shop", "kv.db"), { readOnly: true });
    return database.prepare(query).all();
  });
});

test(
  "so does the report on PostgreSQL",
  { skip },
  () => assertReport(url, "psql", (query) => sql(url, query)),
);
