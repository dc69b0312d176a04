/**
 * The results of the release that the current code has corrected. Any other difference fails.
 *
 * @module
 */

interface Correction {
  /** Matches the steps of the client. @default {any steps} */
  readonly sent?: RegExp;
  /** Matches differing lines, each with its `- ` or `+ ` and its line break. The lines in the group `between` stay. */
  readonly lines: RegExp;
}

const CORRECTIONS: readonly Correction[] = [];

/** Returns the differences of a conversation without those of a correction. */
export function withoutCorrections(differences: readonly string[], steps: readonly string[]): string[] {
  let text = differences.map((line) => `${line}\n`).join("");
  for (const { sent, lines } of CORRECTIONS) {
    if (sent !== undefined && !steps.some((step) => sent.test(step))) continue;
    while (lines.test(text)) text = text.replace(lines, "$<between>");
  }
  return text.split("\n").slice(0, -1);
}
