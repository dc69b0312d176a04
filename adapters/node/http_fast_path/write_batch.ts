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

/** The sockets whose responses wait; `undefined` while no batch is open. */
let corked: Writable[] | undefined;
/** The socket of the last response, unless that was part of a batch. */
let previous: Writable | undefined;
/** When a response was last sent. */
let lastSent = 0;

/**
 * Call this before a write. A response that closely follows one to another connection opens a batch for the rest of its
 * turn, but goes out at once itself. So a server with little load neither waits nor schedules a task.
 *
 * @param now The time in ms. A turn takes real time, whichever clock the host has.
 */
export function joinBatch(socket: Writable, now: number = machineClock.now()): void {
  if (corked === undefined) {
    if (socket !== previous && now - lastSent <= LONGEST) {
      corked = [];
      endOfTurn(endBatch);
    }
    previous = socket;
    lastSent = now;
  } else if (now - lastSent > LONGEST) {
    lastSent = now;
    sendBatch();
  } else {
    socket.cork();
    corked.push(socket);
  }
}

/** Sends the responses that wait. Ending a socket also sends its response, but destroying it does not. */
export function sendBatch(): void {
  for (const socket of corked?.splice(0) ?? []) socket.uncork();
  previous = undefined;
}

function endBatch(): void {
  const isUsed = corked!.length > 0;
  sendBatch();
  corked = undefined;
  if (isUsed) lastSent = machineClock.now();
}
