/**
 * The facts of a journal, and how their values are stored. This is a stored format.
 *
 * @module
 */

import { cbor } from "../../../runtime/codec/cbor/cbor.ts";
import type { ErrorReason } from "../../../runtime/model/error_reason.ts";
import {
  givenReason,
  isOfCall,
  messageOf,
  MuonError,
  ofCall,
  withReason,
} from "../../../runtime/model/errors.ts";
import { isObject } from "../../../runtime/model/record/record.ts";
import { withCauses } from "../../../runtime/system/causes.ts";
import { redactError, redactForCaller, stringify } from "../../../runtime/system/redact.ts";
import type { ChildRun, TaskType } from "../flow.ts";
import type { Explanation } from "./explanation.ts";

/** The first fact of a run, and the first after each restart. */
export interface StartFact {
  /** Distinguishes it from the other facts. */
  readonly kind: "start";
  /** When the run was stored. */
  readonly time: number;
  /** The input, as its schema has returned it. */
  readonly value: Uint8Array;
  /** The metadata of the start, without credentials. */
  readonly metadata: readonly (readonly [string, string])[];
  /** The verified account of the start, as events carry it. */
  readonly account?: string | undefined;
  /** What the keys of the steps are derived from. It is the same if a restore repeats a restart or a call. @default {`time`} */
  readonly seed?: string;
  /** Set if a later start with the same cause gets the same `seed`. Keys must then not depend on the trace in `metadata`. */
  readonly isCaused?: true | undefined;
  /** What the head says after a restart. A restore may have to mend the head from it. */
  readonly restart?: Readonly<Record<"restarts" | "started" | "version", number>>;
  /** After a restart, the digests of the signals that were still unread. */
  readonly unread?: readonly string[];
}

/** A fact about a step, sleep, wait, call or undo. */
export interface TaskFact {
  /** `open` begins a sleep, wait or call, `retry` is a failed attempt, and `cancel` cancels a child. The others end a task. */
  readonly kind: "open" | "retry" | "cancel" | "ok" | "error";
  /** When it happened. */
  readonly time: number;
  /** The type of the task. */
  readonly type: TaskType;
  /** The name of the task. */
  readonly name: string;
  /** The output of a step, its error, or the data of a signal. */
  readonly value?: Uint8Array | undefined;
  /** When the attempt began. */
  readonly began?: number;
  /** The deadline of a sleep or wait, or the time of the next attempt. */
  readonly until?: number | undefined;
  /** The signal that a wait has taken. */
  readonly signal?: string;
  /** The last part of the key of that signal. Preview 4 has not noted it. */
  readonly digest?: string;
  /** The run that a call has started. */
  readonly child?: ChildRun;
  /** Whether the child that has given this error has called an undo. Earlier releases do not note it. */
  readonly hasUndone?: true;
  /** Whether the failed attempt has left the run to an operator, because a call may have taken effect. */
  readonly neededOperator?: true;
  /** Why the attempt has failed, for people. */
  readonly reason?: string;
}

/** A fact about the whole run. */
export interface RunFact extends Explanation {
  /** `undo` ends the method and begins the undos. `end` ends the run. */
  readonly kind: "undo" | "end";
  /** When it happened. */
  readonly time: number;
  /** The output or the error of the run. A canceled run has neither. */
  readonly value?: Uint8Array | undefined;
}

/** Something that has happened in a run. Times are in ms since the epoch. */
export type Fact = StartFact | TaskFact | RunFact;

/** The `id` of the errors of workflows. */
export const ERROR_ID = "muon.workflow";
/** The most bytes of an input, an output or a signal. */
export const MAX_VALUE: number = 256 * 1_024;
const MAX_REASON = 1_000;
const MAX_LOGGED = 10_000;

const marshal = cbor().bind();

/** Encodes one of muon's own records. */
export function encode(record: unknown): Uint8Array {
  // The encoder's result is a view of a large buffer, which a waiting value would keep alive.
  return marshal.encode(record).slice();
}

/** Decodes a record or a value. The result shares no memory with the bytes, so its user may change it. */
export function decode<T>(bytes: Uint8Array | undefined): T {
  return (bytes && marshal.decode(new Uint8Array(bytes))) as T;
}

/**
 * Encodes a value of the user.
 *
 * @param what Names the value, for the error.
 * @throws {MuonError} `invalid_argument`, if it is too large, or could not be read again.
 */
export function encodeValue(value: unknown, what: string): Uint8Array {
  let problem: string;
  try {
    const bytes = marshal.encode(value);
    if (bytes.length <= MAX_VALUE) {
      // The decoder refuses some values that the encoder writes, such as the key `__proto__`.
      marshal.decode(bytes);
      return bytes.slice();
    }
    problem = `it has ${bytes.length} bytes, more than ${MAX_VALUE}. Store it elsewhere, and pass its key`;
  } catch (error) {
    problem = `${messageOf(error)}. Pass only the data that is needed, such as the rows of a query`;
  }
  throw new MuonError("invalid_argument", `The ${what} cannot be recorded: ${problem}`, { id: ERROR_ID });
}

type StoredError =
  & Pick<MuonError, "status" | "detail" | "id" | "code" | "details" | "answered" | "notProcessed">
  & {
    /** Whether it is the error of a call that a step made. */
    readonly inner: boolean;
    /** Why muon has raised it. */
    readonly reason?: ErrorReason;
  };

/** Encodes an error. Details that cannot be recorded are left out, and the text says so. */
export function encodeError(error: MuonError): Uint8Array {
  const { status, id, code, details, answered, notProcessed } = error;
  const detail = shortText(redactForCaller(error.detail));
  const stored: StoredError = {
    status,
    detail,
    id,
    code,
    details,
    answered,
    notProcessed,
    inner: isOfCall(error),
    ...givenReason(error) && { reason: givenReason(error)! },
  };
  try {
    return encodeValue(stored, "error");
  } catch {
    return encode({ ...stored, detail: `${detail} (its details cannot be recorded)`, details: undefined });
  }
}

/** Reads what {@link encodeError} has written. */
export function decodeError(bytes: Uint8Array): MuonError {
  const { status, detail, inner, reason, ...options } = decode<StoredError>(bytes);
  const error = withReason(new MuonError(status, detail, options), reason);
  return inner ? ofCall(error) : error;
}

/** Describes an error and its causes for people, without secrets. */
export function reasonOf(error: unknown): string {
  return shortText(redactError(describe(error)));
}

/** Returns an error for the log, or only its beginning if it is very long. */
export function loggable(error: unknown): unknown {
  return (stringify(error) ?? "").length <= MAX_LOGGED ? error : `${reasonOf(error)}…`;
}

/** Whether a thrown value is a plain object, whose text would be `[object Object]`. */
export function isPlainObject(thrown: unknown): boolean {
  return isObject(thrown) && /^\[object( Object)?\]$/.test(messageOf(thrown));
}

function describe(error: unknown): string {
  return withCauses(isPlainObject(error) ? stringify(error) ?? "" : messageOf(error), error);
}

function shortText(text: string): string {
  return text.slice(0, MAX_REASON).toWellFormed();
}
