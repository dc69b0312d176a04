/**
 * Sends the short responses of one turn of the event loop together. A write between two requests evicts the code of the
 * handlers from the processor's caches, and wakes a proxy on the same machine for a single response.
 *
 * @module
 */

import type { Writable } from "node:stream";
import { machineClock } from "../clock.ts";
import { endOfTurn } from "../event_loop.ts";

/** A batch that is older is sent with its next response, in ms. Slow handlers must not hold up each other's responses. */
const LONGEST = 1;

/** The sockets whose responses wait; `undefined` until a turn has had its first response. */
let corked: Writable[] | undefined;
let began = 0;

/**
 * Call this before a write. The first write of a turn goes out at once, so a server with little load never waits.
 *
 * @param now The time in ms. A turn takes real time, whichever clock the host has.
 */
export function joinBatch(socket: Writable, now: number = machineClock.now()): void {
  if (corked === undefined) {
    corked = [];
    began = now;
    endOfTurn(endBatch);
  } else if (now - began > LONGEST) {
    began = now;
    sendBatch();
  } else {
    socket.cork();
    corked.push(socket);
  }
}

/** Sends the responses that wait. Ending a socket also sends its response, but destroying it does not. */
export function sendBatch(): void {
  for (const socket of corked?.splice(0) ?? []) socket.uncork();
}

function endBatch(): void {
  sendBatch();
  corked = undefined;
}
