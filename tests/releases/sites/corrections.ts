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

const CORRECTIONS: readonly Correction[] = [
  // Tracers missed the requests of an application. These now pass `node:http`, as some always did. It drops a header of this
  // name, and hands a request's body over in a later turn, so a route that sends it back sends a stream.
  {
    sent: /__proto__: a/,
    lines: /^- (.*)\["__proto__","a"\],(.*)\n(?<between>(?:.*\n)*?)\+ \1\2\n/m,
  },
  { sent: /\/own\/echo /, lines: /^- content-length: \d+\n\+ transfer-encoding: chunked\n(?<between>)$/ },
];

/** Returns the differences of a conversation without those of a correction. */
export function withoutCorrections(differences: readonly string[], steps: readonly string[]): string[] {
  let text = differences.map((line) => `${line}\n`).join("");
  for (const { sent, lines } of CORRECTIONS) {
    if (sent !== undefined && !steps.some((step) => sent.test(step))) continue;
    while (lines.test(text)) text = text.replace(lines, "$<between>");
  }
  return text.split("\n").slice(0, -1);
}
