/**
 * Shortcuts: interceptors that may respond in place of a method, such as a cache.
 *
 * @module
 */

import type { EndpointDefinition } from "../model/definition.ts";
import type { Interceptor } from "../model/interceptor.ts";
import type { Peer } from "../system/host.ts";
import type { Handled } from "./served.ts";

/** The service and method in whose interceptors a {@link Shortcut} is listed. */
export interface ShortcutTarget extends Handled {
  /** The method. */
  readonly endpoint: EndpointDefinition;
  /** Whether the node is on the edge, where it consists of isolates that share no memory. */
  readonly edge: boolean;
  /**
   * Whether a middleware may get a request before the method does, through the option `web` or in another server.
   * @default {false}
   */
  readonly web?: boolean;
}

/** An interceptor that may respond in place of a method, and must inspect that method before the service starts. */
export interface Shortcut extends Interceptor {
  /**
   * Returns the service with the shortcut installed: with the interceptor that does the work, and with what that
   * interceptor needs.
   *
   * @throws {TypeError} If the shortcut cannot work for that method.
   */
  installShortcut(site: ShortcutTarget): Handled;
}

/** The last interceptor of a method can have this member, if it must also see a call before the other interceptors do. */
export interface WithOutermost {
  /** Runs before all other interceptors, including those of the process. */
  readonly outermost?: Interceptor;
}

/** The key under which a {@link WatchedPeer} holds the original peer. */
export const ORIGINAL_PEER: unique symbol = Symbol("original peer");

/**
 * The peer of a context. A shortcut may have replaced the original peer with this object, to detect which of its fields
 * are read.
 */
export interface WatchedPeer extends Peer {
  /** The peer object that the transport has provided. @default {this object} */
  readonly [ORIGINAL_PEER]?: Peer;
}

/**
 * The URL and host to which a request was sent, for a request that has passed a middleware. The call's metadata does
 * not contain them.
 */
export interface Destination {
  /** The URL of the request. */
  readonly url: string;
  /** The request's `host` header. */
  readonly host: string | null;
}

const DESTINATION = Symbol("destination");

/**
 * Stores the destination on the peer of one request. It uses a property, because in a `WeakMap` the value would survive
 * V8's cheap garbage collections.
 */
export function setDestination(peer: Peer, value: Destination): Peer {
  return Object.defineProperty(peer, DESTINATION, { value, writable: true });
}

/**
 * Returns the destination that {@link setDestination} has stored. `peer` is optional because a fake context may have
 * none.
 */
export function destinationOf(
  peer: Peer & { readonly [DESTINATION]?: Destination } | undefined,
): Destination | undefined {
  return peer?.[DESTINATION];
}

/** Installs the shortcuts of all methods of a service, and returns the resulting service. */
export function withShortcuts(handled: Handled, environment: Pick<ShortcutTarget, "edge" | "web">): Handled {
  for (const endpoint of handled.definition.endpoints) {
    // Tolerate an invalid list here. The server reports it later.
    for (const interceptor of [endpoint.interceptors].flat() as (Partial<Shortcut> | undefined)[]) {
      handled = interceptor?.installShortcut?.({ ...handled, endpoint, ...environment }) ?? handled;
    }
  }
  return handled;
}
