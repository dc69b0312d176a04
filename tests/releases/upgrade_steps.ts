/**
 * The edits that the programs of the last release's manual need. Each follows a step of `CHANGELOG.md`.
 *
 * @module
 */

/** An edit of one page or example of the last release. */
export interface UpgradeEdit {
  /** The heading of the step in `CHANGELOG.md`. */
  readonly step: string;
  /** The path of the file in the release. */
  readonly file: string;
  /** The text that is replaced, wherever the file has it. */
  readonly from: string;
  readonly to: string;
}

/** The edits, which are applied in this order. */
export const UPGRADE_EDITS: readonly UpgradeEdit[] = [];
