/**
 * Finds the errors behind the findings of `muon doctor`. The dashboard has them from its own stream of calls.
 *
 * @module
 */

import { readRecordings, type Recording, spansOf } from "../../os/nodes/recordings.ts";
import { isCallersMistake } from "../../runtime/model/call_stats.ts";
import type { Finding, Survey } from "./findings.ts";
import { accessOf } from "./recordings.ts";

/**
 * Adds the text of the last error to each finding about a method, a job or a subscription. A finding stays as it is if
 * its nodes show their calls only to another user.
 */
export async function withCauses(
  findings: readonly Finding[],
  { line, records, signal }: Pick<Survey, "records" | "signal"> & {
    readonly line: Parameters<typeof accessOf>[0];
  },
): Promise<readonly Finding[]> {
  const failing = new Set(findings.flatMap(({ about }) => about?.kind === "failure" ? [about.service] : []));
  if (failing.size === 0) return findings;
  const recordings: Recording[] = [];
  await readRecordings(await accessOf(line), records.filter(({ name }) => failing.has(name)), {
    request: { what: ["calls"] },
    signal,
    take: (recording) => recordings.push(recording),
  });
  const failures = spansOf(recordings).map(({ span }) => span)
    .filter(({ kind, status }) => (kind === "server" || kind === "consumer") && status !== "ok");
  return findings.map((finding) => {
    const { kind, service, name } = finding.about ?? {};
    if (kind !== "failure") return finding;
    const own = failures.filter((span) => span.service === service && span.endpoint === name);
    const last = own.findLast(({ status }) => !isCallersMistake(status)) ?? own.at(-1);
    return { ...finding, cause: finding.cause ?? last?.detail };
  });
}
