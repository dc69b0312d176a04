/**
 * Reads the errors of the releases up to 793fbd99, which sent and stored only a text.
 *
 * This file is frozen. Its texts are those of these releases, and do not follow a change of today's wording.
 *
 * @module
 */

import type { ErrorReason } from "../error_reason.ts";

const REASONS: readonly (readonly [RegExp, ErrorReason])[] = [
  [/^the input has \d+ bytes/, "input_too_large"],
  [/^the output has .*limit maxMessage\)$/s, "output_too_large"],
  [/^a message has .*limit maxMessage\)$/s, "envelope_too_large"],
  [/^the metadata has /, "metadata_too_large"],
  [/^Cannot encode /, "unencodable"],
  [/^A service that this one depends on is unavailable$/, "dependency_unavailable"],
  [
    /^(?:The time for the call is over|The call was canceled|A call to another service failed)$/,
    "inner_call_failed",
  ],
  [/^internal error$/, "hidden"],
  [/maxMessage/, "body_too_large"],
];

/** Returns the reason that the text of a `MuonError` stands for. */
export function reasonInOldText(
  { id, status, detail }: Readonly<Record<string, unknown>>,
): ErrorReason | undefined {
  if (typeof detail !== "string") return undefined;
  // The text of `muon.redis` began with "Redis at ".
  const engine = `${String(id).slice("muon.".length)} at `;
  if (status === "resource_exhausted" && detail.toLowerCase().startsWith(engine)) return "engine_full";
  return REASONS.find(([text]) => text.test(detail))?.[1];
}

/** Returns the step that the stored reason of a workflow's run names, and the index at which its error begins. */
export function leadOfOldRun(
  reason: string,
): { readonly step: string | undefined; readonly errorAt: number } {
  const task = String.raw`the (?:undo of|\w+) ("(?:[^"\\]|\\.)*")`;
  const pattern = `^(?:The run has failed(?: in ${task})?|(?:An|The last) attempt of ${task} has failed): `;
  const [lead = "", failedIn, blockedIn] = new RegExp(pattern).exec(reason) ?? [];
  const quoted = failedIn ?? blockedIn;
  try {
    return { step: quoted && JSON.parse(quoted), errorAt: lead.length };
  } catch {
    // The reason may be the bare error of a step, which only looks like muon's text.
    return { step: quoted, errorAt: lead.length };
  }
}

/** Returns the status with which the error in the stored reason of a run begins. */
export function statusInOldText(error: string): string | undefined {
  return /^\[(\w+)\]/.exec(error)?.[1];
}
