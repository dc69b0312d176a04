/**
 * Asks each node for its health and its failing checks.
 *
 * @module
 */

import type { ServiceRecord } from "../../plugin.ts";
import { isObject } from "../../runtime/model/record/record.ts";
import type { Health } from "../../runtime/server/debug.ts";
import { eachNode, type NodeAnswer } from "./nodes.ts";

/** What a node said to `Debug.Health`, and its failing checks. */
export interface HealthAnswer extends NodeAnswer<Health> {
  /** Why its checks fail, by their names; `undefined`: none fails. */
  readonly failing: Readonly<Record<string, unknown>> | undefined;
}

/**
 * Asks all nodes. Unless `runsChecks` is `false`, they also run their checks now: an idle node has an old result, and
 * older releases keep none.
 */
export async function healthOfNodes(
  line: Parameters<typeof eachNode>[0],
  records: readonly ServiceRecord[],
  { runsChecks = true, ...how }: {
    readonly signal: AbortSignal;
    readonly warm?: boolean;
    readonly runsChecks?: boolean;
  },
): Promise<readonly HealthAnswer[]> {
  const answers = await eachNode<Health>(line, records, { ...how, endpoint: "Debug.Health" });
  const running = answers.filter(({ value }) => runsChecks && value?.status === "ok")
    .map(({ record, node }) => ({ ...record, nodes: [node] }));
  const checked = await eachNode<{ readonly failing?: unknown }>(line, running, {
    endpoint: "Debug.Ready",
    signal: how.signal,
  });
  const failingNow = new Map(checked.map(({ node, value }) => [node, value?.failing]));
  return answers.map((answer) => {
    const { unready, deaf, warnings } = answer.value ?? {};
    const failing = [unready, failingNow.get(answer.node)].filter(isObject)
      .flatMap((checks) => Object.entries(checks))
      // `Debug.Ready` also lists the subscriptions with a problem or a warning, which have a message of their own.
      .filter(([name]) => !Object.hasOwn({ ...Object(deaf), ...Object(warnings) }, name));
    return { ...answer, failing: failing.length === 0 ? undefined : Object.fromEntries(failing) };
  });
}
