/**
 * The texts of `--help` that have other words than in the last release. Empty the table when `LAST_RELEASE` changes.
 *
 * @module
 */

/** The present words, by those of the release. They are replaced wherever a golden file of the release has them. */
export const REWORDED_HELP: Readonly<Record<string, string>> = {
  "Deliver a dead letter again, by its event's id, or all":
    "Deliver a dead letter again, by its id or its event's, or all",
  "Delete a dead letter, by its event's id, or all": "Delete a dead letter, by its id or its event's, or all",
  "With --delete_queue, --later or --now: only this topic":
    "Only the dead letters, the queue or the events for later of this topic",
};
