/**
 * Reads the reason of a failed or blocked run that a release up to commit 793fbd99 has stored, as a text only.
 *
 * The patterns match those stored texts, and must not be updated when the current messages change.
 *
 * @module
 */

/**
 * Parses the stored reason of a run that has no fields beside it. Returns the step that the text names,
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
 * Returns the status at the beginning of the error text in a run's stored reason, such as `not_found` for
 * `[not_found] …`.
 */
export function statusInOldText(error: string): string | undefined {
  return /^\[(\w+)\]/.exec(error)?.[1];
}
