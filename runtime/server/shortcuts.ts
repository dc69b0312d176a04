/**
 * Shortcuts: interceptors that may respond in place of a method, such as a cache.
 *
 * @module
 */

import type { EndpointDefinition } from "../model/definition.ts";
import type { Interceptor } from "../model/interceptor.ts";
import type { Peer } from "../system/host.ts";
import type { Handled } from "./served.ts";

/** Where a {@link Shortcut} is listed. */
export interface Site extends Handled {
  /** The method. */
  readonly endpoint: EndpointDefinition;
  /** Whether the node is on the edge, where it consists of isolates that share no memory. */
  readonly edge: boolean;
  /** Whether a middleware, of the option `web` or of another server, may get a request first. @default {false} */
  readonly web?: boolean;
}

/** An interceptor that must see its method before the service starts. */
export interface Shortcut extends Interceptor {
  /**
   * Returns the service with the interceptor that does the work, and with what that needs.
   *
   * @throws {TypeError} If it cannot work there.
   */
  installShortcut(site: Site): Handled;
}

/** The last interceptor of a method, if it must also see a call before the other interceptors do. */
export interface WithOutermost {
  /** Runs before all other interceptors, also those of the process. */
  readonly outermost?: Interceptor;
}

/** Key of the peer that a {@link WatchedPeer} stands for. */
export const ORIGINAL_PEER: unique symbol = Symbol("original peer");

/** The peer of a context, which a shortcut may have replaced to see what is read. */
export interface WatchedPeer extends Peer {
  /** The object that the transport has given. @default {this object} */
  readonly [ORIGINAL_PEER]?: Peer;
}

/** Where a request behind a middleware was sent. The metadata does not tell that. */
export interface Destination {
  /** Its URL. */
  readonly url: string;
  /** Its header `host`. */
  readonly host: string | null;
}

const DESTINATION = Symbol("destination");

/** Notes the destination on the peer of one request. In a `WeakMap`, it would survive V8's cheap collections. */
export function setDestination(peer: Peer, value: Destination): Peer {
  return Object.defineProperty(peer, DESTINATION, { value, writable: true });
}

/** Returns what {@link setDestination} has noted. A fake context may have no peer. */
export function destinationOf(
  peer: Peer & { readonly [DESTINATION]?: Destination } | undefined,
): Destination | undefined {
  return peer?.[DESTINATION];
}

/** Returns a service whose shortcuts are installed. */
export function withShortcuts(handled: Handled, where: Pick<Site, "edge" | "web">): Handled {
  for (const endpoint of handled.definition.endpoints) {
    // The server reports an invalid list later.
    for (const one of [endpoint.interceptors].flat() as (Partial<Shortcut> | undefined)[]) {
      handled = one?.installShortcut?.({ ...handled, endpoint, ...where }) ?? handled;
    }
  }
  return handled;
}
