/**
 * Validates a signal, and serves the operation `send`.
 *
 * @module
 */

import { ACCOUNT } from "../../../runtime/events/credentials.ts";
import type { Context } from "../../../runtime/base/model/context.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { ownError } from "../../../runtime/base/model/own_errors.ts";
import {
  IDEMPOTENCY_KEY,
  IDEMPOTENCY_KEY_RULE,
  isIdempotencyKey,
} from "../../../runtime/base/model/idempotency.ts";
import { validate } from "../../../runtime/base/schema/schema.ts";
import { uuid } from "../../../runtime/base/system/entropy.ts";
import { digest } from "../../responses/digest.ts";
import { decode, encode, encodeValue } from "../replay/journal_entries.ts";
import { publicId } from "../store/run_id.ts";
import { isWaitingToBegin, type RunRecord, type StoredSignal, wokenRunRecord } from "../store/run_record.ts";
import type { EngineDependencies } from "./dependencies.ts";
import { type RunUpdater, tooLateError } from "./run_updates.ts";

/** The input of the operations `send` and `ask`. */
export interface SendRequest {
  /** The id under which the run is stored. */
  readonly id: string;
  /** The name of one of the workflow's signals. */
  readonly signal: string;
  /** The signal's data, not validated yet. */
  readonly data?: unknown;
}

/** A valid signal. */
export interface CheckedSignal {
  /** The name of the signal. */
  readonly signal: string;
  /** The encoded data, as the signal's schema has returned it. */
  readonly value: Uint8Array;
  /** The digest of the data as it was sent. */
  readonly dataDigest: string;
  /** What all repeats of the call have in common: the account, the signal and the idempotency key. */
  readonly identity: readonly unknown[];
}

/**
 * The maximum number of unread signals of a run. The first signal of each name is accepted even then, because the run
 * may be waiting for exactly that signal.
 */
export const MAX_UNREAD_SIGNALS = 1_000;

/** @throws {MuonError} `invalid_argument`, if the data does not fit its schema, or the idempotency key is invalid. */
export async function checkSignal(
  { workflow: { settings }, system: { entropy } }: EngineDependencies,
  { signal, data }: SendRequest,
  ctx: Context,
): Promise<CheckedSignal> {
  const label = `data of the signal ${signal}`;
  const value = encodeValue(await validate(settings.signals[signal]!, data, label), label);
  const idempotencyKey = ctx.metadata.get(IDEMPOTENCY_KEY) ?? uuid(entropy);
  if (!isIdempotencyKey(idempotencyKey)) {
    throw ownError("invalid_argument", `An idempotency key must have ${IDEMPOTENCY_KEY_RULE}`);
  }
  const identity = [ctx.values.get(ACCOUNT)?.id, signal, idempotencyKey];
  return { signal, value, dataDigest: digest(data).slice(0, 32), identity };
}

/** @throws {MuonError} `invalid_argument`, if an earlier call with the same idempotency key had other data. */
export function checkSameData({ signal, dataDigest }: CheckedSignal, earlierDigest: string): void {
  if (earlierDigest === dataDigest) return;
  throw ownError(
    "invalid_argument",
    `The signal ${signal} was sent with this idempotency key and other data`,
  );
}

/** Returns the record of a run that has got a signal. A run that is waiting for its limit to admit it is not woken. */
export function signaledRunRecord(runRecord: RunRecord, now: number): RunRecord {
  return runRecord.state === "waiting" && !isWaitingToBegin(runRecord)
    ? wokenRunRecord(runRecord, now)
    : runRecord;
}

/** Stores a signal, and wakes the run if it is waiting. */
export async function sendSignal(updater: RunUpdater, request: SendRequest, ctx: Context): Promise<void> {
  const { dependencies, dependencies: { runs } } = updater;
  const { id, signal } = request;
  const checked = await checkSignal(dependencies, request, ctx);
  const signalDigest = digest(...checked.identity).slice(0, 32);
  const key = runs.keys.under("in", id) + signalDigest;
  await updater.update(id, ctx, async (runRecord, now) => {
    const existingSignal = await runs.get(key, ctx);
    if (existingSignal !== undefined) {
      return void checkSameData(checked, decode<StoredSignal>(existingSignal.value).digest);
    }
    if (runRecord.ended !== undefined || runRecord.canceled || runRecord.state === "undoing") {
      throw tooLateError(id, runRecord, "takes no signal");
    }
    if (
      runRecord.inbox.length >= MAX_UNREAD_SIGNALS &&
      runRecord.inbox.some((unread) => unread.signal === signal)
    ) {
      throw new MuonError(
        "resource_exhausted",
        `The run "${publicId(id)}" has ${MAX_UNREAD_SIGNALS} signals that it has not read`,
      );
    }
    const inbox = [...runRecord.inbox, { signal, digest: signalDigest, time: now }];
    const stored: StoredSignal = {
      value: checked.value,
      digest: checked.dataDigest,
      restarts: runRecord.restarts ?? 0,
    };
    return {
      runRecord: { ...signaledRunRecord(runRecord, now), inbox },
      steps: [{ key, value: encode(stored), revision: 0 }],
    };
  });
}
