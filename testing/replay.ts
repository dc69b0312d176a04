/**
 * Checks that new code can continue the existing runs of a workflow.
 *
 * @module
 */

import { scan } from "../decorators/scan.ts";
import { storedNameOf } from "../runtime/base/model/job.ts";
import { type ExportedJournal, workflowsIn } from "../runtime/server/workflows.ts";
import { memberOf } from "../runtime/server/server.ts";
import { realTurn } from "./turns.ts";

/**
 * Replays a journal from `muon workflows export` on a service class, or on an instance. No step is executed.
 *
 * @returns The names of the steps, sleeps and waits with which the run would continue.
 * @throws {MuonError} `failed_precondition`, if this code would block the run. The message says why.
 * @throws {TypeError} If `journal` is not an exported journal, or the class does not have the journal's workflow.
 *
 * @example
 * ```ts
 * await replay(Orders, JSON.parse(await readFile("order-42.json", "utf8"))); // ["delivery"]
 * ```
 */
export async function replay(service: object, journal: ExportedJournal): Promise<readonly string[]> {
  if (journal?.facts?.[0]?.kind !== "start") {
    throw new TypeError("replay needs the parsed JSON that muon workflows export has written");
  }
  const { definition, implementation } = scan(service);
  const job = workflowsIn(definition.jobs).find((candidate) => storedNameOf(candidate) === journal.workflow);
  if (job === undefined) {
    throw new TypeError(`The service "${definition.name}" has no workflow "${journal.workflow}"`);
  }
  const method = memberOf(definition, implementation, job.member);
  return await job.workflow.replay(journal, { method, nextTurn: realTurn });
}
