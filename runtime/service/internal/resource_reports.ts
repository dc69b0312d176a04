/**
 * Collects what resources report, for `Debug.Resources`.
 *
 * @module
 */

import { textOf } from "../../base/model/errors.ts";
import type { AnyResource, ResourceFact, ResourceReport } from "../../base/model/resource.ts";
import type { Clock } from "../../base/system/clock.ts";
import { isSecret, redactCredentials, REDACTED } from "../../base/log/redact.ts";
import { CHECK_TIMEOUT } from "../../server/ops.ts";
import { deadlineIn, until } from "../../base/system/phases.ts";
import { reasonOf, type Resources } from "../../mesh/mesh_core.ts";

/**
 * The limits of a response: the number of resources, the number of details for each resource, and the characters of
 * each text.
 */
const REPORT_LIMITS = { resources: 100, facts: 200, characters: 500 };

/**
 * Returns the state of the resources that a service lists, and of other open resources that have a `report` function. A
 * resource that fails, or takes longer than `timeout` ms, gets a `problem`.
 */
export async function reportResources(
  resources: Resources,
  { listed, only = [""], clock, timeout = CHECK_TIMEOUT }: {
    readonly listed: readonly AnyResource[];
    /** The name prefixes of the resources to report. Other resources are not queried. */
    readonly only?: readonly string[] | undefined;
    readonly clock: Clock;
    readonly timeout?: number | undefined;
  },
): Promise<readonly ResourceReport[]> {
  using deadline = deadlineIn(clock, timeout);
  const actualResources = listed.map((resource) => resources.actual(resource));
  const selectedResources = [
    ...new Set([...actualResources, ...resources.opened.filter(({ report }) => report !== undefined)]),
  ]
    .filter(({ name }) => only.some((prefix) => name.startsWith(prefix)));
  const reports = await Promise.all(
    selectedResources.slice(0, REPORT_LIMITS.resources).map(async (resource): Promise<ResourceReport> => {
      // Collect the details even if the check fails, because they may explain the failure, for example by showing the
      // resource's address.
      const [checkResult, factsResult] = await Promise.allSettled([
        until(deadline.signal, resources.check(resource)),
        until(deadline.signal, factsOf(resource, resources)),
      ]);
      const report = {
        name: resource.name,
        facts: factsResult.status === "fulfilled" ? factsResult.value : [],
      };
      const rejectedResult = [checkResult, factsResult].find((result) => result.status === "rejected");
      if (rejectedResult === undefined) return report;
      const isTimeout = deadline.signal.aborted && rejectedResult.reason === deadline.signal.reason;
      return {
        ...report,
        problem: isTimeout
          ? `no response within ${timeout} ms`
          : redactAndTruncate(reasonOf(rejectedResult.reason)),
      };
    }),
  );
  const omittedCount = selectedResources.length - reports.length;
  return omittedCount === 0 ? reports : [...reports, { name: `${omittedCount} more`, facts: [] }];
}

async function factsOf(resource: AnyResource, resources: Resources): Promise<readonly ResourceFact[]> {
  const reportedFacts = await resource.report?.(await resources.use(resource)) ?? [];
  if (!Array.isArray(reportedFacts)) throw new TypeError("report must return an array of { name, value }");
  const facts = reportedFacts.slice(0, REPORT_LIMITS.facts).map(({ name, value, note }) => ({
    name: redactAndTruncate(name),
    value: isSecret(textOf(name)) ? REDACTED : redactAndTruncate(value),
    ...(note === undefined ? {} : { note: redactAndTruncate(note) }),
  }));
  const omittedCount = reportedFacts.length - facts.length;
  return omittedCount === 0 ? facts : [...facts, { name: "…", value: `${omittedCount} more` }];
}

function redactAndTruncate(value: unknown): string {
  const redactedText = redactCredentials(textOf(value));
  return redactedText.length <= REPORT_LIMITS.characters
    ? redactedText
    : `${redactedText.slice(0, REPORT_LIMITS.characters)}…`;
}
