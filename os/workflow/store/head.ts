/**
 * The head of a run: the one entry on whose revision every commit of the run depends. This is a stored format.
 *
 * @module
 */

import type { OpenTask, RunState, RunStatus } from "../flow.ts";
import type { Explanation } from "../replay/explanation.ts";
import { decode, encode } from "../replay/facts.ts";
import type { Group } from "./keys.ts";
import { publicId } from "./run_id.ts";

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
  /** What the schema of the signal has returned. @default {the signal is spent} */
  readonly value?: Uint8Array;
  /** The digest of the data as it was sent. */
  readonly digest: string;
  /** How often the run had restarted when the signal was sent. Preview 4 does not note it. */
  readonly restarts?: number;
  /** In a run that restarts, a signal that was taken is spent, and expires: the index of a journal entry that proves it. */
  readonly spentBy?: number;
}

/** The run that waits for a child. */
export interface Parent {
  /** Name of its method. */
  readonly workflow: string;
  /** Its stored id. */
  readonly id: string;
  /** The tag of its call. */
  readonly call: string;
  /** The places that it and its own parents have under limits, as `method/gate`. */
  readonly places: readonly string[];
  /** Applies to the child, unless its workflow has the option itself. */
  readonly onFault?: "block" | "fail" | undefined;
}

/** Tells a parent to look at a child, which has probably ended. */
export interface Notice {
  /** The tag of the call. */
  readonly call: string;
  /** When the child ended. */
  readonly time: number;
}

/** The head of a run. Times are in ms since the epoch. */
export interface Head extends Explanation {
  /** The state that callers see. */
  readonly state: RunState;
  /** The version of the workflow at the start, or at the last restart. */
  readonly version: number;
  /** 2, if preview 4 would misread the run. 3, if it began or restarted with the edition, whose rules it keeps. */
  readonly format?: 2 | 3;
  /** The time of the first fact. */
  readonly started: number;
  /** The account that has started the run. Preview 4 has not noted it. */
  readonly account?: string | undefined;
  /** The digests of what has caused its start, and the starts of the runs that it has replaced. Newest first. */
  readonly causes?: readonly string[] | undefined;
  /** How often errors in its journal were taken back. A replay from before that is stale. @default {0} */
  readonly rewrites?: number | undefined;
  /** How often an operator has given a task a new key since the last restart, under `step NAME` or `undo NAME`. */
  readonly newKeys?: Readonly<Record<string, number>> | undefined;
  /** How often the run has restarted. @default {0} */
  readonly restarts?: number | undefined;
  /** In a run that has restarted, the version at its start. A restore may take the run back there. */
  readonly firstVersion?: number;
  /** The index of the journal's entry with the last restart. @default {0} */
  readonly firstEntry?: number | undefined;
  /** The size of the journal in whole MiB, so that a node knows it before the claim. Preview 5 does not update it. @default {0} */
  readonly mebibytes?: number | undefined;
  /** The run that has started this run with `flow.call`. */
  readonly parent?: Parent | undefined;
  /** The children to look at, oldest first. */
  readonly notices?: readonly Notice[] | undefined;
  /** When the run last started, read or canceled a child. */
  readonly checked?: number | undefined;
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
  /** Whether the run was retried under a limit, and no node has claimed it since. */
  readonly requeued?: true | undefined;
  /** When a node first claimed the run. Under a limit, that can be long after its start. */
  readonly begun?: number | undefined;
  /** How many owners in a row have let their lease end without a new fact. */
  readonly takeovers?: number | undefined;
  /** How often in a row the run was blocked. */
  readonly blocks?: number | undefined;
  /** Whether a caller has canceled the run. It may still be undoing. */
  readonly canceled?: true | undefined;
  /** Whether that caller was its parent. A retry of the parent then takes the cancellation back. */
  readonly byParent?: true | undefined;
  /** The tasks that were open when the head was written. */
  readonly open?: readonly OpenTask[] | undefined;
  /** The gate at which the run has a place, or waits for a place. */
  readonly gate?: string | undefined;
  /** The number of the run in the queue of its gate. */
  readonly queued?: number | undefined;
  /** When the run ended. Only runs in a final state have it. */
  readonly ended?: number | undefined;
  /** The index of the journal's entry that has the fact `end`. */
  readonly lastEntry?: number | undefined;
  /** Whether it, or a child that has ended with it, has called an undo. @default {it has not, or the release has not noted it} */
  readonly hasUndone?: true;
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

/** Added to the stored version of a run. Earlier releases ignore `format`, but leave a higher version to other nodes. */
const VERSION_OFFSETS = { 2: 1e15, 3: 2e15 } as const;
/** Added as well if the run has new keys. An earlier release would give a step and its undo the old key. */
const NEW_KEYS_OFFSET = 4e15;
/** After this many takeovers, the run may be what kills its nodes. A node works on only one such run at a time. */
export const SUSPECT_TAKEOVERS = 3;
/** After this many takeovers, the run is blocked until it is resumed. */
export const MAX_TAKEOVERS = 10;
/** Takeovers do not make a lease longer than this, in ms. */
const LONGEST_GROWN_LEASE = 300_000;

/** The tag "self-described CBOR". Decoders pass over it, so every release reads the number that follows. */
const ENDED_TAG = Uint8Array.of(0xd9, 0xd9, 0xf7);

/** Returns the value that is stored for a head. */
export function encodeHead(head: Head): Uint8Array {
  const fields = Object.entries(head).filter(([, value]) => value !== undefined);
  return encode({ ...Object.fromEntries(fields), version: storedVersion(head) });
}

/** Reads what {@link encodeHead} has written. */
export function decodeHead(value: Uint8Array): Head {
  const head = decode<Head>(value);
  return (head.format ?? head.newKeys) === undefined ? head : { ...head, ...splitVersion(head.version) };
}

/** Returns the value of the keys that list a run as due, blocked or failed. */
export function indexValue(head: Head): Uint8Array {
  const version = encode(storedVersion(head));
  return head.ended === undefined ? version : Uint8Array.of(...ENDED_TAG, ...version);
}

/** Whether an {@link indexValue} says that its run has ended. Earlier releases say so for no run. */
export function saysEnded(value: Uint8Array): boolean {
  return ENDED_TAG.every((byte, at) => value[at] === byte);
}

/** Returns the part of the index of runs in which a state belongs. */
export function groupOfState(state: RunState): Group {
  return state === "done" || state === "failed" || state === "canceled" ? state : "live";
}

/** Returns the version of a run from its {@link indexValue}. */
export function versionIn(value: Uint8Array): number {
  return splitVersion(decode<number>(value)).version;
}

/** The stored version names the format, because an earlier release may write another format into that field. */
function splitVersion(stored: number): Pick<Head, "version" | "format"> {
  const version = stored % NEW_KEYS_OFFSET;
  const format = ([3, 2] as const).find((format) => version > VERSION_OFFSETS[format]);
  return format === undefined ? { version } : { version: version - VERSION_OFFSETS[format], format };
}

function storedVersion({ version, format, newKeys }: Head): number {
  return version + (format === undefined ? 0 : VERSION_OFFSETS[format]) +
    (newKeys === undefined ? 0 : NEW_KEYS_OFFSET);
}

/** Whether a run has not begun since its start or its retry. Under a limit, only its gate may make it due. */
export function isAtGate({ unclaimed, requeued }: Head): boolean {
  return unclaimed === true || requeued === true;
}

/** Makes a run due. An owner notices a change by its next commit. */
export function woken(head: Head, now: number): Head {
  return head.owner === undefined ? { ...head, due: Math.min(head.due ?? now, now) } : head;
}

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
    & Pick<Head, "state" | keyof Explanation>
    & Readonly<Record<"ended" | "lastEntry" | "retention", number>>,
): Head {
  const cleared = {
    owner: undefined,
    open: undefined,
    reason: undefined,
    reasonFields: undefined,
    gate: undefined,
    queued: undefined,
    notices: undefined,
  };
  return { ...head, ...cleared, ...end, due: dueAt(end.ended + retention) };
}

/** Returns a time as {@link Head.due}. A time beyond the range of dates never comes. */
export function dueAt(time: number): number | undefined {
  return time <= 8.64e15 ? Math.ceil(time) : undefined;
}

/** Describes a run for its callers and operators. */
export function statusOf({ id, head }: StoredHead): RunStatus {
  const { state, version, started, ended, reason, open = [], inbox, restarts } = head;
  return {
    id: publicId(id),
    state,
    version,
    started,
    ...restarts !== undefined && { restarts },
    ...ended !== undefined && { ended },
    ...reason !== undefined && { reason },
    open,
    unread: inbox.map(({ signal }) => signal),
  };
}
