/**
 * Restricts a store or a backup to the buckets that `--buckets` and `--except` select.
 *
 * @module
 */

import {
  bucketGroupOf,
  type BucketSelection,
  isKeySelected,
  isPartial,
  matchesBucketGroup,
} from "./selection.ts";
import { preconditionError, type TransferContext, type TransferSource } from "./transfer.ts";

/** The most bucket names that a message lists. */
const MAX_LISTED_BUCKETS = 20;
/** The pattern for muon's internal buckets. It is always accepted in `--except`, even if no store has such entries. */
const INTERNAL_BUCKETS_PATTERN = "muon.*";
/** Matches the keys of the events that wait in a store's outbox. */
const OUTBOX_EVENT_KEY = /^muon\.outbox(\.(for|later|refused))?\//;

/** Options of {@link sourceWithSelection}. */
export interface SourceSelectionOptions extends Pick<TransferContext, "note"> {
  /**
   * Whether a named bucket, or the whole selection, may be empty. Otherwise an empty one is treated as a mistake in the
   * names.
   */
  readonly allowsEmpty: boolean;
  /** Lists the buckets of the target store. @default {the entries go to a backup} */
  readonly groupsOfTarget?: (() => Promise<ReadonlySet<string>>) | undefined;
}

/**
 * Returns a source with only the selected buckets. Reading it fails after the last entry if a bucket's name is unknown,
 * or if no entry is selected.
 */
export function sourceWithSelection(
  source: TransferSource,
  selection: BucketSelection,
  options: SourceSelectionOptions,
): TransferSource {
  if (!isPartial(selection)) return source;
  const { origin } = source;
  let isChecked = false;
  return {
    revision: () => source.revision(),
    unique: async () =>
      (await source.unique?.() ?? []).filter(({ table }) => isKeySelected(selection, `${table}/`)),
    covers: (key) => isKeySelected(selection, key) && (source.covers?.(key) ?? true),
    isPartial: () => true,
    origin: origin && (() => ({ ...origin(), name: `${origin().name} ${JSON.stringify(selection)}` })),
    async *entries() {
      const bucketGroups = new Set<string>();
      let isEmpty = true;
      let omitsOutboxEvents = false;
      for await (const entry of source.entries()) {
        bucketGroups.add(bucketGroupOf(entry.key));
        if (isKeySelected(selection, entry.key)) {
          isEmpty = false;
          yield entry;
        } else {
          omitsOutboxEvents ||= OUTBOX_EVENT_KEY.test(entry.key);
        }
      }
      if (isChecked) return;
      await checkBucketNames(selection, bucketGroups, options);
      if (isEmpty && !options.allowsEmpty) {
        throw preconditionError("--except leaves out all entries. Correct the names, or add --force");
      }
      if (omitsOutboxEvents) options.note("The events that wait in muon.outbox are left out");
      isChecked = true;
    },
  };
}

async function checkBucketNames(
  { buckets, except }: BucketSelection,
  bucketGroups: ReadonlySet<string>,
  options: SourceSelectionOptions,
): Promise<void> {
  const { allowsEmpty, groupsOfTarget, note } = options;
  const notInSource = (name: string): string =>
    `The source has no entries in ${name}. Its buckets are: ${bucketListText(bucketGroups)}`;
  const refuseSelection = (problem: string): void => {
    if (!allowsEmpty) throw preconditionError(`${problem}. Correct the name, or add --force`);
    note(problem);
  };
  for (const name of namesMissingIn(bucketGroups, buckets)) refuseSelection(notInSource(name));

  const unknownNames = namesMissingIn(bucketGroups, except).filter((name) =>
    name !== INTERNAL_BUCKETS_PATTERN
  );
  if (groupsOfTarget === undefined) {
    // Only warn when writing a backup. An extra bucket in a backup destroys nothing, and the backup must not fail
    // because an excluded bucket happens to be empty.
    for (const name of unknownNames) note(notInSource(name));
  } else if (unknownNames.length > 0) {
    const allGroups = new Set([...bucketGroups, ...await groupsOfTarget()]);
    for (const name of namesMissingIn(allGroups, unknownNames)) {
      refuseSelection(
        `Neither the source nor the target has entries in ${name}. Their buckets are: ${
          bucketListText(allGroups)
        }`,
      );
    }
  }
}

function namesMissingIn(bucketGroups: ReadonlySet<string>, names: readonly string[]): string[] {
  return names.filter((name) => ![...bucketGroups].some((group) => matchesBucketGroup(name, group)));
}

function bucketListText(bucketGroups: ReadonlySet<string>): string {
  const namesText = [...bucketGroups].sort().slice(0, MAX_LISTED_BUCKETS).join(", ") || "none";
  return bucketGroups.size > MAX_LISTED_BUCKETS ? `${namesText}, …` : namesText;
}
