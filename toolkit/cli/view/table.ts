/**
 * Tables that fit the terminal.
 *
 * @module
 */

import type { Io } from "../command.ts";
import { clean, cut, type Style, styleOf, widthOf } from "./style.ts";

/** A column. */
export interface Column {
  /** Its title. */
  readonly title: string;
  /** Whether its values stand at the right, as numbers do. @default {false} */
  readonly right?: boolean;
  /** Whether it is cut where the terminal is too narrow. @default {false} */
  readonly flexible?: boolean;
}

/** A cell: text, or text in a colour. */
export type Cell = string | { readonly text: string; readonly colour: keyof Style };

/** No column is cut to less than this. */
const LEAST = 8;

/**
 * A table with a line for its titles.
 *
 * @param rows Their cells may hold what other programs wrote: control characters are replaced.
 * @param how Where it is written, and how far it is indented.
 *
 * @example
 * ```ts
 * table(["NAME", { title: "NODES", right: true }], [["greeter", "2"]], { io });
 * ```
 */
export function table(
  heads: readonly (string | Column)[],
  rows: readonly (readonly Cell[])[],
  { io, indent = "" }: { readonly io: Pick<Io, "width" | "colour">; readonly indent?: string },
): string {
  const style = styleOf(io);
  const columns = heads.map((head): Column => typeof head === "string" ? { title: head } : head);
  const titles = columns.map(({ title }): Cell => ({ text: title, colour: "dim" }));
  const cells = [titles, ...rows].map((row) =>
    row.map((cell) => typeof cell === "string" ? { text: clean(cell) } : { ...cell, text: clean(cell.text) })
  );
  const widths = columns.map((_, at) => Math.max(...cells.map((row) => widthOf(row[at]!.text))));
  let excess = indent.length + widths.reduce((sum, width) => sum + width + 2, -2) - io.width;
  for (const [at, { flexible }] of columns.entries()) {
    if (flexible !== true || excess <= 0) continue;
    const width = Math.max(LEAST, widths[at]! - excess);
    excess -= Math.max(0, widths[at]! - width);
    widths[at] = Math.min(widths[at]!, width);
  }
  const lines = cells.map((row) => {
    const parts = row.map(({ text, ...cell }, at) => {
      // An error is never cut: its line gets longer.
      const shown = "colour" in cell && cell.colour === "red" ? text : cut(text, widths[at]!);
      const space = " ".repeat(Math.max(0, widths[at]! - widthOf(shown)));
      const painted = "colour" in cell ? style[cell.colour as keyof Style](shown) : shown;
      return columns[at]!.right === true ? space + painted : painted + space;
    });
    return (indent + parts.join("  ")).trimEnd();
  });
  return `${lines.join("\n")}\n`;
}
