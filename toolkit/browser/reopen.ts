/**
 * Calls a method again after a stop has ended its stream. The server asks for that only if the method is endless.
 *
 * @module
 */

import { CallError, EndOfEndless } from "./response.ts";

/** The pause before each call, in ms. */
const PAUSE = 1_000;
/** How many calls may find the service unavailable. Its only node may be restarting. */
const TRIES = 60;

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
 */
export async function reopening(open: () => Promise<Opened>, stopped: Promise<never>): Promise<Opened> {
  let opened!: Opened;
  const begin = (tries: number): Promise<Opened["first"]> =>
    open().then((next) => (opened = next).first, (error) => again(error, tries));
  const again = async (error: unknown, tries = 0): Promise<Opened["first"]> => {
    if (error instanceof EndOfEndless) tries = TRIES;
    // Any other error than a `CallError` comes from the network.
    if (tries === 0 || error instanceof CallError && error.status !== "unavailable") throw error;
    await Promise.race([stopped, new Promise((resolve) => setTimeout(resolve, PAUSE))]);
    return begin(tries - 1);
  };
  await begin(0);
  return { ...opened, rest: { next: () => opened.rest.next().catch(again) } };
}
