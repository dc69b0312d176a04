/** DBOS: a workflow that is called directly, which is its fastest way, with a connection for each run. */
import { settings } from "../load.ts";
import { measureRuns, STEPS } from "../workflow/steps.ts";
import { peer } from "./peer.ts";

interface Dbos {
  setConfig(config: object): void;
  launch(): Promise<void>;
  registerWorkflow<F>(workflow: F, options: { name: string }): F;
  runStep<T>(work: () => Promise<T>, options: { name: string }): Promise<T>;
  withNextWorkflowID<T>(id: string, start: () => Promise<T>): Promise<T>;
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
  let sum = from;
  for (let step = 0; step < STEPS; step++) {
    sum = await DBOS.runStep(() => Promise.resolve(sum + 1), { name: `step ${step}` });
  }
  return sum;
}, { name: "count" });
await DBOS.launch();
await measureRuns((id, from) => DBOS.withNextWorkflowID(id, () => count(from)));
