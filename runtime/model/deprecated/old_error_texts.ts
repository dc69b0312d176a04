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
