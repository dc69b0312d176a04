/**
 * Adds backpressure to Deno's TLS sockets. The net host and the gateway both use this module.
 *
 * @module
 */

interface Handle {
  readonly _parent?: Partial<Handle>;
  readStart(): number;
  readStop(): number;
}

/**
 * Pauses the underlying TCP connection whenever its TLS socket stops reading. Otherwise Deno 2.9 keeps reading, and
 * buffers everything that the peer sends in memory. There is no public API for this. Use this function only on Deno.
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
