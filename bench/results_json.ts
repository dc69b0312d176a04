/**
 * The form of the files in `bench/results/`. `deno fmt` leaves them out, because it would break their long lines.
 *
 * @module
 */

/**
 * Returns the text of a file of results: JSON with one line for each variant, so that a diff shows which were measured.
 *
 * @param depth The number of keys that lead to a variant. Each value at this depth is written in one line.
 */
export function resultsJson(results: object, depth: number): string {
  return `${linesOf(results, depth, "")}\n`;
}

function linesOf(value: unknown, depth: number, indent: string): string {
  if (depth === 0 || typeof value !== "object" || value === null || Array.isArray(value)) {
    return JSON.stringify(value);
  }
  const inner = `${indent}  `;
  const members = Object.entries(value).filter(([, member]) => member !== undefined)
    .map(([key, member]) => `\n${inner}${JSON.stringify(key)}: ${linesOf(member, depth - 1, inner)}`);
  return `{${members.join(",")}\n${indent}}`;
}
