/**
 * Writes the stored figures of the rows into the manual.
 *
 * @module
 */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { LIBRARIES } from "../../tests/faults/network/deployment.ts";
import type { Figures } from "../../tests/faults/network/figures.ts";
import { ROWS } from "../../tests/faults/network/rows.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { format } from "../results.ts";
import { columnOf, readResults, type Results } from "./results.ts";

/** The page, from the project's root. */
export const PAGE = "bench/network/README.md";

const COLUMNS = LIBRARIES.flatMap((library) => [false, true].map((tls) => columnOf({ library, tls })));
/** The page's first table, and the paragraph after it. */
const GENERATED = /^\| row [^]*?\n\nMeasured on [^]*?\n(?=\n|$(?!\n))/m;

/** Returns the figures of a run in a few words. */
export function cellOf({ failed, failedIdempotent, lastFailure, back, known, speed }: Figures): string {
  const after = (time: number | null) => time === null ? "never" : `${time} s`;
  return [
    failed === 0 && "0",
    !!failed && `${failed} (${failedIdempotent}) in ${Math.max(0, lastFailure!)} s`,
    back !== undefined && `back: ${after(back)}`,
    known !== undefined && `known: ${after(known)}`,
    speed !== undefined && `${speed} MB/s`,
  ].filter(Boolean).join("; ");
}

/**
 * Returns the page with the table of these results.
 *
 * @throws {TypeError} If the page has no place for it.
 */
export function withTable(page: string, results: Results): string {
  if (!GENERATED.test(page)) throw new TypeError(`${PAGE} has no table that "Measured on" follows`);
  const lines = [
    ["row", "fault", ...COLUMNS],
    ["---", "---", ...COLUMNS.map(() => "---")],
    ...ROWS.map(({ name, fault }) => [
      `\`${name}\``,
      fault,
      ...COLUMNS.map((column) => results[name]?.[column]).map((run) => run ? cellOf(run.figures) : "–"),
    ]),
  ];
  const runs = Object.values(results).flatMap((columns) => Object.values(columns));
  const list = (values: readonly string[]) => [...new Set(values)].sort().join(", ");
  const conditions = `Measured on ${list(runs.map(({ date }) => date.slice(0, 10)))}. ` +
    `Machine: ${list(runs.map(({ machine }) => machine))}. ` +
    `Versions: ${list(runs.flatMap(({ versions }) => versions))}.`;
  const table = lines.map((cells) => `| ${cells.join(" | ")} |\n`).join("");
  return page.replace(GENERATED, () => `${table}\n${conditions}\n`);
}

/** Replaces the table of {@link PAGE}. */
export function writePage(): void {
  const path = join(ROOT, PAGE);
  writeFileSync(path, withTable(readFileSync(path, "utf8"), readResults()));
  format(path);
}
