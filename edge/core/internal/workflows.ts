/**
 * Checks that the edge can serve the workflows of a service.
 *
 * @module
 */

import type { ServiceDefinition } from "../../../runtime/base/model/definition.ts";
import { MESH_ONLY } from "../../../runtime/base/model/http_route.ts";
import { StartError } from "../../../runtime/base/system/start_error.ts";
import type { EdgeHost, EdgeOptions } from "../options.ts";
import { workflowsIn } from "../../../runtime/server/workflows.ts";

/**
 * @throws {StartError} If nothing would wake the runs of a workflow, or if unauthenticated callers could control the
 *   runs.
 */
export function checkWorkflows(
  { name, jobs = [], endpoints }: ServiceDefinition,
  options: Pick<EdgeOptions, "public">,
  host: EdgeHost | undefined,
): void {
  const [workflowJob] = workflowsIn(jobs);
  if (workflowJob !== undefined && !host?.wakesWorkflows) {
    throw new StartError(
      `The workflow ${name}/${workflowJob.member} needs a process, or the entry "@muon/muon/cloudflare". Other platforms can only call it` +
        (host?.advice ?? ""),
    );
  }
  const meshOnlyEndpoint = endpoints.find(({ metadata }) => metadata?.[MESH_ONLY] === "true");
  if (meshOnlyEndpoint !== undefined && options.public === "all") {
    throw new StartError(
      `Anybody could call ${meshOnlyEndpoint.name}. Remove the option public: "all", or give the workflow perAccount, and list each operation in its option expose`,
    );
  }
}
