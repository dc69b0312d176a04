/**
 * The settings for the life of connections, which transports and hosts share.
 *
 * @module
 */

import type { Random } from "./random.ts";

/** When a connection's peer is checked, and when a server renews a connection. All are in ms. */
export interface ConnectionTimes {
  /** Time between pings. @default {the protocol's own} */
  readonly keepaliveTime?: number | undefined;
  /** Time in which the peer must answer a ping. After it, the connection is dead. @default {the protocol's own} */
  readonly keepaliveTimeout?: number | undefined;
  /** Age at which a server sends its caller to a new connection. Open calls continue. @default {none} */
  readonly maxConnectionAge?: number | undefined;
}

/** The share by which the age of a connection may differ from `maxConnectionAge`. The same as in gRPC's libraries. */
const JITTER = 0.1;

/** How long a renewal waits before it is tried again, if {@link mayHaveWaitingCalls}, in ms. */
export const RENEWAL_PAUSE = 1_000;

/** Returns the settings among the options of a mesh or a service. */
export function connectionTimesOf(
  { keepaliveTime, keepaliveTimeout, maxConnectionAge }: ConnectionTimes,
): ConnectionTimes {
  return { keepaliveTime, keepaliveTimeout, maxConnectionAge };
}

/** Returns the age at which one connection is renewed. It varies, so that callers do not all reconnect at once. */
export function renewalAge(maxConnectionAge: number, random: Random): number {
  return maxConnectionAge * (1 + JITTER * (2 * random.next() - 1));
}

/**
 * Whether a connection is so full that further calls may wait at the caller. It is not renewed then: callers of earlier
 * releases would count those calls as failures of the node.
 */
export function mayHaveWaitingCalls(open: number, maxStreams: number): boolean {
  return 2 * open >= maxStreams;
}
