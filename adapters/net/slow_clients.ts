/**
 * Closes the connections of clients whose requests do not arrive in time. All connections are checked periodically,
 * which costs less than a timer for each request.
 *
 * @module
 */

import type { IncomingMessage } from "node:http";
import type { Socket } from "node:net";
import type { Limits } from "../../runtime/base/model/policy.ts";
import type { Clock, Timer } from "../../runtime/base/system/clock.ts";

/** Longest interval between checks, in ms. */
const MAX_CHECK_INTERVAL = 15_000;

/** A connection of HTTP/1.1. */
export interface WatchedConnection {
  /** The connection's socket. */
  readonly socket: Socket;
  /** Number of requests whose headers have arrived. */
  readonly served: number;
  /** The request that `node:http` is handling. */
  readonly message: IncomingMessage | undefined;
  /** Serves the connection instead of `node:http`. */
  readonly fastPath: { readonly awaitsBody: boolean } | undefined;
}

/** The state of a connection at the previous check. */
interface ConnectionSnapshot {
  readonly served: number;
  readonly bytes: number;
  readonly busy: boolean;
  /** The time since which the server has been waiting for the client to send headers or more of a body. */
  readonly waitingSince: number | undefined;
}

/** Options of {@link watchSlowClients}. */
export interface SlowClientOptions<C> {
  /** Clock for the checks. */
  readonly clock: Clock;
  /** The timeouts. A connection may be closed late, by up to half of the shorter timeout. */
  readonly limits: Pick<Required<Limits>, "headersTimeout" | "bodyTimeout">;
  /** Whether a connection is serving a request, or no longer speaks HTTP/1.1. */
  readonly isBusy: (connection: C) => boolean;
}

/** Checks the connections periodically, until `cancel` is called on the returned object. */
export function watchSlowClients<C extends WatchedConnection>(
  connections: () => Iterable<C>,
  { clock, limits: { headersTimeout, bodyTimeout }, isBusy }: SlowClientOptions<C>,
): Pick<Timer, "cancel"> {
  const interval = Math.min(MAX_CHECK_INTERVAL, headersTimeout / 4, bodyTimeout / 4);
  const snapshots = new WeakMap<C, ConnectionSnapshot>();
  const checkConnection = (connection: C, now: number) => {
    const { socket, served, message, fastPath } = connection;
    const bytes = socket.bytesRead;
    const isConnectionBusy = isBusy(connection);
    const previousSnapshot = snapshots.get(connection);
    const previousInSamePhase =
      previousSnapshot?.served === served && previousSnapshot.busy === isConnectionBusy
        ? previousSnapshot
        : undefined;
    const isWaitingForClient = isConnectionBusy
      // A body that nobody reads, or that its reader has paused, waits for the handler and not for the client.
      ? (fastPath?.awaitsBody ?? (message?.complete === false && message.readableFlowing === true)) &&
        previousInSamePhase?.bytes === bytes
      : served === 0 ||
        previousInSamePhase !== undefined &&
          (previousInSamePhase.waitingSince !== undefined || previousInSamePhase.bytes < bytes);
    const waitingSince = isWaitingForClient ? previousInSamePhase?.waitingSince ?? now : undefined;
    if (
      waitingSince !== undefined && now - waitingSince >= (isConnectionBusy ? bodyTimeout : headersTimeout)
    ) socket.destroy();
    else snapshots.set(connection, { served, bytes, busy: isConnectionBusy, waitingSince });
  };
  const checkAll = () => {
    const now = clock.now();
    for (const connection of connections()) checkConnection(connection, now);
    timer = clock.after(interval, checkAll);
  };
  let timer = clock.after(interval, checkAll);
  return { cancel: () => timer.cancel() };
}
