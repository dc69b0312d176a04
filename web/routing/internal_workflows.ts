/**
 * Recognizes the workflows that do not state `perAccount`, and so are only for the services of the mesh. The mark
 * `MESH_ONLY` of their endpoints closes them. This file serves the checks and messages around that rule.
 *
 * @module
 */

import { WORKFLOW, WORKFLOW_OPERATION } from "../../os/workflow/names.ts";
import type { EndpointRecord, ServiceRecord } from "../../plugin.ts";
import { MESH_ONLY } from "../../runtime/base/model/http_route.ts";
import { exposureOf, methodNamesOf, patternsIn } from "./exposure.ts";

type ServiceMethods = Pick<ServiceRecord, "name" | "endpoints">;

/** The reason and the cure for a pattern that names the start of such a workflow. */
export const LACKS_PER_ACCOUNT: string =
  "its workflow does not state perAccount, and so is only for your own services: " +
  "write perAccount: true, or perAccount: false if all users share the runs";

/** Returns all operations of a service's workflows that do not state `perAccount`. */
export function internalOperationsOf({ endpoints }: ServiceMethods): readonly EndpointRecord[] {
  const workflowNames = endpoints.filter(isInternalStart).map(({ metadata }) => metadata[WORKFLOW]);
  return endpoints.filter(({ metadata }) => workflowNames.includes(metadata[WORKFLOW]));
}

/** Returns the patterns that are the full name of the start of such a workflow, unless another pattern excludes it. */
export function patternsOfInternalStarts(
  patterns: string | undefined,
  records: readonly ServiceMethods[],
): readonly string[] {
  const exposureInMesh = exposureOf(patterns, { areInMesh: true });
  const names = records.flatMap((record) =>
    record.endpoints.filter((endpoint) =>
      isInternalStart(endpoint) && exposureInMesh.allows(record, endpoint)
    )
      .flatMap((endpoint) => methodNamesOf(record, endpoint))
  );
  return patternsIn(patterns).filter((pattern) => names.includes(pattern));
}

/** A workflow that states `perAccount` always lets its `start` be exposed. */
function isInternalStart({ metadata }: EndpointRecord): boolean {
  return metadata[WORKFLOW_OPERATION] === "start" && metadata[MESH_ONLY] === "true";
}
