/**
 * Chooses among the connections to a node. All methods share the first connection. When it fills up, a method gets
 * extra connections of its own, so that its streams cannot use up the capacity of other methods. Unary calls stay on
 * the connection that they have filled, which puts backpressure on a caller that makes many calls at once.
 *
 * @module
 */

import type { Connection } from "../../transport/transport.ts";
import { shouldWaitOnConnection } from "./unanswered_calls.ts";

/** Maximum number of extra connections to one node: for one method, and for all methods together. */
export const EXTRA_CONNECTIONS: { readonly ofMethod: number; readonly inAll: number } = {
  ofMethod: 16,
  inAll: 64,
};
/**
 * The load of the first connection (1 is full) at which new streams start to use extra connections. Streams may stay
 * open for hours, so the remaining capacity is reserved for unary calls.
 */
const MAX_LOAD_FOR_STREAMS = 0.5;

/** The method for which a connection is chosen. */
export interface CalledMethod {
  /** The name of the method's service. */
  readonly service: string;
  /** The method's endpoint name. */
  readonly endpoint: string;
  /** Whether the method's input or output is known to be a stream. */
  readonly streams: boolean;
}

/** A connection to a node. */
export interface OwnedConnection {
  /** The connection. */
  readonly connection: Connection;
  /** The method for which the connection was opened; `undefined` for the first connection, which all methods share. */
  readonly owner: CalledMethod | undefined;
}

/** Whether a connection has so many calls that {@link chooseConnection} may prefer another one. */
export function isCrowded({ load = 0 }: Connection): boolean {
  return load >= MAX_LOAD_FOR_STREAMS;
}

/**
 * Returns the connection for a call, or `undefined` if the caller should open an extra connection for the method. If no
 * more connections may be opened, the returned connection may be full, and the call waits on it.
 *
 * @param options `first` and `extras`: the connections to the node. `mayOpen`: whether the node may accept another
 *   connection.
 */
export function chooseConnection<T extends OwnedConnection>(
  method: CalledMethod,
  { first, extras, mayOpen }: { readonly first: T; readonly extras: readonly T[]; readonly mayOpen: boolean },
): T | undefined {
  if (loadOf(first) < (method.streams ? MAX_LOAD_FOR_STREAMS : 1)) return first;
  const usableExtras = extras.filter(({ connection }) => connection.accepting);
  const methodConnections = usableExtras.filter(({ owner }) =>
    owner?.endpoint === method.endpoint && owner.service === method.service
  );
  const connectionToWaitOn = method.streams
    ? undefined
    : [first, ...methodConnections].find(({ connection }) => shouldWaitOnConnection(connection, method));
  if (connectionToWaitOn !== undefined) return connectionToWaitOn;
  // The oldest connection is filled first, so that the later ones become idle when the load falls.
  const withCapacity = methodConnections.find((extra) => loadOf(extra) < 1);
  if (withCapacity !== undefined) return withCapacity;
  if (
    mayOpen && methodConnections.length < EXTRA_CONNECTIONS.ofMethod &&
    extras.length < EXTRA_CONNECTIONS.inAll
  ) {
    return undefined;
  }
  return (methodConnections.length > 0 ? methodConnections : [first, ...usableExtras]).reduce((a, b) =>
    loadOf(b) < loadOf(a) ? b : a
  );
}

function loadOf({ connection }: OwnedConnection): number {
  return connection.load ?? 0;
}
