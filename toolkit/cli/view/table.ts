/**
 * Tables that fit the terminal.
 *
 * @module
 */

import type { Io } from "../command.ts";
import { sanitize, type Style, styleOf, truncateToWidth, widthOf } from "./style.ts";

/** A column of a table. */
export interface Column {
  /** The column's title. */
  readonly title: string;
  /** Whether the column's values are right-aligned, as numbers are. @default {false} */
  readonly right?: boolean;
  /** Whether the column is truncated if the terminal is too narrow. @default {false} */
  readonly flexible?: boolean;
}

/** A cell: text, or text in a colour. */
export type Cell = string | { readonly text: string; readonly colour: keyof Style };

/** The minimum width to which a column is truncated. */
const MIN_COLUMN_WIDTH = 8;

/**
 * Formats a table with a header line.
 *
 * @param rows The rows. Their cells may hold text from other programs, because control characters are replaced.
 * @param options The output for which the table is formatted, and the indentation.
 *
 * @example
 * ```ts
 * table(["NAME", { title: "NODES", right: true }], [["greeter", "2"]], { io });
 * ```
 */
export function formatTable(
  headers: readonly (string | Column)[],
  rows: readonly (readonly Cell[])[],
  { io, indent = "" }: { readonly io: Pick<Io, "width" | "colour">; readonly indent?: string },
): string {
  const style = styleOf(io);
  const columns = headers.map((header): Column => typeof header === "string" ? { title: header } : header);
  const titleCells = columns.map(({ title }): Cell => ({ text: title, colour: "dim" }));
  const sanitizedRows = [titleCells, ...rows].map((row) =>
    row.map((cell) =>
      typeof cell === "string" ? { text: sanitize(cell) } : { ...cell, text: sanitize(cell.text) }
    )
  );
  const columnWidths = columns.map((_, index) =>
    Math.max(...sanitizedRows.map((row) => widthOf(row[index]!.text)))
  );
  let excessWidth = indent.length + columnWidths.reduce((sum, width) => sum + width + 2, -2) - io.width;
  for (const [index, { flexible: isTruncatable }] of columns.entries()) {
    if (isTruncatable !== true || excessWidth <= 0) continue;
    const width = Math.max(MIN_COLUMN_WIDTH, columnWidths[index]! - excessWidth);
    excessWidth -= Math.max(0, columnWidths[index]! - width);
    columnWidths[index] = Math.min(columnWidths[index]!, width);
  }
  const lines = sanitizedRows.map((row) => {
    const formattedCells = row.map(({ text, ...cell }, index) => {
      // Never truncate an error, which is a red cell. Its line gets longer instead.
      const shownText = "colour" in cell && cell.colour === "red"
        ? text
        : truncateToWidth(text, columnWidths[index]!);
      const padding = " ".repeat(Math.max(0, columnWidths[index]! - widthOf(shownText)));
      const colouredText = "colour" in cell ? style[cell.colour as keyof Style](shownText) : shownText;
      return columns[index]!.right === true ? padding + colouredText : colouredText + padding;
    });
    return (indent + formattedCells.join("  ")).trimEnd();
  });
  return `${lines.join("\n")}\n`;
}
