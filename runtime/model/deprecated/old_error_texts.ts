/**
 * Interprets the errors of the releases up to commit 793fbd99, which sent and stored only a message text.
 *
 * This file is frozen. Its patterns match the messages of those releases, and must not be updated when the current
 * messages change.
 *
 * @module
 */

import type { ErrorReason } from "../error_reason.ts";

const REASONS_BY_PATTERN: readonly (readonly [RegExp, ErrorReason])[] = [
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

/** Derives the reason of a `MuonError` of an old release from its message text. */
export function reasonInOldText(
  { id, status, detail }: Readonly<Record<string, unknown>>,
): ErrorReason | undefined {
  if (typeof detail !== "string") return undefined;
  // An engine's message began with the engine's name. For example, a message with the id `muon.redis` began with "Redis
  // at ".
  const enginePrefix = `${String(id).slice("muon.".length)} at `;
  if (status === "resource_exhausted" && detail.toLowerCase().startsWith(enginePrefix)) return "engine_full";
  return REASONS_BY_PATTERN.find(([text]) => text.test(detail))?.[1];
}

/**
 * Parses the failure reason that an old release has stored for a workflow run. Returns the step that the text names,
 * and the index in the text at which the step's error begins.
 */
export function parseOldRunReason(
  reason: string,
): { readonly step: string | undefined; readonly errorAt: number } {
  const taskPattern = String.raw`the (?:undo of|\w+) ("(?:[^"\\]|\\.)*")`;
  const pattern =
    `^(?:The run has failed(?: in ${taskPattern})?|(?:An|The last) attempt of ${taskPattern} has failed): `;
  const [prefix = "", failedTaskJson, blockedTaskJson] = new RegExp(pattern).exec(reason) ?? [];
  const quotedStepName = failedTaskJson ?? blockedTaskJson;
  try {
    return { step: quotedStepName && JSON.parse(quotedStepName), errorAt: prefix.length };
  } catch {
    // Return the name unparsed if it is not valid JSON: the reason may be a step's own error message that only looks
    // like muon's text.
    return { step: quotedStepName, errorAt: prefix.length };
  }
}

/**
 * Returns the status at the beginning of the error text in an old run's stored failure reason, such as `not_found` for
 * `[not_found] …`.
 */
export function statusInOldText(error: string): string | undefined {
  return /^\[(\w+)\]/.exec(error)?.[1];
}
