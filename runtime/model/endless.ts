/**
 * Streams that their method has declared endless. A stop does not wait for them: it ends them with an error that tells the
 * reader to call the method again.
 *
 * @module
 */

import { ENDLESS_ID } from "./call.ts";
import { MuonError } from "./errors.ts";

/** Key of an endpoint's metadata that is `true` with the option `endless`. */
export const ENDLESS = "muon_endless";

/** A call option with which the caller gets the error of {@link endOfEndless}. Otherwise the client calls again by itself. */
export const ONE_STREAM: unique symbol = Symbol("one stream");

/** Whether the metadata of an endpoint declares its stream endless. */
export function isEndless(metadata: Readonly<Record<string, string>> | undefined): boolean {
  return metadata?.[ENDLESS] === "true";
}

/** Creates the error with which a stop ends an endless stream. */
export function endOfEndless(): MuonError {
  return new MuonError("unavailable", "this node stops: call the method again", { id: ENDLESS_ID });
}

/** Whether an error is one of {@link endOfEndless}, from any process. */
export function isEndOfEndless(error: unknown): boolean {
  return error instanceof MuonError && error.id === ENDLESS_ID;
}
