/** muon among many finished runs. It is asked in its own process, as DBOS is. */
import postgres from "postgres";
import { countFailures } from "../../os/workflow/inspect/failure_groups.ts";
import type { RunFilter } from "../../os/workflow/inspect/messages.ts";
import { settings } from "../load.ts";
import { startInspectedCounter } from "./counter.ts";
import { measureHistory, PAGE, WAITING } from "./history.ts";

const url = `postgres://postgres@${settings().address}/postgres`;
const { counter, ask } = await startInspectedCounter(url);
const run = async (id: string): Promise<void> => {
  await counter.count(id).start(0);
  await counter.count(id).result();
};
const list = async (filter: RunFilter): Promise<string[]> =>
  (await ask({ action: "list", limit: PAGE, ...filter })).runs.map(({ id }) => id);

await measureHistory({
  async fill(count) {
    await run("seed");
    // After a list, the run has its keys in the index, which are copied with its other rows.
    await list({ latest: true });
    const sql = postgres(url, { max: 1 });
    await sql`WITH seed AS MATERIALIZED (SELECT * FROM muon_kv WHERE key LIKE 'muon.flow/%/seed%' AND value IS NOT NULL)
      INSERT INTO muon_kv (key, value, revision, written)
      SELECT replace(key, '/seed', '/r' || n), value, revision, written FROM generate_series(2, ${count}::int) n, seed`;
    await sql`VACUUM ANALYZE`;
    await sql`CHECKPOINT`;
    await sql.end();
    await counter.count(WAITING).start(-1);
    while ((await counter.count(WAITING).status()).state !== "waiting");
  },
  waiting: () => list({ state: "waiting" }),
  latest: () => list({ latest: true }),
  async overview() {
    await ask({ action: "summary" });
    return (await countFailures(ask, { searches: 1, pages: 1 })).failed;
  },
  run,
});
