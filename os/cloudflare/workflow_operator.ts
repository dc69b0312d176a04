/**
 * The path at which an operator sees and steers the runs of a Worker's workflows.
 *
 * @module
 */

import type { Visit } from "../../runtime/edge/visit.ts";
import type { ServiceDefinition } from "../../runtime/model/definition.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { httpStatus } from "../../runtime/transport/http/errors.ts";
import { CHANGES, joined } from "../workflow/inspect/messages.ts";

/** Responds to a request whose query has `service`, and the input of `Debug.Workflows`. An empty query lists the workflows. */
export async function manageWorkflows(
  request: Request,
  services: readonly ServiceDefinition[],
  visit: Visit,
): Promise<Response> {
  try {
    return Response.json(await visit.during(() => resultOf(request, services, visit)));
  } catch (thrown) {
    const error = MuonError.from(thrown);
    return Response.json({ code: error.status, message: error.detail }, { status: httpStatus(error.status) });
  }
}

async function resultOf(
  { method, url }: Request,
  services: readonly ServiceDefinition[],
  visit: Visit,
): Promise<unknown> {
  const { searchParams, search } = new URL(url);
  const { service, workflow, limit, ...query } = Object.fromEntries(searchParams);
  const { action = query.id === undefined ? "list" : "show" } = query;
  const expected = CHANGES.includes(action) ? "POST" : "GET";
  if (method !== expected) throw new MuonError("invalid_argument", `The action ${action} needs ${expected}`);
  const workflows = services.flatMap(({ name, jobs = [] }) =>
    jobs.filter((job) => job.workflow !== undefined).map((job) => ({
      service: name,
      workflow: job.member,
      ask: async (request: unknown) =>
        await joined((await job.workflow!.inspect(visit.mesh, name)).respond(request)),
    }))
  );
  if (search === "") {
    return await Promise.all(
      workflows.map(async ({ ask, ...names }) => ({ ...names, ...await ask({ action: "summary" }) })),
    );
  }
  const found = workflows.find((one) => one.service === service && one.workflow === workflow);
  if (found === undefined) {
    throw new MuonError("not_found", "Name a workflow of this Worker: ?service=NAME&workflow=METHOD");
  }
  return await found.ask({ ...query, action, limit: limit && Number(limit) });
}
