/**
 * TCP's keepalive, for HTTP/1.1, which has no ping. The client's system answers the probes, so a client that is busy or
 * reads slowly keeps its connection.
 *
 * @module
 */

import type { Socket } from "node:net";
import type { ConnectionTimes } from "../../runtime/system/connection_times.ts";

/** The silence before the first probe, and the time in which one of the probes must be answered, in ms. */
export const TCP_KEEPALIVE = { time: 30_000, timeout: 30_000 } as const;
/** The longest time between two probes, in ms. */
const INTERVAL = 5_000;
/** The most that Linux accepts: ms of silence, and probes. */
const MOST = { time: 32_767_000, probes: 127 };

/** `Socket.setKeepAlive` of newer versions of Node. The other runtimes ignore the last two arguments. */
type SetKeepAlive = (enable: boolean, ...timing: [time: number, interval: number, probes: number]) => void;

/** Lets the system close a socket on which nothing is sent, if the host of its peer is gone. */
export function probeWithTcp(socket: Socket, times: ConnectionTimes = {}): void {
  const { keepaliveTime = TCP_KEEPALIVE.time, keepaliveTimeout = TCP_KEEPALIVE.timeout } = times;
  // The system counts whole seconds.
  const interval = keepaliveTimeout >= TCP_KEEPALIVE.timeout ? INTERVAL : 1_000;
  const probes = Math.min(Math.ceil(keepaliveTimeout / interval), MOST.probes);
  (socket.setKeepAlive as SetKeepAlive)(true, Math.min(keepaliveTime, MOST.time), interval, probes);
}
