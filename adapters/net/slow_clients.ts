/**
 * Closes the connections of clients whose requests do not arrive in time. One check of all connections now and then
 * costs less than a timer for each request.
 *
 * @module
 */

import type { IncomingMessage } from "node:http";
import type { Socket } from "node:net";
import type { Limits } from "../../runtime/model/policy.ts";
import type { Clock, Timer } from "../../runtime/system/clock.ts";

/** Longest interval between checks, in ms. */
const LONGEST_INTERVAL = 15_000;

/** A connection of HTTP/1.1. */
export interface WatchedConnection {
  /** Its socket. */
  readonly socket: Socket;
  /** Number of requests whose headers have arrived. */
  readonly served: number;
  /** The request that `node:http` is handling. */
  readonly message: IncomingMessage | undefined;
}

/** What the last check saw of a connection. */
interface Seen {
  readonly served: number;
  readonly bytes: number;
  readonly busy: boolean;
  /** Since when the client is known to owe headers or more of a body. */
  readonly since: number | undefined;
}

/** Options of {@link watchSlowClients}. */
export interface SlowClientOptions<C> {
  /** Clock for the checks. */
  readonly clock: Clock;
  /** The timeouts. A connection is closed up to half of the shorter one later. */
  readonly limits: Pick<Required<Limits>, "headersTimeout" | "bodyTimeout">;
  /** Whether a connection is serving a request, or no longer speaks HTTP/1.1. */
  readonly isBusy: (connection: C) => boolean;
}

/** Checks connections until the result is canceled. */
export function watchSlowClients<C extends WatchedConnection>(
  connections: () => Iterable<C>,
  { clock, limits: { headersTimeout, bodyTimeout }, isBusy }: SlowClientOptions<C>,
): Pick<Timer, "cancel"> {
  const interval = Math.min(LONGEST_INTERVAL, headersTimeout / 4, bodyTimeout / 4);
  const seen = new WeakMap<C, Seen>();
  const check = (connection: C, now: number) => {
    const { socket, served, message } = connection;
    const bytes = socket.bytesRead;
    const busy = isBusy(connection);
    const last = seen.get(connection);
    const same = last?.served === served && last.busy === busy ? last : undefined;
    const owes = busy
      // If a part of the body waits for the handler, the client is not the slow one.
      ? message?.complete === false && message.readableLength === 0 && same?.bytes === bytes
      : served === 0 || same !== undefined && (same.since !== undefined || same.bytes < bytes);
    const since = owes ? same?.since ?? now : undefined;
    if (since !== undefined && now - since >= (busy ? bodyTimeout : headersTimeout)) socket.destroy();
    else seen.set(connection, { served, bytes, busy, since });
  };
  const checkAll = () => {
    const now = clock.now();
    for (const connection of connections()) check(connection, now);
    timer = clock.after(interval, checkAll);
  };
  let timer = clock.after(interval, checkAll);
  return { cancel: () => timer.cancel() };
}
