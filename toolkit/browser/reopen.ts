/**
 * Calls an endless method again after its stream was interrupted. A server that stops asks for that. With the option
 * `reconnect`, any interruption counts that does not come from the handler.
 *
 * @module
 */

import { ENDLESS_ID } from "../../runtime/model/call.ts";
import { CallError, TOLD } from "./response.ts";

/** The pause before each call, in ms. */
const PAUSE = 1_000;
/** Without `reconnect`, how many calls may find the service unavailable. Its only node may be restarting. */
const TRIES = 60;
/** The statuses with which muon, a proxy or the network interrupt a stream: `unavailable`, a limit, and a timeout. */
const PASSING = /^(?:unav|res|dead)/;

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
 * @param isLive Whether the client has the option `reconnect`, and an endless stream of this call has been open.
 */
export async function reopening(
  open: () => Promise<Opened>,
  stopped: Promise<never>,
  isLive: () => boolean,
): Promise<Opened> {
  let opened!: Opened;
  const begin = (tries: number): Promise<Opened["first"]> =>
    open().then((next) => (opened = next).first, (error) => again(error, tries));
  const again = async (error: unknown, tries = 0): Promise<Opened["first"]> => {
    // Any other error than a `CallError` comes from the network.
    const status = error instanceof CallError ? error.status : "unavailable";
    const { id = "muon.", repeat } = TOLD.get(error as object) ?? {};
    if (id === ENDLESS_ID) tries = TRIES;
    const passes = isLive()
      ? repeat === "later" || id === "muon.permission" || /^muon\./.test(id) && PASSING.test(status)
      : tries > 0 && status === "unavailable";
    if (!passes) throw error;
    // By chance, so that the pages of a site do not all return at once.
    const pause = isLive() ? PAUSE * (1 + 2 * Math.random()) : PAUSE;
    await Promise.race([stopped, new Promise((resolve) => setTimeout(resolve, pause))]);
    return begin(tries - 1);
  };
  await begin(0);
  return { ...opened, rest: { next: () => opened.rest.next().catch(again) } };
}
