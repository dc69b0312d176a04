/**
 * Reads some buckets of a store or a backup.
 *
 * @module
 */

import { groupOf, isChosen, isPartial, matches, type Selection } from "./selection.ts";
import { refusal, type Source, type TransferContext } from "./transfer.ts";

/** Most names of buckets in a message. */
const MAX_NAMES = 20;
/** The keys of the events that wait in a store's outbox. */
const WAITING_EVENTS = /^muon\.outbox(\.(for|later|refused))?\//;

/** Options of {@link chosenSource}. */
export interface ChoiceOptions extends Pick<TransferContext, "note"> {
  /** Whether a bucket that was asked for may be empty. Otherwise its name is taken for a mistake. */
  readonly allowsEmpty: boolean;
}

/** Returns a part of a source. Reading it fails after the last entry if a bucket that was asked for is missing. */
export function chosenSource(source: Source, selection: Selection, options: ChoiceOptions): Source {
  if (!isPartial(selection)) return source;
  let isChecked = false;
  return {
    revision: () => source.revision(),
    covers: (key) => isChosen(selection, key) && (source.covers?.(key) ?? true),
    async *entries() {
      const groups = new Set<string>();
      let leavesEvents = false;
      for await (const entry of source.entries()) {
        groups.add(groupOf(entry.key));
        if (isChosen(selection, entry.key)) yield entry;
        else leavesEvents ||= WAITING_EVENTS.test(entry.key);
      }
      if (isChecked) return;
      checkNames(selection, [...groups].sort(), options);
      if (leavesEvents) options.note("The events that wait in muon.outbox are left out");
      isChecked = true;
    },
  };
}

function checkNames({ buckets, except }: Selection, groups: readonly string[], options: ChoiceOptions): void {
  const known = groups.slice(0, MAX_NAMES).join(", ") + (groups.length > MAX_NAMES ? ", …" : "");
  for (const name of [...buckets, ...except]) {
    if (groups.some((group) => matches(name, group))) continue;
    const problem = `The source has no entries in ${name}. Its buckets are: ${known || "none"}`;
    if (buckets.includes(name) && !options.allowsEmpty) {
      throw refusal(`${problem}. Correct the name, or add --force`);
    }
    options.note(problem);
  }
}
