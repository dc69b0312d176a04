/**
 * The HTTP endpoint through which an operator inspects and manages the runs of a Worker's workflows.
 *
 * @module
 */

import { parsePlainValue } from "../../../runtime/config/values.ts";
import type { EdgeInvocation } from "../../core/invocation.ts";
import type { Handled } from "../../../runtime/base/model/definition.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { storedNameOf } from "../../../runtime/base/model/job.ts";
import { ownError } from "../../../runtime/base/model/own_errors.ts";
import { httpStatus } from "../../../runtime/transport/http_calls.ts";
import { toBase64 } from "../../../runtime/base/util/bytes.ts";
import { countFailures, type SendOperatorRequest } from "../../../os/workflow/inspect/failure_groups.ts";
import {
  BULK_ACTIONS,
  joinResponseMessages,
  type OperatorRequest,
  PAGE_SIZE,
  PAUSE_ACTIONS,
  RUN_CHANGING_ACTIONS,
  type SelectedRun,
} from "../../../os/workflow/inspect/messages.ts";
import { recordedValuesOf } from "../../../os/workflow/inspect/values.ts";
import { memberOf } from "../../../runtime/server/server.ts";
import { workflowsIn } from "../../../runtime/server/workflows.ts";

/**
 * Limits on the work of one request, which keep it to a few hundred store operations. Each store operation is a
 * subrequest, and Cloudflare limits their number.
 */
const REQUEST_LIMITS = { counted: 600, searches: 4, selections: 30, changed: 50 } as const;

/**
 * Handles an operator's request. Its query has `service`, and the input fields of `Debug.Workflows`. An empty query
 * lists the workflows.
 */
export async function manageWorkflows(
  request: Request,
  services: readonly Handled[],
  invocation: EdgeInvocation,
): Promise<Response> {
  try {
    const result = await invocation.keepOpenDuring(() => performRequest(request, services, invocation));
    return new Response(JSON.stringify(result, toJsonCompatible), {
      headers: { "content-type": "application/json" },
    });
  } catch (thrown) {
    const error = MuonError.from(thrown);
    return Response.json({ code: error.status, message: error.detail }, { status: httpStatus(error.status) });
  }
}

/** A replacer for `JSON.stringify` that converts types that JSON lacks, because the values of a run may have such types. */
function toJsonCompatible(_: string, value: unknown): unknown {
  if (typeof value === "bigint" || (typeof value === "number" && !Number.isFinite(value))) {
    return String(value);
  }
  if (value instanceof Map || value instanceof Set) return [...value];
  return ArrayBuffer.isView(value)
    ? toBase64(new Uint8Array(value.buffer, value.byteOffset, value.byteLength))
    : value;
}

async function performRequest(
  request: Request,
  services: readonly Handled[],
  invocation: EdgeInvocation,
): Promise<unknown> {
  const { method, url } = request;
  const { searchParams, search } = new URL(url);
  const { service, workflow, limit, noEffect, force, latest, olderThan, ...query } = Object.fromEntries(
    searchParams,
  );
  const { action = query.id === undefined ? "list" : "show" } = query;
  const expectedMethod = [...RUN_CHANGING_ACTIONS, ...PAUSE_ACTIONS].includes(action) ? "POST" : "GET";
  if (method !== expectedMethod) {
    throw ownError("invalid_argument", `The action ${action} needs ${expectedMethod}`);
  }
  const workflows = services.flatMap(({ definition, implementation }) =>
    workflowsIn(definition.jobs).map((job) => ({
      service: definition.name,
      workflow: storedNameOf(job),
      ask: (async (operatorRequest) => {
        const code = { service: definition, method: memberOf(definition, implementation, job.member) };
        const inspector = await job.workflow.inspect(invocation.mesh, definition.name, code);
        return await joinResponseMessages(inspector.respond(operatorRequest));
      }) as SendOperatorRequest,
    }))
  );
  if (search === "") {
    const pageSize = Math.min(PAGE_SIZE.most, Math.ceil(REQUEST_LIMITS.counted / workflows.length));
    const searchesPerWorkflow = Math.ceil(REQUEST_LIMITS.searches / workflows.length);
    return await Promise.all(workflows.map(async ({ ask: sendRequest, ...names }) => ({
      ...names,
      ...await sendRequest({ action: "summary", limit: Math.ceil(pageSize / 4) }),
      ...await countFailures(sendRequest, { searches: searchesPerWorkflow, pages: 1, pageSize }),
    })));
  }
  const target = workflows.find((candidate) =>
    candidate.service === service && candidate.workflow === workflow
  );
  if (target === undefined) {
    throw ownError("not_found", "Name a workflow of this Worker: ?service=NAME&workflow=METHOD");
  }
  // The fields are not validated here, because the workflow's inspector validates them.
  const operatorRequest = {
    ...query,
    action,
    limit: limit && Number(limit),
    noEffect: noEffect === "true" || noEffect,
    force: force === "true" || force,
    latest: latest === "true" || latest,
    olderThan: olderThan && ageOf(olderThan, action === "delete" || query.for === "delete"),
  } as OperatorRequest;
  if (action === "values") {
    return recordedValuesOf(await target.ask({ ...operatorRequest, action: "export" }));
  }
  if (action === "select") return await selectRuns(target.ask, operatorRequest);
  const isBulk = query.id === undefined && BULK_ACTIONS.some((name) => name === action);
  return isBulk
    ? await changeFirstRuns(target.ask, operatorRequest, request)
    : await target.ask(operatorRequest);
}

/** Parses `olderThan` into ms. A bare number is ms, but only if the request is no part of a deletion. */
function ageOf(text: string, isDeletion: boolean): number {
  if (!isDeletion && Number.isFinite(Number(text))) return Number(text);
  try {
    return Math.ceil(parsePlainValue("retention", [text], "olderThan") as number);
  } catch (error) {
    throw ownError("invalid_argument", (error as Error).message);
  }
}

/** Returns the runs that match a filter, with their count. */
async function selectRuns(sendRequest: SendOperatorRequest, filter: OperatorRequest): Promise<unknown> {
  const runs: SelectedRun[] = [];
  let { after } = filter;
  for (
    let requestCount = 0;
    requestCount < (filter.limit === undefined ? REQUEST_LIMITS.selections : 1);
    requestCount++
  ) {
    const page = await sendRequest({ ...filter, action: "select", after });
    runs.push(...page.runs);
    after = page.next;
    if (after === undefined) break;
  }
  return { count: runs.length, runs, next: after };
}

/**
 * Applies a bulk action to the first runs that the request body lists. The response lists the remaining runs, so it can
 * be the body of the next request.
 */
async function changeFirstRuns(
  sendRequest: SendOperatorRequest,
  operatorRequest: OperatorRequest,
  request: Request,
): Promise<unknown> {
  const { runs } = Object(await request.json().catch(() => undefined));
  if (!Array.isArray(runs)) {
    throw ownError(
      "invalid_argument",
      `The action ${operatorRequest.action} needs the id of a run, or as its body the response to action=select&for=${operatorRequest.action}`,
    );
  }
  const remainingRuns = runs.slice(REQUEST_LIMITS.changed);
  return {
    ...await sendRequest({ ...operatorRequest, runs: runs.slice(0, REQUEST_LIMITS.changed) }),
    count: remainingRuns.length,
    runs: remainingRuns,
  };
}
