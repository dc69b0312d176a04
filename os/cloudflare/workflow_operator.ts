/**
 * The path at which an operator sees and steers the runs of a Worker's workflows.
 *
 * @module
 */

import type { Visit } from "../../runtime/edge/visit.ts";
import type { ServiceDefinition } from "../../runtime/model/definition.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { storedNameOf } from "../../runtime/model/job.ts";
import { ownError } from "../../runtime/model/own_errors.ts";
import { httpStatus } from "../../runtime/transport/http/errors.ts";
import { toBase64 } from "../../runtime/util/bytes.ts";
import { type Ask, countFailures } from "../workflow/inspect/failure_groups.ts";
import {
  BULK_ACTIONS,
  CHANGES,
  joined,
  type OperatorRequest,
  PAGE_SIZE,
  type SelectedRun,
} from "../workflow/inspect/messages.ts";
import { valuesOf } from "../workflow/inspect/values.ts";

/** Each store operation is a subrequest, which Cloudflare limits. These keep a request at some hundred of them. */
const LIMITS = { counted: 600, searches: 4, selections: 30, changed: 50 } as const;

/** Responds to a request whose query has `service`, and the input of `Debug.Workflows`. An empty query lists the workflows. */
export async function manageWorkflows(
  request: Request,
  services: readonly ServiceDefinition[],
  visit: Visit,
): Promise<Response> {
  try {
    const result = await visit.during(() => resultOf(request, services, visit));
    return new Response(JSON.stringify(result, nearestJson), {
      headers: { "content-type": "application/json" },
    });
  } catch (thrown) {
    const error = MuonError.from(thrown);
    return Response.json({ code: error.status, message: error.detail }, { status: httpStatus(error.status) });
  }
}

/** The values of a run may have types that JSON lacks. */
function nearestJson(_: string, value: unknown): unknown {
  if (typeof value === "bigint" || (typeof value === "number" && !Number.isFinite(value))) {
    return String(value);
  }
  if (value instanceof Map || value instanceof Set) return [...value];
  return ArrayBuffer.isView(value)
    ? toBase64(new Uint8Array(value.buffer, value.byteOffset, value.byteLength))
    : value;
}

async function resultOf(
  request: Request,
  services: readonly ServiceDefinition[],
  visit: Visit,
): Promise<unknown> {
  const { method, url } = request;
  const { searchParams, search } = new URL(url);
  const { service, workflow, limit, noEffect, latest, olderThan, ...query } = Object.fromEntries(
    searchParams,
  );
  const { action = query.id === undefined ? "list" : "show" } = query;
  const expected = CHANGES.includes(action) ? "POST" : "GET";
  if (method !== expected) throw ownError("invalid_argument", `The action ${action} needs ${expected}`);
  const workflows = services.flatMap(({ name, jobs = [] }) =>
    jobs.filter((job) => job.workflow !== undefined).map((job) => ({
      service: name,
      workflow: storedNameOf(job),
      ask: (async (asked) =>
        await joined((await job.workflow!.inspect(visit.mesh, name)).respond(asked))) as Ask,
    }))
  );
  if (search === "") {
    const pageSize = Math.min(PAGE_SIZE.most, Math.ceil(LIMITS.counted / workflows.length));
    const searches = Math.ceil(LIMITS.searches / workflows.length);
    return await Promise.all(workflows.map(async ({ ask, ...names }) => ({
      ...names,
      ...await ask({ action: "summary", limit: Math.ceil(pageSize / 4) }),
      ...await countFailures(ask, { searches, pages: 1, pageSize }),
    })));
  }
  const found = workflows.find((one) => one.service === service && one.workflow === workflow);
  if (found === undefined) {
    throw ownError("not_found", "Name a workflow of this Worker: ?service=NAME&workflow=METHOD");
  }
  // The inspector checks the fields.
  const asked = {
    ...query,
    action,
    limit: limit && Number(limit),
    noEffect: noEffect === "true" || noEffect,
    latest: latest === "true" || latest,
    olderThan: olderThan && Number(olderThan),
  } as OperatorRequest;
  if (action === "values") return valuesOf(await found.ask({ ...asked, action: "export" }));
  if (action === "select") return await select(found.ask, asked);
  const isBulk = query.id === undefined && BULK_ACTIONS.some((name) => name === action);
  return isBulk ? await changeSome(found.ask, asked, request) : await found.ask(asked);
}

/** Returns the runs that fit a filter, with their count. */
async function select(ask: Ask, filter: OperatorRequest): Promise<unknown> {
  const runs: SelectedRun[] = [];
  let { after } = filter;
  for (let requests = 0; requests < (filter.limit === undefined ? LIMITS.selections : 1); requests++) {
    const page = await ask({ ...filter, action: "select", after });
    runs.push(...page.runs);
    after = page.next;
    if (after === undefined) break;
  }
  return { count: runs.length, runs, next: after };
}

/** Changes the first runs of the body. The response has the other runs, so it can be the body of the next request. */
async function changeSome(ask: Ask, asked: OperatorRequest, request: Request): Promise<unknown> {
  const { runs } = Object(await request.json().catch(() => undefined));
  if (!Array.isArray(runs)) {
    throw ownError(
      "invalid_argument",
      `The action ${asked.action} needs the id of a run, or as its body the response to action=select&for=${asked.action}`,
    );
  }
  const left = runs.slice(LIMITS.changed);
  return { ...await ask({ ...asked, runs: runs.slice(0, LIMITS.changed) }), count: left.length, runs: left };
}
