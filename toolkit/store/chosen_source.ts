/**
 * Reads some buckets of a store or a backup.
 *
 * @module
 */

import { groupOf, isChosen, isPartial, matches, type Selection } from "./selection.ts";
import { refusal, type Source, type TransferContext } from "./transfer.ts";

/** Most names of buckets in a message. */
const MAX_NAMES = 20;
/** This name is no mistake, even if no store has entries of muon. */
const OWN_BUCKETS = "muon.*";
/** The keys of the events that wait in a store's outbox. */
const WAITING_EVENTS = /^muon\.outbox(\.(for|later|refused))?\//;

/** Options of {@link chosenSource}. */
export interface ChoiceOptions extends Pick<TransferContext, "note"> {
  /** Whether a bucket that is named, or the whole choice, may be empty. Otherwise that is taken for a mistake. */
  readonly allowsEmpty: boolean;
  /** Lists the buckets of the store that is written to. @default {the entries go to a backup} */
  readonly groupsOfTarget?: (() => Promise<ReadonlySet<string>>) | undefined;
}

/** Returns a part of a source. Reading it fails after the last entry if a name is unknown, or if no entry is chosen. */
export function chosenSource(source: Source, selection: Selection, options: ChoiceOptions): Source {
  if (!isPartial(selection)) return source;
  const { origin } = source;
  let isChecked = false;
  return {
    revision: () => source.revision(),
    unique: async () =>
      (await source.unique?.() ?? []).filter(({ table }) => isChosen(selection, `${table}/`)),
    covers: (key) => isChosen(selection, key) && (source.covers?.(key) ?? true),
    isPartial: () => true,
    origin: origin && (() => ({ ...origin(), name: `${origin().name} ${JSON.stringify(selection)}` })),
    async *entries() {
      const groups = new Set<string>();
      let isEmpty = true;
      let leavesEvents = false;
      for await (const entry of source.entries()) {
        groups.add(groupOf(entry.key));
        if (isChosen(selection, entry.key)) {
          isEmpty = false;
          yield entry;
        } else {
          leavesEvents ||= WAITING_EVENTS.test(entry.key);
        }
      }
      if (isChecked) return;
      await checkNames(selection, groups, options);
      if (isEmpty && !options.allowsEmpty) {
        throw refusal("--except leaves out all entries. Correct the names, or add --force");
      }
      if (leavesEvents) options.note("The events that wait in muon.outbox are left out");
      isChecked = true;
    },
  };
}

async function checkNames(
  { buckets, except }: Selection,
  groups: ReadonlySet<string>,
  options: ChoiceOptions,
): Promise<void> {
  const { allowsEmpty, groupsOfTarget, note } = options;
  const notInSource = (name: string): string =>
    `The source has no entries in ${name}. Its buckets are: ${listOf(groups)}`;
  const refuse = (problem: string): void => {
    if (!allowsEmpty) throw refusal(`${problem}. Correct the name, or add --force`);
    note(problem);
  };
  for (const name of missingIn(groups, buckets)) refuse(notInSource(name));

  const unknown = missingIn(groups, except).filter((name) => name !== OWN_BUCKETS);
  if (groupsOfTarget === undefined) {
    // A backup that has a bucket too many destroys nothing, and must not fail because that bucket is empty today.
    for (const name of unknown) note(notInSource(name));
  } else if (unknown.length > 0) {
    const all = new Set([...groups, ...await groupsOfTarget()]);
    for (const name of missingIn(all, unknown)) {
      refuse(`Neither the source nor the target has entries in ${name}. Their buckets are: ${listOf(all)}`);
    }
  }
}

function missingIn(groups: ReadonlySet<string>, names: readonly string[]): string[] {
  return names.filter((name) => ![...groups].some((group) => matches(name, group)));
}

function listOf(groups: ReadonlySet<string>): string {
  const names = [...groups].sort().slice(0, MAX_NAMES).join(", ") || "none";
  return groups.size > MAX_NAMES ? `${names}, …` : names;
}
