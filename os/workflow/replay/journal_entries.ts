/**
 * The entries of a run's journal, and the encoding of their values. This is a stored format.
 *
 * @module
 */

import { cbor } from "../../../runtime/codec/cbor/cbor.ts";
import type { ErrorReason } from "../../../runtime/base/model/error_reason.ts";
import {
  errorReason,
  isOfCall,
  messageOf,
  MuonError,
  ofCall,
  withReason,
} from "../../../runtime/base/model/errors.ts";
import { isObject } from "../../../runtime/base/model/record/record.ts";
import { withCauses } from "../../../runtime/base/log/causes.ts";
import { redact, redactForCaller, stringify } from "../../../runtime/base/log/redact.ts";
import type { ChildRun, TaskType } from "../flow.ts";
import type { RunExplanation } from "./explanation.ts";

/** The first journal entry of a run, and the first entry after each restart. */
export interface JournalStartEntry {
  /** Distinguishes this entry from the other kinds of journal entries. */
  readonly kind: "start";
  /** When the run was stored. */
  readonly time: number;
  /** The input, as its schema has returned it. */
  readonly value: Uint8Array;
  /** The metadata of the call that started the run, without credentials. */
  readonly metadata: readonly (readonly [string, string])[];
  /** The verified account that started the run, encoded as in events. */
  readonly account?: string | undefined;
  /**
   * The seed from which the steps' keys are derived. It stays the same if a restart or a call is repeated after a
   * restore from a backup. @default {`time`}
   */
  readonly seed?: string;
  /**
   * Set if a later start with the same cause gets the same `seed`. The keys must then not depend on the trace in
   * `metadata`.
   */
  readonly isCaused?: true | undefined;
  /**
   * Set if the run has begun on 0.2.0 or later. A wait that is left open blocks such a run, and so does a called service's
   * undeclared `permission_denied`.
   */
  readonly isStrict?: true | undefined;
  /**
   * After a restart, a copy of these fields of the run record. A restore from a backup may need them to repair the
   * record.
   */
  readonly restart?: Readonly<Record<"restarts" | "started" | "version", number>>;
  /** After a restart, the digests of the signals that were still unread. */
  readonly unread?: readonly string[];
}

/** A journal entry about a step, sleep, wait, call or undo. */
export interface JournalTaskEntry {
  /**
   * What happened to the task. `open` begins a sleep, a wait, a call or the time limit of a step. `retry` is a failed
   * attempt, and `cancel` cancels a child. `starting` precedes the start of a child in another service. `ok` and `error`
   * end the task.
   */
  readonly kind: "starting" | "open" | "retry" | "cancel" | "ok" | "error";
  /** The time of the entry. */
  readonly time: number;
  /** The type of the task. */
  readonly type: TaskType;
  /** The name of the task. */
  readonly name: string;
  /**
   * The output of a step, its error, or the data of a signal. A `retry` entry has the error only if the step's time
   * limit may end before the next attempt.
   */
  readonly value?: Uint8Array | undefined;
  /** When the attempt began. */
  readonly began?: number;
  /** The deadline of a sleep or wait, or the time of the next attempt. */
  readonly until?: number | undefined;
  /** The name of the signal that a wait has received. */
  readonly signal?: string;
  /** The last part of the store key of the received signal. Absent in the entries of eefecb9. */
  readonly digest?: string;
  /** The run that a call has started. In a `starting` entry, it has the names that the start sends. */
  readonly child?: ChildRun;
  /** Whether the child that returned this error has called an undo. Entries from before 0.1.0 may lack this. */
  readonly hasUndone?: true;
  /** Whether this failed attempt blocked the run until an operator resumes it, because a call may have taken effect. */
  readonly neededOperator?: true;
  /**
   * Set if the entry uses up no attempt: `resume` has begun the attempt before its time, or the time limit has ended
   * while no attempt was running. In the second case, the entry has no `began`.
   */
  readonly isUncounted?: true;
  /** Set if this failed attempt has sent a call with an idempotency key. */
  readonly sentKeys?: SentKeys;
  /** Why the attempt has failed, for people. */
  readonly reason?: string;
}

/** How long the called services remember the idempotency keys that an attempt has sent. */
export interface SentKeys {
  /** The time from which a key may be forgotten. */
  readonly expires: number;
  /** How often an operator had given the task a new key. */
  readonly newKeyCount: number;
}

/** A journal entry about the whole run. */
export interface JournalRunEntry extends RunExplanation {
  /** `undo` ends the method and begins the undos. `end` ends the run. */
  readonly kind: "undo" | "end";
  /** The time of the entry. */
  readonly time: number;
  /** The output or the error of the run. A canceled run has neither. */
  readonly value?: Uint8Array | undefined;
}

/** A journal entry, which records something that has happened in a run. Times are in ms since the epoch. */
export type JournalEntry = JournalStartEntry | JournalTaskEntry | JournalRunEntry;

/** Whether a journal entry belongs to a step or an undo. No rewrite of a journal adds or removes such an entry. */
export function isStepEntry(journalEntry: JournalEntry): boolean {
  return "type" in journalEntry && (journalEntry.type === "step" || journalEntry.type === "undo");
}

/** Whether a journal entry only records a try, of which an outage may cause any number. */
export function isTryEntry({ kind }: JournalEntry): boolean {
  return kind === "retry" || kind === "starting";
}

/** The `id` of the errors of workflows. */
export const WORKFLOW_ERROR_ID = "muon.workflow";
/** The maximum size of an input, an output or a signal's data, in bytes. */
export const MAX_VALUE_BYTES: number = 256 * 1_024;
const MAX_REASON_LENGTH = 1_000;
const MAX_LOGGED_ERROR_LENGTH = 10_000;

const marshal = cbor().bind();

/** Encodes one of muon's own records. */
export function encode(record: unknown): Uint8Array {
  // Copy the bytes. The encoder returns a view of a large buffer, which would stay in memory for as long as the value
  // does.
  return marshal.encode(record).slice();
}

/** Decodes a record or a value. The result shares no memory with the bytes, so the caller may change it. */
export function decode<T>(bytes: Uint8Array | undefined): T {
  return (bytes && marshal.decode(new Uint8Array(bytes))) as T;
}

/**
 * Encodes a value from the user's code, such as an input or an output.
 *
 * @param label Names the value, for the error.
 * @throws {MuonError} `invalid_argument`, if the value is too large, or could not be decoded again.
 */
export function encodeValue(value: unknown, label: string): Uint8Array {
  let problem: string;
  try {
    const bytes = marshal.encode(value);
    if (bytes.length <= MAX_VALUE_BYTES) {
      // Decode the bytes as a check, because the fast encoder does not apply all limits of the decoder.
      marshal.decode(bytes);
      return bytes.slice();
    }
    problem =
      `it has ${bytes.length} bytes, more than ${MAX_VALUE_BYTES}. Store it elsewhere, and pass its key`;
  } catch (error) {
    problem = `${messageOf(error)}. Pass only the data that is needed, such as the rows of a query`;
  }
  throw new MuonError("invalid_argument", `The ${label} cannot be recorded: ${problem}`, {
    id: WORKFLOW_ERROR_ID,
  });
}

type StoredError =
  & Pick<MuonError, "status" | "detail" | "id" | "code" | "details" | "answered" | "notProcessed">
  & {
    /** Whether the error came from a call that a step made. */
    readonly inner: boolean;
    /** Why muon raised the error. */
    readonly reason?: ErrorReason;
  };

/**
 * Encodes an error. Details that cannot be recorded are left out, and the error's message mentions that.
 *
 * @param fallbackReason The reason to record if the error has none.
 */
export function encodeError(error: MuonError, fallbackReason?: ErrorReason): Uint8Array {
  const reason = errorReason(error) ?? fallbackReason;
  const { status, id, code, details, answered, notProcessed } = error;
  const detail = truncateReason(redactForCaller(error.detail));
  const storedError: StoredError = {
    status,
    detail,
    id,
    code,
    details,
    answered,
    notProcessed,
    inner: isOfCall(error),
    ...reason && { reason },
  };
  try {
    return encodeValue(storedError, "error");
  } catch {
    return encode({
      ...storedError,
      detail: `${detail} (its details cannot be recorded)`,
      details: undefined,
    });
  }
}

/** Reads what {@link encodeError} has written. */
export function decodeError(bytes: Uint8Array): MuonError {
  const { status, detail, inner, reason, ...options } = decode<StoredError>(bytes);
  const error = withReason(new MuonError(status, detail, options), reason);
  return inner ? ofCall(error) : error;
}

/** Describes an error and its causes for people, without secrets. */
export function reasonTextOf(error: unknown): string {
  return truncateReason(redact(describeError(error)));
}

/** Returns an error in a form for the log: unchanged, or as a truncated text if it is very long. */
export function toLoggableError(error: unknown): unknown {
  return (stringify(error) ?? "").length <= MAX_LOGGED_ERROR_LENGTH ? error : `${reasonTextOf(error)}…`;
}

/** Whether a thrown value is a plain object, whose text would be `[object Object]`. */
export function isPlainObject(thrown: unknown): boolean {
  return isObject(thrown) && /^\[object( Object)?\]$/.test(messageOf(thrown));
}

function describeError(error: unknown): string {
  return withCauses(isPlainObject(error) ? stringify(error) ?? "" : messageOf(error), error);
}

function truncateReason(text: string): string {
  return text.slice(0, MAX_REASON_LENGTH).toWellFormed();
}
