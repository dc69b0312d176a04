/**
 * The settings for the keepalive and the maximum age of connections, which transports and hosts share.
 *
 * @module
 */

import type { Random } from "../system/random.ts";

/** How often a connection's peer is checked, and when a server replaces a connection. All values are in ms. */
export interface ConnectionTimes {
  /** Time between pings. @default {the protocol's own} */
  readonly keepaliveTime?: number | undefined;
  /**
   * How long the peer has to respond to a ping. After that time, the connection counts as dead.
   * @default {the protocol's own}
   */
  readonly keepaliveTimeout?: number | undefined;
  /** Age at which a server tells its caller to open a new connection. Open calls continue. @default {none} */
  readonly maxConnectionAge?: number | undefined;
}

/**
 * The fraction by which the actual maximum age of a connection may differ from `maxConnectionAge`. gRPC's libraries use
 * the same value.
 */
const AGE_JITTER = 0.1;

/** How long the renewal of a connection is postponed if {@link mayHaveWaitingCalls} is true, in ms. */
export const RENEWAL_PAUSE = 1_000;

/** Extracts the connection settings from the options of a mesh or a service. */
export function connectionTimesOf(
  { keepaliveTime, keepaliveTimeout, maxConnectionAge }: ConnectionTimes,
): ConnectionTimes {
  return { keepaliveTime, keepaliveTimeout, maxConnectionAge };
}

/**
 * Returns the age at which one connection is renewed. The age has random jitter, so that callers do not all reconnect
 * at once.
 */
export function renewalAge(maxConnectionAge: number, random: Random): number {
  return maxConnectionAge * (1 + AGE_JITTER * (2 * random.next() - 1));
}

/**
 * Whether a connection has so many open calls that further calls may be waiting at the caller. Such a connection is not
 * renewed, because the caller would have to move all its waiting calls to a new connection.
 */
export function mayHaveWaitingCalls(open: number, maxStreams: number): boolean {
  return 2 * open >= maxStreams;
}
