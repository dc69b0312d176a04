/**
 * The ids and the journal entries that children in the same service and in other services have in common.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import type { ChildRun } from "../flow.ts";
import {
  encodeError,
  type JournalTaskEntry,
  reasonTextOf,
  WORKFLOW_ERROR_ID,
} from "../replay/journal_entries.ts";
import type { ChildCall } from "../replay/tasks.ts";
import { MAX_RUN_ID_BYTES } from "../store/run_id.ts";

/**
 * Returns the default id of a child. The call's tag makes the id unique for each start and restart of the parent, and
 * prevents other callers from taking the id first.
 */
export function defaultChildId(parentId: string, { name, tag }: ChildCall): string {
  const suffix = `/${tag.slice(0, 12)}`;
  const characters = [...`${parentId}/${name}`].slice(0, MAX_RUN_ID_BYTES);
  while (utf8(characters.join("") + suffix).length > MAX_RUN_ID_BYTES) characters.pop();
  return characters.join("") + suffix;
}

/** Returns a journal entry of a call, without a value. */
export function callEntryOf(
  { type, name }: ChildCall,
  kind: JournalTaskEntry["kind"],
  time: number,
): JournalTaskEntry {
  return { kind, type, name, time };
}

/** Returns the journal entry with which `flow.call` throws an error. */
export function errorEntryOf(call: ChildCall, error: MuonError, time: number): JournalTaskEntry {
  return { ...callEntryOf(call, "error", time), value: encodeError(error), reason: reasonTextOf(error) };
}

/** Returns the journal entry of a call whose child cannot be started, because another run has its id. */
export function takenIdEntryOf(call: ChildCall, child: ChildRun, time: number): JournalTaskEntry {
  const text = `The run ${labelOf(child)} has been started by another caller`;
  return errorEntryOf(call, new MuonError("already_exists", text, { id: WORKFLOW_ERROR_ID }), time);
}

/**
 * Returns the journal entry of a call whose child is gone. A run that undoes goes on without the child. Any other run
 * must be blocked with this entry, because it starts the child again when it continues.
 */
export function lostChildEntryOf(
  call: ChildCall,
  { isUndoing, now }: { readonly isUndoing: boolean; readonly now: number },
): JournalTaskEntry {
  const text = `The child ${labelOf(call.child!)} has been deleted or lost`;
  if (!isUndoing) {
    return { ...callEntryOf(call, "retry", now), reason: `${text}. To start it again, resume this run` };
  }
  return {
    ...errorEntryOf(call, new MuonError("not_found", text, { id: WORKFLOW_ERROR_ID }), now),
    ...call.child!.service !== undefined && { child: call.child! },
  };
}

function labelOf({ service, workflow, id }: ChildRun): string {
  return `"${id}" of ${service === undefined ? "" : `${service} `}${workflow}`;
}
