/**
 * The head of a run: the one entry on whose revision every commit of the run depends. This is a stored format.
 *
 * @module
 */

import type { OpenTask, RunState, RunStatus } from "../flow.ts";

/** A signal that no wait has taken. */
export interface UnreadSignal {
  /** Name of the signal. */
  readonly signal: string;
  /** The last part of the key under which its data is stored. */
  readonly digest: string;
  /** When it was sent. */
  readonly time: number;
}

/** The data of a signal. It is kept as long as its run, so that a repeated `send` is recognized. */
export interface StoredSignal {
  /** What the schema of the signal has returned. */
  readonly value: Uint8Array;
  /** The digest of the data as it was sent. */
  readonly digest: string;
}

/** The head of a run. Times are in ms since the epoch. */
export interface Head {
  /** The state that callers see. */
  readonly state: RunState;
  /** The version of the workflow at the start. */
  readonly version: number;
  /** The time of the first fact. */
  readonly started: number;
  /** The digest of the input as it was sent, to recognize a second start. */
  readonly input: string;
  /** Oldest first. */
  readonly inbox: readonly UnreadSignal[];
  /** When a node must look at the run: the end of its lease, its next deadline, or its deletion. @default {never} */
  readonly due?: number | undefined;
  /** Identifies the claim of the node that works on the run. */
  readonly owner?: string | undefined;
  /** Whether no node has ever claimed the run. */
  readonly unclaimed?: true | undefined;
  /** When a node first claimed the run. Under a limit, that can be long after its start. */
  readonly begun?: number | undefined;
  /** How many owners in a row have let their lease end without a new fact. */
  readonly takeovers?: number | undefined;
  /** How often in a row the run was blocked. */
  readonly blocks?: number | undefined;
  /** Whether a caller has canceled the run. It may still be undoing. */
  readonly canceled?: true;
  /** Why the run is blocked, has failed, or waits for a limit. */
  readonly reason?: string | undefined;
  /** The tasks that were open when the head was written. */
  readonly open?: readonly OpenTask[] | undefined;
  /** The gate at which the run has a place, or waits for a place. */
  readonly gate?: string | undefined;
  /** The number of the run in the queue of its gate. */
  readonly queued?: number | undefined;
  /** When the run ended. Only runs in a final state have it. */
  readonly ended?: number;
  /** The index of the journal's entry that has the fact `end`. */
  readonly lastEntry?: number;
  /** Whether its deletion has begun. For callers, the run is gone. */
  readonly deleting?: true;
}

/** A head as it was read. */
export interface StoredHead {
  /** Id of the run. */
  readonly id: string;
  /** The decoded value. */
  readonly head: Head;
  /** The revision of its entry. */
  readonly revision: number;
}

/** After this many takeovers, the run may be what kills its nodes. A node works on only one such run at a time. */
export const SUSPECT_TAKEOVERS = 3;
/** After this many takeovers, the run is blocked until it is resumed. */
export const MAX_TAKEOVERS = 10;
/** Takeovers do not make a lease longer than this, in ms. */
const LONGEST_GROWN_LEASE = 300_000;

/**
 * Returns the lease of a claim, in ms. It doubles from the second takeover in a row: the owners may be alive, and in a step
 * that blocks their process.
 */
export function leaseOf({ takeovers = 0 }: Pick<Head, "takeovers">, configured: number): number {
  return Math.max(configured, Math.min(configured * 2 ** (takeovers - 1), LONGEST_GROWN_LEASE));
}

/** Returns the head of a run that ends now. */
export function endedHead(
  head: Head,
  { retention, ...end }:
    & Pick<Head, "state" | "reason">
    & Readonly<Record<"ended" | "lastEntry" | "retention", number>>,
): Head {
  const cleared = {
    owner: undefined,
    open: undefined,
    reason: undefined,
    gate: undefined,
    queued: undefined,
  };
  return { ...head, ...cleared, ...end, due: dueAt(end.ended + retention) };
}

/** Returns a time as {@link Head.due}. A time beyond the range of dates never comes. */
export function dueAt(time: number): number | undefined {
  return time <= 8.64e15 ? Math.ceil(time) : undefined;
}

/** Describes a run for its callers and operators. */
export function statusOf({ id, head }: StoredHead): RunStatus {
  const { state, version, started, ended, reason, open = [], inbox } = head;
  return {
    id,
    state,
    version,
    started,
    ...ended !== undefined && { ended },
    ...reason !== undefined && { reason },
    open,
    unread: inbox.map(({ signal }) => signal),
  };
}
