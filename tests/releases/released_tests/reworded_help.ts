/**
 * The texts of `--help` that have other words than in the last release. Empty the table when `LAST_RELEASE` changes.
 *
 * @module
 */

/** The present words, by those of the release. They are replaced wherever a golden file of the release has them. */
export const REWORDED_HELP: Readonly<Record<string, string>> = {};
