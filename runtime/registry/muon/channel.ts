/**
 * The connection that a `muon` registry has to `muon os`, with its URLs and its login. A service on the edge may have
 * no other way to reach `muon os`.
 *
 * @module
 */

import type { Registry } from "../registry.ts";

/** Sends requests to the servers of a `muon` registry, and provides the login token for them. */
export interface Channel {
  /** Sends a request to the first server that accepts a connection. */
  send(path: string, init: RequestInit): Promise<Response>;
  /** Returns the login token; `undefined` if there is no login. */
  token(): Promise<string | undefined>;
  /** Reports that the token was refused. */
  refused(): void;
}

/** The property key under which a registry has its {@link Channel}. */
export const CHANNEL: unique symbol = Symbol.for("muon.registry.channel");

/** Returns the channel of a registry; `undefined` unless it is the `muon` registry. */
export function channelOf(registry: Registry | undefined): Channel | undefined {
  return (registry as { readonly [CHANNEL]?: Channel } | undefined)?.[CHANNEL];
}
