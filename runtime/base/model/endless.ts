/**
 * Streams that their method has declared endless. A service that stops does not wait for them: it ends them with an
 * error that tells the reader to call the method again.
 *
 * @module
 */

import { ENDLESS_ID } from "./call.ts";
import { errorReason, MuonError, withReason } from "./errors.ts";

/** The key in an endpoint's metadata whose value is `true` if the method has the option `endless`. */
export const ENDLESS = "muon_endless";

/**
 * A call option that turns off reconnecting: the caller gets the error of {@link endlessStreamStoppedError}. Without this option,
 * the client calls the method again automatically.
 */
export const NO_STREAM_RECONNECT: unique symbol = Symbol("one stream");

/** Whether the metadata of an endpoint declares its stream endless. */
export function isEndless(metadata: Readonly<Record<string, string>> | undefined): boolean {
  return metadata?.[ENDLESS] === "true";
}

/** Creates the error with which a stopping service ends an endless stream that it serves. */
export function endlessStreamStoppedError(): MuonError {
  return new MuonError("unavailable", "this node stops: call the method again", { id: ENDLESS_ID });
}

/**
 * Creates the error with which a stopping service cancels an endless stream that it reads from another node. That node
 * is not at fault.
 */
export function leftEndless(): MuonError {
  return new MuonError("canceled", "The caller canceled the call", { id: ENDLESS_ID });
}

/** Whether an error was created by {@link endlessStreamStoppedError}, in any process, or by {@link leftEndless}. */
export function isEndlessStreamStop(error: unknown): boolean {
  return error instanceof MuonError && error.id === ENDLESS_ID;
}

/** Creates the error that a loop over an endless stream throws when the service that runs the loop has stopped. */
export function cutStream(): MuonError {
  const detail = "The service that reads this stream has stopped";
  return withReason(new MuonError("unavailable", detail, { id: "muon.client" }), "reader_stopped");
}

/** Whether a thrown value is an error of {@link cutStream} in this process, or a copy of one. */
export function isCutStream(thrown: unknown): boolean {
  return thrown instanceof MuonError && !thrown.answered && errorReason(thrown) === "reader_stopped";
}
