/**
 * Parses the comma-separated lists that flags and config files contain.
 *
 * @module
 */

/** Splits the value of a flag at its commas. */
export function listOf(text: string | undefined): readonly string[] {
  return (text ?? "").split(",").map((part) => part.trim()).filter((part) => part !== "");
}
