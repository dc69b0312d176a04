/**
 * Gives the TLS sockets of Deno backpressure. The net host and the gateway share it.
 *
 * @module
 */

interface Handle {
  readonly _parent?: Partial<Handle>;
  readStart(): number;
  readStop(): number;
}

/**
 * Stops the TCP connection when its TLS socket stops reading. Deno 2.9 otherwise reads on, and keeps all that the peer
 * sends in memory. There is no public API for this. Use it only on Deno.
 */
export function addBackpressure(socket: object): void {
  const handle = (socket as { _handle?: Handle })._handle;
  if (!handle?._parent) return;
  const { readStart, readStop, _parent: tcp } = handle;
  handle.readStop = () => {
    tcp.readStop?.();
    return readStop.call(handle);
  };
  handle.readStart = () => {
    tcp.readStart?.();
    return readStart.call(handle);
  };
}
