/**
 * Calls a method again after its stream was interrupted. A server that stops asks for that if the method is endless. With the
 * option `reconnect`, any interruption counts that does not come from the handler, also for a stream that resumes.
 *
 * @module
 */

import { ENDLESS_ID } from "../../runtime/model/call.ts";
import { CallError, TOLD } from "./response.ts";
import type { CallToken } from "./tokens.ts";

/** The pause before each call, in ms. */
const PAUSE = 1_000;
/** Without `reconnect`, how many calls may find the service unavailable. Its only node may be restarting. */
const TRIES = 60;
/**
 * The id and the status of an interruption. muon finds no node or is busy; or an error without an id, as of the network or a proxy,
 * is no refusal of the caller or the input.
 */
const INTERRUPTION = /^muon\.\S* (?:unav|res)|^ (?!unau|perm|inv)/;

/** A response whose first value has been read. */
export interface Opened {
  readonly first: IteratorResult<unknown, void>;
  readonly rest: AsyncIterator<unknown, void>;
  readonly streams: boolean;
}

/**
 * Opens a response, whose items go on with those of a new call after each such end.
 *
 * @param stopped Rejects when the call is canceled.
 * @param liveToken Returns the token of the last stream that has been open, if `reconnect` may open that stream again.
 */
export async function reopening(
  open: () => Promise<Opened>,
  stopped: Promise<never>,
  liveToken: () => CallToken | undefined,
): Promise<Opened> {
  let opened!: Opened;
  const begin = (tries: number): Promise<Opened["first"]> =>
    open().then((next) => (opened = next).first, (error) => again(error, tries));
  const again = async (error: unknown, tries = 0): Promise<Opened["first"]> => {
    const token = liveToken();
    const { id = "", repeat } = TOLD.get(error as object) ?? {};
    // The function for the token may need the network, too.
    const { cause } = error as Error;
    const failure = token && (cause instanceof CallError || cause instanceof TypeError) ? cause : error;
    // Any other error than a `CallError` comes from the network.
    const status = failure instanceof CallError ? failure.status : "unavailable";
    if (id === ENDLESS_ID) tries = TRIES;
    // The site would accept the expired token for some more seconds, and end the stream again.
    if (token && id === "muon.permission") token.renew().catch(() => {});
    else if (
      token
        ? repeat !== "later" && !INTERRUPTION.test(`${id} ${status}`)
        : tries === 0 || status !== "unavailable"
    ) throw error;
    // The pause is random, so that the pages of a site do not all reconnect at once.
    const pause = PAUSE * (token ? 1 + 2 * Math.random() : 1);
    await Promise.race([stopped, new Promise((resolve) => setTimeout(resolve, pause))]);
    return begin(tries - 1);
  };
  await begin(0);
  return { ...opened, rest: { next: () => opened.rest.next().catch(again) } };
}
