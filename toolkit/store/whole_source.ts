/**
 * Makes sure that the entries of a backup or a copy are those of one moment.
 *
 * @module
 */

import type { Clock } from "../../runtime/base/system/clock.ts";
import type { TransferEntry, TransferSource } from "./internal/transfer_types.ts";

/** What tells one state of an entry from another. */
type EntryState = Pick<TransferEntry, "revision" | "expires">;

/** How much earlier than its computed expiry an entry may disappear, in ms. Some servers count in whole seconds. */
const EXPIRY_TOLERANCE = 1_000;

/**
 * Returns a source for a store without snapshots. The entries of such a store are of one moment if a second reading
 * finds them unchanged. So the first reading ends with a second one, and each later reading is compared with the first.
 *
 * @param onChange Called at the end of the first reading that finds a change. It may throw.
 */
export function checkedForChanges(
  source: TransferSource,
  { clock, onChange }: { readonly clock: Pick<Clock, "wall">; readonly onChange: () => void },
): TransferSource {
  let firstStates: ReadonlyMap<string, EntryState> | undefined;
  let hasChanged = false;
  return {
    ...source,
    async *entries() {
      let states = new Map<string, EntryState>();
      for await (const entry of source.entries()) {
        record(states, entry);
        yield entry;
      }
      if (hasChanged) return;
      if (firstStates === undefined) {
        [firstStates, states] = [states, new Map()];
        for await (const entry of source.entries()) record(states, entry);
      }
      hasChanged = differ(firstStates, states, clock.wall());
      if (hasChanged) onChange();
    },
  };
}

function record(states: Map<string, EntryState>, { key, revision, expires }: TransferEntry): void {
  // Ignore muon's own entries that expire, such as leases and counters, because idle services renew them all the time.
  if (expires === undefined || !key.startsWith("muon.")) states.set(key, { revision, expires });
}

/** Whether an entry was added, written or deleted between two readings. Its expiry is no change. */
function differ(
  before: ReadonlyMap<string, EntryState>,
  after: ReadonlyMap<string, EntryState>,
  now: number,
): boolean {
  for (const [key, { revision }] of after) if (before.get(key)?.revision !== revision) return true;
  for (const [key, { expires = Infinity }] of before) {
    if (!after.has(key) && expires > now + EXPIRY_TOLERANCE) return true;
  }
  return false;
}
