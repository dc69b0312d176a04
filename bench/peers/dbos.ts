/** DBOS: a workflow that is called directly, which is its fastest way, with a connection for each run. */
import process from "node:process";
import postgres from "postgres";
import { settings } from "../load.ts";
import { measureHistory, PAGE, WAITING } from "../workflow/history.ts";
import { measureRuns, STEPS } from "../workflow/steps.ts";
import { peer } from "./peer.ts";

interface Dbos {
  setConfig(config: object): void;
  launch(): Promise<void>;
  registerWorkflow<F>(workflow: F, options: { name: string }): F;
  runStep<T>(work: () => Promise<T>, options: { name: string }): Promise<T>;
  withNextWorkflowID<T>(id: string, start: () => Promise<T>): Promise<T>;
  startWorkflow<F>(workflow: F, options: { workflowID: string }): F;
  sleep(ms: number): Promise<void>;
  listWorkflows(filter: object): Promise<{ workflowID: string }[]>;
}

const { DBOS } = await peer<{ DBOS: Dbos }>("@dbos-inc/dbos-sdk");
const { address, inflight } = settings();
DBOS.setConfig({
  name: "bench",
  systemDatabaseUrl: `postgres://postgres@${address}/postgres?sslmode=disable`,
  systemDatabasePoolSize: Math.max(10, inflight),
  runAdminServer: false,
  enableOTLP: false,
  tracingEnabled: false,
  logLevel: "error",
});
const count = DBOS.registerWorkflow(async (from: number): Promise<number> => {
  if (from < 0) await DBOS.sleep(86_400_000);
  let sum = from;
  for (let step = 0; step < STEPS; step++) {
    sum = await DBOS.runStep(() => Promise.resolve(sum + 1), { name: `step ${step}` });
  }
  return sum;
}, { name: "count" });
await DBOS.launch();

const run = (id: string, from: number): Promise<number> => DBOS.withNextWorkflowID(id, () => count(from));
/** Like the lists of muon, it leaves out inputs and outputs. */
const list = async (filter: object): Promise<string[]> =>
  (await DBOS.listWorkflows({
    workflowName: "count",
    limit: PAGE,
    loadInput: false,
    loadOutput: false,
    ...filter,
  }))
    .map(({ workflowID }) => workflowID);

if (process.argv[2] === undefined) await measureRuns(run);
else {
  await measureHistory({
    async fill(runs) {
      await run("seed", 0);
      await copySeed(runs - 1);
      await DBOS.startWorkflow(count, { workflowID: WAITING })(-1);
    },
    waiting: () => list({ status: "PENDING" }),
    latest: () => list({ sortDesc: true }),
    run: async (id) => void await run(id, 0),
  });
}

/** Copies the rows of the run `seed` in all tables. The other tables refer to `workflow_status`, so it comes first. */
async function copySeed(copies: number): Promise<void> {
  const sql = postgres(`postgres://postgres@${address}/postgres`, { max: 1 });
  const tables = await sql<{ name: string; columns: string[] }[]>`
    SELECT table_name AS name, array_agg(quote_ident(column_name)) AS columns FROM information_schema.columns
    WHERE table_schema = 'dbos' GROUP BY 1 HAVING bool_or(column_name = 'workflow_uuid') ORDER BY table_name <> 'workflow_status'`;
  for (const { name, columns } of tables) {
    const values = columns.map((column) => column === "workflow_uuid" ? "'r' || n" : column);
    await sql.unsafe(`INSERT INTO dbos.${name} (${columns}) SELECT ${values}
      FROM dbos.${name}, generate_series(1, ${copies}) n WHERE workflow_uuid = 'seed'`);
  }
  await sql`VACUUM ANALYZE`;
  await sql`CHECKPOINT`;
  await sql.end();
}
