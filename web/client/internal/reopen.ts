/**
 * Calls an endless or resumable method again after any interruption of its stream that the handler did not cause. With
 * `reconnect: false`, this happens only if a stopping server asks for it, which it does for an endless method.
 *
 * @module
 */

import { ENDLESS_ID } from "../../../runtime/base/model/call.ts";
import { CallError, hintsOf } from "./response.ts";
import type { CallToken } from "./tokens.ts";

/** The delay before each new call, in ms. */
const REOPEN_DELAY = 1_000;
/**
 * With `reconnect: false`, the number of calls that may find the service unavailable before the stream fails. The service's
 * only node may be restarting.
 */
const MAX_REOPEN_ATTEMPTS = 60;
/**
 * Matches `"ID STATUS"` of an error that counts as an interruption. That is either an error of muon with the status
 * `unavailable` or `resource_exhausted`, or an error without an id (from the network or a proxy) that does not refuse
 * the caller or the input.
 */
const INTERRUPTION_PATTERN = /^muon\.\S* (?:unav|res)|^ (?!unau|perm|inv)/;

/** A response whose first value has been read. */
export interface OpenedResponse {
  readonly first: IteratorResult<unknown, void>;
  readonly rest: AsyncIterator<unknown, void>;
  readonly streams: boolean;
}

/**
 * Opens a response. Whenever its stream is interrupted, calls `open` again and continues with the items of the new
 * response.
 *
 * @param stopped Rejects when the call is canceled.
 * @param reconnectToken Returns the token of the last stream that was open, if `reconnect` may reopen that stream.
 */
export async function openWithReconnect(
  open: () => Promise<OpenedResponse>,
  stopped: Promise<never>,
  reconnectToken: () => CallToken | undefined,
): Promise<OpenedResponse> {
  let openedResponse!: OpenedResponse;
  const openFirstItem = (attemptsLeft: number): Promise<OpenedResponse["first"]> =>
    open().then((next) => (openedResponse = next).first, (error) =>
      // The site applies a method's own timeout to each call, but it is meant only for the first item of the loop.
      reopenOrThrow(error, attemptsLeft, openedResponse && error.status === "deadline_exceeded"));
  const reopenOrThrow = async (
    error: unknown,
    attemptsLeft = 0,
    isQuiet?: boolean,
  ): Promise<OpenedResponse["first"]> => {
    const token = reconnectToken();
    const { id = "", repeat } = hintsOf(error) ?? {};
    // Judge the error by its cause if it has one, because the user's token function may also fail for lack of a
    // network.
    const { cause } = error as Error;
    const failure = token && (cause instanceof CallError || cause instanceof TypeError) ? cause : error;
    // An error that is not a `CallError` comes from the network.
    const status = failure instanceof CallError ? failure.status : "unavailable";
    if (id === ENDLESS_ID) attemptsLeft = MAX_REOPEN_ATTEMPTS;
    // Renew the token first. The site would accept the expired token for a few more seconds, and then end the stream
    // again.
    if (token && id === "muon.permission") token.renew().catch(() => {});
    else if (
      !isQuiet &&
      (token
        ? repeat !== "later" && !INTERRUPTION_PATTERN.test(`${id} ${status}`)
        : attemptsLeft < 1 || status !== "unavailable")
    ) throw error;
    // The pause is random, so that the pages of a site do not all reconnect at once.
    const pauseMs = REOPEN_DELAY * (token ? 1 + 2 * Math.random() : 1);
    await Promise.race([stopped, new Promise((resolve) => setTimeout(resolve, pauseMs))]);
    return openFirstItem(attemptsLeft - 1);
  };
  await openFirstItem(0);
  return { ...openedResponse, rest: { next: () => openedResponse.rest.next().catch(reopenOrThrow) } };
}
