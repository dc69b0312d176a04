/**
 * TCP keepalive, for HTTP/1.1, which has no ping. The client's operating system responds to the probes, so a client
 * that is busy or reads slowly keeps its connection.
 *
 * @module
 */

import type { Socket } from "node:net";
import type { ConnectionTimes } from "../../runtime/base/http/connection_times.ts";

/**
 * The default keepalive times, in ms. `time` is the idle time before the first probe, and `timeout` is the time within
 * which a probe must get a response.
 */
export const TCP_KEEPALIVE = { time: 30_000, timeout: 30_000 } as const;
/** The longest time between two probes, in ms. */
const MAX_PROBE_INTERVAL = 5_000;
/** The largest values that Linux accepts: the idle time before the first probe, in ms, and the number of probes. */
const LINUX_LIMITS = { time: 32_767_000, probes: 127 };

/** The signature of `Socket.setKeepAlive` in newer versions of Node. The other runtimes ignore the last two arguments. */
type SetKeepAlive = (enable: boolean, ...timing: [time: number, interval: number, probes: number]) => void;

/** Enables TCP keepalive, so that the operating system closes an idle socket if the peer's host is gone. */
export function probeWithTcp(socket: Socket, times: ConnectionTimes = {}): void {
  const { keepaliveTime = TCP_KEEPALIVE.time, keepaliveTimeout = TCP_KEEPALIVE.timeout } = times;
  // Use an interval of whole seconds, because the operating system counts in seconds.
  const interval = keepaliveTimeout >= TCP_KEEPALIVE.timeout ? MAX_PROBE_INTERVAL : 1_000;
  const probeCount = Math.min(Math.ceil(keepaliveTimeout / interval), LINUX_LIMITS.probes);
  (socket.setKeepAlive as SetKeepAlive)(
    true,
    Math.min(keepaliveTime, LINUX_LIMITS.time),
    interval,
    probeCount,
  );
}
