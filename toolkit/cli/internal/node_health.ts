/**
 * Queries each node for its health and its failing checks.
 *
 * @module
 */

import type { ServiceRecord } from "../../../plugin.ts";
import { isObject } from "../../../runtime/base/model/record/record.ts";
import type { Health } from "../../../runtime/server/debug.ts";
import { callEachNode, type NodeResponse, recordWithOnlyNode } from "../nodes.ts";

/** A node's response to `Debug.Health`, together with its failing checks. */
export interface HealthResponse extends NodeResponse<Health> {
  /** The reason for each failing check, by the check's name. It is `undefined` if no check fails. */
  readonly failingChecks: Readonly<Record<string, unknown>> | undefined;
}

/**
 * Queries the health of all nodes. Unless `runsChecks` is `false`, it also makes the nodes run their readiness checks,
 * because an idle node has only a stale result.
 */
export async function healthOfNodes(
  commandLine: Parameters<typeof callEachNode>[0],
  records: readonly ServiceRecord[],
  { runsChecks = true, ...options }: {
    readonly signal: AbortSignal;
    readonly warm?: boolean;
    readonly runsChecks?: boolean;
  },
): Promise<readonly HealthResponse[]> {
  const responses = await callEachNode<Health>(commandLine, records, {
    ...options,
    endpoint: "Debug.Health",
  });
  const recordsToCheck = responses.filter(({ value: responseBody }) =>
    runsChecks && responseBody?.status === "ok"
  )
    .map(recordWithOnlyNode);
  const readinessResponses = await callEachNode<{ readonly failing?: unknown }>(commandLine, recordsToCheck, {
    endpoint: "Debug.Ready",
    signal: options.signal,
  });
  const failingChecksByNode = new Map(
    readinessResponses.map(({ node, value: responseBody }) => [node, responseBody?.failing]),
  );
  return responses.map((response) => {
    const { unready: lastFailingChecks, deaf: problemBySubscription, warnings: warningBySubscription } =
      response.value ?? {};
    const failingChecks = [lastFailingChecks, failingChecksByNode.get(response.node)].filter(isObject)
      .flatMap((reasonByCheck) => Object.entries(reasonByCheck))
      // Leave out the subscriptions that have a problem or a warning: `Debug.Ready` lists them too, but they are
      // reported separately.
      .filter(([checkName]) =>
        !Object.hasOwn({ ...Object(problemBySubscription), ...Object(warningBySubscription) }, checkName)
      );
    return {
      ...response,
      failingChecks: failingChecks.length === 0 ? undefined : Object.fromEntries(failingChecks),
    };
  });
}
