/**
 * The pings that keep a method's idle WebSocket open behind a proxy, and detect whether its client is still connected.
 *
 * @module
 */

import type { MessageSocket } from "./host.ts";

/** Time between two pings, in ms. Proxies close an idle connection after 30 s or more. */
export const PING_INTERVAL = 25_000;

/**
 * The value of Deno's `idleTimeout` option that makes Deno ping every {@link PING_INTERVAL}, in seconds. Deno pings
 * after half of its idle timeout.
 */
export const DENO_IDLE_TIMEOUT = 50;

/** A WebSocket that a server has accepted. */
export interface PingableSocket extends MessageSocket {
  /** Sends a ping. @default {the runtime lets no program send a ping} */
  readonly ping?: (() => void) | undefined;
  /**
   * A counter that grows whenever anything arrives from the client, including a pong.
   *
   * @default {the runtime or the application decides when a client is gone}
   */
  readonly received?: number | undefined;
}
