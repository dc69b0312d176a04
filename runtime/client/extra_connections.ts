/**
 * Chooses among the connections to a node. All methods share the first connection. When that fills up, a method gets
 * extra connections of its own, so that its streams cannot take the room of other methods. Calls that only wait for their
 * response stay on the connection that they have filled: that is the backpressure on a caller who makes many at once.
 *
 * @module
 */

import type { Connection } from "../transport/transport.ts";
import { waitsAt } from "./unanswered_calls.ts";

/** Most extra connections to one node: for one method, and for all methods together. */
export const EXTRA_CONNECTIONS: { readonly ofMethod: number; readonly inAll: number } = {
  ofMethod: 16,
  inAll: 64,
};
/** Load of the first connection from which streams avoid it. They may stay for hours, so calls keep the rest. */
const STREAM_SHARE = 0.5;

/** The method for which a connection is chosen. */
export interface CalledMethod {
  /** Its service. */
  readonly service: string;
  /** Its endpoint. */
  readonly endpoint: string;
  /** Whether its input or output is known to be a stream. */
  readonly streams: boolean;
}

/** A connection to a node. */
export interface OwnedConnection {
  /** The connection. */
  readonly connection: Connection;
  /** The method for which it was opened; `undefined` for the first connection. */
  readonly owner: CalledMethod | undefined;
}

/** Whether a connection has so many calls that {@link chooseConnection} may prefer another one. */
export function isCrowded({ load = 0 }: Connection): boolean {
  return load >= STREAM_SHARE;
}

/**
 * Returns the connection for a call, or `undefined` if an extra one is to be opened for its method. If none may be
 * opened, the result may be full, and the call waits there.
 *
 * @param options `first` and `extras`: the connections to the node. `mayOpen`: whether the node may accept another one.
 */
export function chooseConnection<T extends OwnedConnection>(
  method: CalledMethod,
  { first, extras, mayOpen }: { readonly first: T; readonly extras: readonly T[]; readonly mayOpen: boolean },
): T | undefined {
  if (loadOf(first) < (method.streams ? STREAM_SHARE : 1)) return first;
  const usable = extras.filter(({ connection }) => connection.accepting);
  const own = usable.filter(({ owner }) =>
    owner?.endpoint === method.endpoint && owner.service === method.service
  );
  const filled = method.streams
    ? undefined
    : [first, ...own].find(({ connection }) => waitsAt(connection, method));
  if (filled !== undefined) return filled;
  // The oldest connection is filled first, so that the later ones become idle when the load falls.
  const roomy = own.find((extra) => loadOf(extra) < 1);
  if (roomy !== undefined) return roomy;
  if (mayOpen && own.length < EXTRA_CONNECTIONS.ofMethod && extras.length < EXTRA_CONNECTIONS.inAll) {
    return undefined;
  }
  return (own.length > 0 ? own : [first, ...usable]).reduce((a, b) => loadOf(b) < loadOf(a) ? b : a);
}

function loadOf({ connection }: OwnedConnection): number {
  return connection.load ?? 0;
}
