/**
 * The run record: the one store entry of a run on whose revision every commit of that run is conditional. This is a
 * stored format.
 *
 * @module
 */

import type { OpenTask, RunState, RunStatus } from "../flow.ts";
import type { RunExplanation } from "../replay/explanation.ts";
import { decode, encode, isStepEntry, type JournalEntry } from "../replay/journal_entries.ts";
import type { RunIndexGroup } from "./keys.ts";
import { publicId } from "./run_id.ts";
import { backoff } from "../../../runtime/base/util/backoff.ts";

/** A signal that was sent to a run, and that no wait has received yet. */
export interface UnreadSignal {
  /** Name of the signal. */
  readonly signal: string;
  /** The last part of the store key that holds the signal's data. */
  readonly digest: string;
  /** When the signal was sent. */
  readonly time: number;
}

/** A signal that an `ask` offers to a run. Its `digest` leads to a `StoredAsk`. */
export interface PendingAsk extends UnreadSignal {
  /** When the call ends. From then on, the run does not take the signal. */
  readonly until: number;
  /** The digest of the data as it was sent. */
  readonly data: string;
  /** Identifies the latest call that has made this offer. */
  readonly caller: string;
}

/** Describes the stored view of a run. */
export interface ViewMark {
  /** The digest of the encoded view. */
  readonly digest: string;
  /** How many journal entries the method had got when it showed the view. */
  readonly position: number;
  /** The sum of the run's restarts and rewrites at that time. */
  readonly edition: number;
}

/** The stored data of a signal. It stays in the store as long as its run, so that a repeated `send` is recognized. */
export interface StoredSignal {
  /**
   * The encoded data, as the signal's schema has returned it.
   * @default {the signal has been consumed, and its data was dropped}
   */
  readonly value?: Uint8Array;
  /** The digest of the data as it was sent. */
  readonly digest: string;
  /** How often the run had restarted when the signal was sent. Absent in the signals of eefecb9. */
  readonly restarts?: number;
  /**
   * The index of a journal batch that proves that the signal was received. It is set only in a run that restarts, where
   * a received signal loses its data and expires.
   */
  readonly spentBy?: number;
}

/** The parent run that waits for a child. */
export interface ParentRunRef {
  /** The stored name of the parent's workflow. */
  readonly workflow: string;
  /** The id under which the parent is stored. */
  readonly id: string;
  /** The tag that identifies the parent's call of this child. */
  readonly call: string;
  /**
   * The permits of limits that the parent and its ancestors hold, each as the workflow's name, a slash, and the name of
   * the limiter state.
   */
  readonly places: readonly string[];
  /** The parent's `onFault` setting. It applies to the child, unless the child's workflow sets the option itself. */
  readonly onFault?: "block" | "fail" | undefined;
}

/** The parent run in another service that waits for a child. */
export interface RemoteParentRef extends Pick<ParentRunRef, "workflow" | "id" | "call"> {
  /** The name of the parent's service. */
  readonly service: string;
  /** The account that the parent belongs to, if its workflow has `perAccount`. */
  readonly account?: string | undefined;
  /** How many earlier starts of this call have been taken back, or have lost their child. */
  readonly attempt: number;
}

/** The last call of a parent to another service that has its children. */
export interface ServiceContact {
  /** The name of the service. */
  readonly service: string;
  /** When the call ended. An operator sets it to 0, so that the next call is due. */
  readonly time: number;
  /** Since when the calls have failed. @default {the last call has not failed} */
  readonly failingSince?: number | undefined;
  /** Why the last call has failed. */
  readonly reason?: string | undefined;
}

/** A notification that a parent should check one of its children, which has probably ended. */
export interface ChildNotification {
  /** The tag that identifies the parent's call of the child. */
  readonly call: string;
  /** When the child ended. */
  readonly time: number;
}

/** The last `resume` of a run. It gives one attempt to each step that had not ended at that time. */
export interface Resumption {
  /** When the run was resumed. */
  readonly time: number;
  /** How many entries of steps and undos the journal had. A step with a later entry has had its attempt. */
  readonly stepEntries: number;
}

/** The run record, which holds the current state of a run. Times are in ms since the epoch. */
export interface RunRecord extends RunExplanation {
  /** The state that callers see. */
  readonly state: RunState;
  /** The version of the workflow at the start, or at the last restart. */
  readonly version: number;
  /**
   * The stored format, which is 3 for each run that begins or restarts. Only a deliberate error fails such a run. 2
   * marks a run of 0.1.0 or before with a parent, a child, an account in its id, a restart or a retry under a limit. @default {1}
   */
  readonly format?: 2 | 3;
  /** The time of the first journal entry. */
  readonly started: number;
  /** The account that started the run. Absent in the runs of eefecb9. */
  readonly account?: string | undefined;
  /** Digests of the causes of this run's start, and of the starts of the runs that it has replaced, newest first. */
  readonly causes?: readonly string[] | undefined;
  /** Set if no event, step or chosen key has started the run. Its cause then identifies only a client's own retries. */
  readonly hasNoCause?: true | undefined;
  /** Whether one of the runs that this run has replaced has undone a step. */
  readonly replacesUndone?: true | undefined;
  /**
   * How often errors in the journal were rewritten as failed attempts. A cached replay from before a rewrite is stale.
   * @default {0}
   */
  readonly rewrites?: number | undefined;
  /**
   * How often an operator has given each task a new key since the last restart. The keys are `step NAME` or `undo
   * NAME`.
   */
  readonly newKeys?: Readonly<Record<string, number>> | undefined;
  /** The last resumption since the last restart. */
  readonly resumed?: Resumption | undefined;
  /** How often the run has restarted. @default {0} */
  readonly restarts?: number | undefined;
  /**
   * In a run that has restarted, the version at its first start. A restore from a backup may return the run to that
   * start.
   */
  readonly firstVersion?: number;
  /** The index of the journal batch that holds the last restart. @default {0} */
  readonly firstEntry?: number | undefined;
  /**
   * The size of the journal in whole MiB, so that a node knows it before it claims the run. A stored value may be too
   * low. @default {0}
   */
  readonly mebibytes?: number | undefined;
  /** The run that has started this run with `flow.call`. */
  readonly parent?: ParentRunRef | undefined;
  /** The run of another service that has started this run. Such a run has no `parent`. */
  readonly remoteParent?: RemoteParentRef | undefined;
  /** Whether the `remoteParent` has stored the notice of this run's end. Until then, the run is due for that notice. */
  readonly isParentNotified?: true | undefined;
  /** Whether the `remoteParent` has recorded this run's result, or is gone. It is set when the deletion begins. */
  readonly isReleased?: true | undefined;
  /** The other services in which the run has had children since its last restart. */
  readonly contacts?: readonly ServiceContact[] | undefined;
  /** Whether an operator has canceled the run with `force`, so that it gives up each child that it cannot reach. */
  readonly isForced?: true | undefined;
  /** Notifications about children that have probably ended, oldest first. */
  readonly notices?: readonly ChildNotification[] | undefined;
  /** When the run last started, read or canceled a child in its own service. */
  readonly checked?: number | undefined;
  /** The digest of the input as it was sent, to recognize a second start. */
  readonly input: string;
  /** The unread signals, oldest first. */
  readonly inbox: readonly UnreadSignal[];
  /** The signals that callers of `ask` offer, oldest first. They are not in `inbox`, because they must never stay unread. */
  readonly asks?: readonly PendingAsk[] | undefined;
  /** The digest of the ask that the last journal entry has taken, until a commit has the view after that entry. */
  readonly answering?: string | undefined;
  /** Set if the method has shown a view. */
  readonly view?: ViewMark | undefined;
  /**
   * When a node must next handle the run: at the expiry of its lease, at its next deadline, to notify its parent, or for its deletion.
   * @default {never}
   */
  readonly due?: number | undefined;
  /** Identifies the claim of the node that is executing the run. */
  readonly owner?: string | undefined;
  /** Whether no node has ever claimed the run. */
  readonly unclaimed?: true | undefined;
  /** Whether the run was retried under a limit, and no node has claimed it since. */
  readonly requeued?: true | undefined;
  /** When a node first claimed the run. Under a limit, that can be long after its start. */
  readonly begun?: number | undefined;
  /** How many consecutive owners have let their lease expire without recording a journal entry. */
  readonly takeovers?: number | undefined;
  /** How many times in a row the run was blocked. */
  readonly blocks?: number | undefined;
  /** Whether a caller has canceled the run. It may still be undoing. */
  readonly canceled?: true | undefined;
  /** Whether the run was canceled by its parent. A retry of the parent then reverts the cancellation. */
  readonly byParent?: true | undefined;
  /** The tasks that were open when this record was written. */
  readonly open?: readonly OpenTask[] | undefined;
  /** What a step has last passed to `reportProgress`, as JSON. */
  readonly progress?: string | undefined;
  /** The name of the limiter state from which the run holds a permit, or in whose queue it waits. */
  readonly gate?: string | undefined;
  /** The run's position in the queue of its limiter. */
  readonly queued?: number | undefined;
  /** When the run ended. It is set only for runs in a final state. */
  readonly ended?: number | undefined;
  /** The index of the journal batch that holds the `end` entry. */
  readonly lastEntry?: number | undefined;
  /**
   * Whether the run, or a child that has ended with it, has called an undo.
   * @default {it has not, or the record is from before 0.1.0}
   */
  readonly hasUndone?: true;
  /** Whether the run has failed, and `retry` refuses it because a child in another service has failed or was canceled. */
  readonly hasFailedRemoteChild?: true;
  /** Whether the deletion of the run has begun. For callers, the run no longer exists. */
  readonly deleting?: true;
}

/** A run record as it was read from the store, with its id and revision. */
export interface StoredRunRecord {
  /** Id of the run. */
  readonly id: string;
  /** The decoded run record. */
  readonly runRecord: RunRecord;
  /** The revision of the run record's store entry. */
  readonly revision: number;
}

/** The offset that releases up to 0.3.0 have added to a run's version for each format, in run records and index values. */
const VERSION_OFFSETS = { 2: 1e15, 3: 2e15 } as const;
/** A further offset that they have added if the run's steps have new keys. */
const NEW_KEYS_OFFSET = 4e15;
/** The maximum number of open tasks that a run record lists. */
export const MAX_LISTED_OPEN_TASKS = 100;
/** After this many takeovers, the run is suspected of crashing its nodes. A node executes only one such run at a time. */
export const SUSPECT_TAKEOVERS = 3;
/** After this many takeovers, the run is blocked until it is resumed. */
export const MAX_TAKEOVERS = 10;
/** How long the service of a parent has to respond to the notice of a child, in ms. */
export const NOTICE_TIMEOUT = 2_000;
/** The longest lease that repeated takeovers can lead to, in ms. */
const MAX_EXTENDED_LEASE = 300_000;

/**
 * The CBOR tag "self-described CBOR", which marks the index value of an ended run. Decoders skip the tag, and read the
 * number that follows.
 */
const ENDED_TAG = Uint8Array.of(0xd9, 0xd9, 0xf7);

/** Encodes a run record for the store. */
export function encodeRunRecord(runRecord: RunRecord): Uint8Array {
  const fields = Object.entries(runRecord).filter(([, value]) => value !== undefined);
  return encode(Object.fromEntries(fields));
}

/** Reads what {@link encodeRunRecord} has written. */
export function decodeRunRecord(value: Uint8Array): RunRecord {
  const runRecord = decode<RunRecord>(value);
  return (runRecord.format ?? runRecord.newKeys) === undefined
    ? runRecord
    : { ...runRecord, ...splitVersion(runRecord.version) };
}

/** Returns the value that is stored under a run's keys in the indexes of due, blocked and failed runs. */
export function runIndexValueOf(runRecord: RunRecord): Uint8Array {
  const version = encode(runRecord.version);
  return runRecord.ended === undefined ? version : Uint8Array.of(...ENDED_TAG, ...version);
}

/** Whether a value of {@link runIndexValueOf} marks its run as ended. The runs that fca51196 has ended lack that mark. */
export function isMarkedAsEnded(value: Uint8Array): boolean {
  return ENDED_TAG.every((byte, position) => value[position] === byte);
}

/** Returns the group of the run index that holds the runs in a state. */
export function groupOfState(state: RunState): RunIndexGroup {
  return state === "done" || state === "failed" || state === "canceled" ? state : "live";
}

/** Returns the version of a run from its {@link runIndexValueOf}. */
export function versionOfIndexValue(value: Uint8Array): number {
  return splitVersion(decode<number>(value)).version;
}

/**
 * Splits a stored version into the real version and the format. If the version has an offset, that decides the format,
 * because 793fbd99 may have written another value into the field `format`.
 */
function splitVersion(versionWithOffsets: number): Pick<RunRecord, "version" | "format"> {
  const version = versionWithOffsets % NEW_KEYS_OFFSET;
  const format = ([3, 2] as const).find((format) => version > VERSION_OFFSETS[format]);
  return format === undefined ? { version } : { version: version - VERSION_OFFSETS[format], format };
}

/** Whether an `ask` offers a signal. */
export function isAsk(signal: UnreadSignal): signal is PendingAsk {
  return "until" in signal;
}

/** Whether a run has not begun since its start or its retry. Under a limit, only its limiter may make such a run due. */
export function isWaitingToBegin({ unclaimed, requeued }: RunRecord): boolean {
  return unclaimed === true || requeued === true;
}

/**
 * Whether a run waits only for its turn: for its limit, for a slot of a node, or for the end of a pause. That
 * includes a run whose owner has let its lease expire.
 */
export function isQueued(runRecord: RunRecord, now: number): boolean {
  const { state, ended, owner, due = Infinity } = runRecord;
  return ended === undefined && state !== "blocked" &&
    (due <= now || owner === undefined && isWaitingToBegin(runRecord));
}

/** Returns the field `progress` for callers, if the run has a progress. */
export function progressFieldOf({ progress }: RunRecord): Pick<RunStatus, "progress"> {
  return progress === undefined ? {} : { progress: JSON.parse(progress) };
}

/**
 * Returns the record with the run due now. The record of a run with an owner is unchanged, because the owner notices a
 * change at its next commit.
 */
export function wokenRunRecord(runRecord: RunRecord, now: number): RunRecord {
  return runRecord.owner === undefined
    ? { ...runRecord, due: Math.min(runRecord.due ?? now, now) }
    : runRecord;
}

/** Returns the field `resumed` of a run with this journal that is resumed now. */
export function resumptionOf(journalEntries: readonly JournalEntry[], now: number): Resumption {
  return { time: now, stepEntries: journalEntries.filter(isStepEntry).length };
}

/**
 * Returns the duration of a claim's lease, in ms. It doubles with each consecutive takeover from the second on, because
 * the owners may be alive, but in a step that blocks their process.
 */
export function leaseDurationOf({ takeovers = 0 }: Pick<RunRecord, "takeovers">, configured: number): number {
  return Math.max(configured, backoff({ first: configured, longest: MAX_EXTENDED_LEASE }, takeovers));
}

/** Returns the record of a run that ends now. */
export function endedRunRecord(
  runRecord: RunRecord,
  { retention, ...end }:
    & Pick<RunRecord, "state" | keyof RunExplanation>
    & Readonly<Record<"ended" | "lastEntry" | "retention", number>>,
): RunRecord {
  const clearedFields = {
    owner: undefined,
    open: undefined,
    reason: undefined,
    reasonFields: undefined,
    gate: undefined,
    queued: undefined,
    notices: undefined,
    contacts: undefined,
  };
  // Leave the first notice to the node that ends the run. The run becomes due only if that notice fails.
  const delay = runRecord.remoteParent === undefined ? retention : Math.min(retention, NOTICE_TIMEOUT);
  return { ...runRecord, ...clearedFields, ...end, due: toDueTime(end.ended + delay) };
}

/** Whether a run has ended, and has yet to tell its parent in another service. Its `due` is then not its deletion. */
export function owesNotice({ ended, remoteParent, isParentNotified, deleting }: RunRecord): boolean {
  return ended !== undefined && remoteParent !== undefined && !isParentNotified && !deleting;
}

/** Returns the record of an ended run whose parent no longer needs its result. */
export function releasedRunRecord(runRecord: RunRecord): RunRecord {
  return runRecord.remoteParent === undefined ? runRecord : { ...runRecord, isReleased: true };
}

/** Returns the field `contacts` with which a run calls the services of its children now. */
export function dueContactsOf({ contacts }: RunRecord): RunRecord["contacts"] {
  return contacts?.map((contact) => ({ ...contact, time: 0 }));
}

/**
 * Converts a time to a value for {@link RunRecord.due}. A time beyond the range of dates becomes `undefined`, which means
 * never.
 */
export function toDueTime(time: number): number | undefined {
  return time <= 8.64e15 ? Math.ceil(time) : undefined;
}

/** Describes a run for its callers and operators. */
export function statusOf({ id, runRecord }: StoredRunRecord): RunStatus {
  const { state, version, started, ended, reason, open = [], inbox, restarts } = runRecord;
  return {
    id: publicId(id),
    state,
    version,
    started,
    ...restarts !== undefined && { restarts },
    ...ended !== undefined && { ended },
    ...reason !== undefined && { reason },
    ...progressFieldOf(runRecord),
    open,
    unread: inbox.map(({ signal }) => signal),
  };
}
