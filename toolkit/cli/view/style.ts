/**
 * Prepares text for a terminal: adds colours, and removes control characters from text that other programs have
 * written.
 *
 * @module
 */

import { styleText } from "node:util";

/** Functions that colour a text, or leave it unchanged if colours are off. */
export interface Style {
  /** Styles less important text. */
  dim(text: string): string;
  /** Styles names. */
  bold(text: string): string;
  /** Styles errors and failures. */
  red(text: string): string;
  /** Styles successes. */
  green(text: string): string;
  /** Styles warnings. */
  yellow(text: string): string;
}

// Do not let `styleText` check stdout, because the caller has decided for its own output.
const stylerOf = (format: keyof Style) => (text: string) =>
  text === "" ? "" : styleText(format, text, { validateStream: false });
const leaveUnchanged = (text: string) => text;
const COLOURED_STYLE: Style = {
  dim: stylerOf("dim"),
  bold: stylerOf("bold"),
  red: stylerOf("red"),
  green: stylerOf("green"),
  yellow: stylerOf("yellow"),
};
const PLAIN_STYLE: Style = {
  dim: leaveUnchanged,
  bold: leaveUnchanged,
  red: leaveUnchanged,
  green: leaveUnchanged,
  yellow: leaveUnchanged,
};

/** Returns the style for an output: coloured or plain. */
export function styleOf({ colour }: { readonly colour: boolean }): Style {
  return colour ? COLOURED_STYLE : PLAIN_STYLE;
}

/**
 * Makes untrusted text safe for a terminal: puts it on one line, and replaces its control characters. The two joiners
 * stay, because Persian and emoji need them.
 */
export function sanitize(text: string): string {
  return text.replaceAll(/(?:\r?\n|\t)[ \t]*/g, " ").replaceAll(
    /(?!\p{Join_Control})[\p{Cc}\p{Cf}\u2028\u2029]/gu,
    "\ufffd",
  );
}

/** Returns the number of terminal columns that a text takes, ignoring colour codes. */
export function widthOf(text: string): number {
  // deno-lint-ignore no-control-regex
  const uncolouredText = text.includes("\x1b") ? text.replaceAll(/\x1b\[\d+m/g, "") : text;
  if (/^[\x20-\x7e]*$/.test(uncolouredText)) return uncolouredText.length;
  let width = 0;
  // Joined emoji are drawn as one.
  for (const character of uncolouredText.replaceAll(/\u200d\p{Extended_Pictographic}/gu, "")) {
    if (/[\p{M}\p{Join_Control}]/u.test(character)) continue;
    // East Asian letters and emoji take two columns.
    width +=
      /[\u1100-\u115f\u2e80-\ua4cf\uac00-\ud7a3\uf900-\ufaff\ufe30-\ufe6f\uff00-\uff60\uffe0-\uffe6]|\p{Emoji_Presentation}/u
          .test(character)
        ? 2
        : 1;
  }
  return width;
}

/** Truncates a text without colour codes to a number of columns, and marks the cut with `…`. */
export function truncateToWidth(text: string, width: number): string {
  if (widthOf(text) <= width) return text;
  let prefix = "";
  let usedWidth = 0;
  for (const character of text) {
    usedWidth += widthOf(character);
    if (usedWidth > width - 1) break;
    prefix += character;
  }
  return `${prefix}…`;
}
