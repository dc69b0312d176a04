/**
 * Text for people: colours, and texts of others without what would move the cursor.
 *
 * @module
 */

/** Colours text, or leaves it as it is. */
export interface Style {
  /** Less important. */
  dim(text: string): string;
  /** Names. */
  bold(text: string): string;
  /** What is broken. */
  red(text: string): string;
  /** What is well. */
  green(text: string): string;
  /** What to look at. */
  yellow(text: string): string;
}

const paint = (code: number) => (text: string) => text === "" ? "" : `\x1b[${code}m${text}\x1b[0m`;
const same = (text: string) => text;
const COLOURED: Style = {
  dim: paint(2),
  bold: paint(1),
  red: paint(31),
  green: paint(32),
  yellow: paint(33),
};
const PLAIN: Style = { dim: same, bold: same, red: same, green: same, yellow: same };

/** The colours of an output. */
export function styleOf({ colour }: { readonly colour: boolean }): Style {
  return colour ? COLOURED : PLAIN;
}

/** A text that any program may have written, on one line and without control characters. */
export function clean(text: string): string {
  return text.replaceAll(/(?:\r?\n|\t)[ \t]*/g, " ").replaceAll(/[\p{Cc}\p{Cf}\u2028\u2029]/gu, "\ufffd");
}

/** Columns that a text takes, without its colours. */
export function widthOf(text: string): number {
  // deno-lint-ignore no-control-regex
  const bare = text.includes("\x1b") ? text.replaceAll(/\x1b\[\d+m/g, "") : text;
  if (/^[\x20-\x7e]*$/.test(bare)) return bare.length;
  let width = 0;
  for (const letter of bare) {
    if (/\p{M}/u.test(letter)) continue;
    // East Asian letters and emoji take two columns.
    width +=
      /[\u1100-\u115f\u2e80-\ua4cf\uac00-\ud7a3\uf900-\ufaff\ufe30-\ufe6f\uff00-\uff60\uffe0-\uffe6]|\p{Emoji_Presentation}/u
          .test(letter)
        ? 2
        : 1;
  }
  return width;
}

/** The beginning of a text without colours that fits into so many columns. */
export function cut(text: string, width: number): string {
  if (widthOf(text) <= width) return text;
  let kept = "";
  let used = 0;
  for (const letter of text) {
    used += widthOf(letter);
    if (used > width - 1) break;
    kept += letter;
  }
  return `${kept}…`;
}
