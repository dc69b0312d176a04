/**
 * Brings the head, the journal and the signals of one run into agreement. A backup that is no snapshot has each of them
 * from another moment. The journal decides: a step that it lacks runs again.
 *
 * @module
 */

import { toBase64 } from "../../../runtime/util/bytes.ts";
import { timeLineOf } from "../inspect/time_line.ts";
import type { Fact } from "../replay/facts.ts";
import type { Head, UnreadSignal } from "../store/head.ts";

/** What a restore has brought of a run that has not ended. */
export interface RestoredRun {
  /** It may be older or newer than the facts. */
  readonly head: Head;
  /** The facts up to the first entry that is missing. */
  readonly facts: readonly Fact[];
  /** Whether the journal had entries after the missing entry. */
  readonly hasGap: boolean;
  /** The data of its stored signals, by digest. */
  readonly signals: ReadonlyMap<string, Uint8Array>;
  /** Its spent signals by digest, and whether the journal reaches the entry that has spent each. @default {none} */
  readonly spent?: ReadonlyMap<string, boolean>;
}

/** How a run goes on. */
export interface Reconciled {
  /** The same object if the run is whole. */
  readonly head: Head;
  /** The digests of signals to delete. A repeated `send` would otherwise be taken for a duplicate. */
  readonly strays: readonly string[];
  /** What a person must know, because no node can make up for it. */
  readonly loss?: string | undefined;
}

/** Returns the head with which a run continues, or is visibly blocked. */
export function reconcile(run: RestoredRun, now: number): Reconciled {
  const { head, facts, hasGap } = run;
  const { inbox, missing, strays } = matchSignals(run);
  const losses = new Set([
    ...hasGap ? ["a part of its journal, whose steps will run again"] : [],
    ...missing.map(({ signal }) => `the signal "${signal}", which must be sent again`),
    ...strays.length > 0 ? ["a signal, which must be sent again"] : [],
  ]);
  const loss = losses.size === 0 ? undefined : `The backup lacks ${[...losses].join(", and ")}`;
  const isInboxWhole = inbox.length === head.inbox.length;
  // A run that has not begun keeps its turn under its limit.
  if (((head.unclaimed && facts.length === 1) || head.requeued) && !hasGap) {
    return { head: isInboxWhole ? head : { ...head, inbox }, strays, loss };
  }
  const missesCancel = !head.canceled &&
    facts.some(({ kind, value }) => (kind === "undo" || kind === "end") && value === undefined);
  const disagrees = head.unclaimed || missesCancel || (head.state === "waiting" && !hasSameWaits(run));
  if (loss === undefined && isInboxWhole && !disagrees) return { head, strays };
  const begun: Head = {
    ...head,
    inbox,
    owner: undefined,
    unclaimed: undefined,
    requeued: undefined,
    queued: undefined,
    ...missesCancel && { canceled: true },
  };
  return {
    head: loss === undefined
      ? { ...begun, due: now }
      : { ...begun, state: "blocked", reason: loss, due: undefined },
    strays,
    loss,
  };
}

/** Whether a parked run waits for what its journal says. If not, nothing may ever wake it. */
function hasSameWaits({ head: { open = [] }, facts }: RestoredRun): boolean {
  const recorded = timeLineOf(facts).filter(({ outcome }) => outcome === "open");
  return recorded.length === open.length &&
    open.every(({ name, until }) => recorded.some((task) => task.name === name && task.until === until));
}

/** Each stored signal must be either unread or taken. For a fact that lacks the digest of its signal, data is compared. */
function matchSignals(
  { head, facts, signals, spent = new Map() }: RestoredRun,
): Readonly<Record<"inbox" | "missing", readonly UnreadSignal[]> & Pick<Reconciled, "strays">> {
  const named = new Set(facts.map((fact) => fact.kind === "ok" ? fact.digest : undefined));
  const unread = head.inbox.filter(({ digest }) => !named.has(digest) && !spent.get(digest));
  const data = new Map([...signals].map(([digest, value]) => [digest, toBase64(value)]));
  const listed = new Set([...named, ...unread.map(({ digest }) => digest)]);
  const unlisted = Map.groupBy(
    [...data.keys()].filter((digest) => !listed.has(digest)),
    (digest) => data.get(digest),
  );
  for (const fact of facts) {
    if (fact.kind !== "ok" || fact.signal === undefined || fact.digest !== undefined) continue;
    const taken = toBase64(fact.value!);
    if (unlisted.get(taken)?.pop() !== undefined) continue;
    const index = unread.findIndex(({ signal, digest }) =>
      signal === fact.signal && (data.get(digest) ?? taken) === taken
    );
    if (index >= 0) unread.splice(index, 1);
  }
  return {
    inbox: unread.filter(({ digest }) => data.has(digest)),
    missing: unread.filter(({ digest }) => !data.has(digest)),
    strays: [...[...unlisted.values()].flat(), ...[...spent.keys()].filter((digest) => !spent.get(digest))],
  };
}
