/**
 * Finds the errors that caused the findings of `muon doctor`. The dashboard does not need this, because it gets the
 * errors from its own stream of calls.
 *
 * @module
 */

import { readRecordings, type Recording, spansOf } from "../../../os/shared/recordings.ts";
import { isCallersMistake } from "../../../runtime/base/model/call_stats.ts";
import type { Finding, MeshSnapshot } from "../findings.ts";
import { nodeAccessOf } from "./recordings.ts";

/** The number of different errors that a finding names. */
const MAX_CAUSES = 3;

/**
 * Adds the texts of the last errors to each finding about a method, a job or a subscription. A finding stays unchanged if
 * the current user may not read the recorded calls of its nodes.
 */
export async function withCauses(
  findings: readonly Finding[],
  { commandLine, records, signal }: Pick<MeshSnapshot, "records" | "signal"> & {
    readonly commandLine: Parameters<typeof nodeAccessOf>[0];
  },
): Promise<readonly Finding[]> {
  const failingServiceNames = new Set(
    findings.flatMap(({ about: subject }) => subject?.kind === "failure" ? [subject.service] : []),
  );
  if (failingServiceNames.size === 0) return findings;
  const recordings: Recording[] = [];
  await readRecordings(
    await nodeAccessOf(commandLine),
    records.filter(({ name }) => failingServiceNames.has(name)),
    {
      request: { what: ["calls"] },
      signal,
      take: (recording) => recordings.push(recording),
    },
  );
  const failedSpans = spansOf(recordings).map(({ span }) => span)
    .filter(({ kind, status }) => (kind === "server" || kind === "consumer") && status !== "ok");
  return findings.map((finding) => {
    const { kind, service: serviceName, name: endpointName } = finding.about ?? {};
    if (kind !== "failure") return finding;
    const matchingFailedSpans = failedSpans.filter((span) =>
      span.service === serviceName && span.endpoint === endpointName
    );
    const faults = matchingFailedSpans.filter(({ status }) => !isCallersMistake(status));
    const details = (faults.length > 0 ? faults : matchingFailedSpans).flatMap(({ detail }) => detail ?? []);
    const causes = [...new Set(details.reverse())].slice(0, MAX_CAUSES);
    return { ...finding, cause: finding.cause ?? (causes.join("; ") || undefined) };
  });
}
