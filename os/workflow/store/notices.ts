/**
 * How the end of a child reaches its parent. The child's last commit leaves a notice in the parent's head, and the parent
 * then reads the result from the child's journal.
 *
 * @module
 */

import type { KvStep } from "../../store/kv.ts";
import { type Head, type Notice, type Parent, type StoredHead, woken } from "./head.ts";
import type { Patience, RunStore } from "./run_store.ts";

/** Returns the steps that tell the parent of a run, if it has one, about its end. */
export async function notifying(runs: RunStore, { parent, ended }: Head, call?: Patience): Promise<KvStep[]> {
  const stored = await waitingParent(runs, parent, call);
  // A parent that was retried looks at its children by itself. The same commit may also let it pass its gate.
  if (stored === undefined || stored.head.requeued) return [];
  const head = {
    ...stored.head,
    notices: withNotice(stored.head.notices, { call: parent!.call, time: ended! }),
  };
  return runs.ofSibling(parent!.workflow).replacing(
    stored,
    head.state === "blocked" ? head : woken(head, ended!),
  );
}

/** Whether the parent of a run that has ended is still to read its result. */
export async function isAwaited(runs: RunStore, { parent }: Head): Promise<boolean> {
  const { notices = [], requeued = false } = (await waitingParent(runs, parent))?.head ?? {};
  return requeued || notices.some(({ call }) => call === parent!.call);
}

/** Adds a notice, unless its call has one. */
export function withNotice(notices: readonly Notice[] = [], notice: Notice): readonly Notice[] {
  return notices.some(({ call }) => call === notice.call) ? notices : [...notices, notice];
}

async function waitingParent(
  runs: RunStore,
  parent: Parent | undefined,
  call?: Patience,
): Promise<StoredHead | undefined> {
  const stored = parent && await runs.ofSibling(parent.workflow).head(parent.id, call);
  return stored?.head.ended === undefined ? stored : undefined;
}
