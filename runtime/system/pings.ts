/**
 * The pings that keep a method's quiet WebSocket open behind a proxy, and show whether its client is still there.
 *
 * @module
 */

import type { MessageSocket } from "./host.ts";

/** Time between two pings, in ms. Proxies close a quiet connection after 30 s or more. */
export const PING_INTERVAL = 25_000;

/** The option `idleTimeout` with which Deno itself pings so often, in s. Deno pings after half of that time. */
export const DENO_IDLE_TIMEOUT = 50;

/** A WebSocket that a server has accepted. */
export interface PingableSocket extends MessageSocket {
  /** Sends a ping. @default {the runtime lets no program send a ping} */
  readonly ping?: (() => void) | undefined;
  /**
   * A number that grows whenever something arrives from the client, also a pong.
   *
   * @default {the runtime or the application decides when a client is gone}
   */
  readonly received?: number | undefined;
}
