/**
 * Prevents a refused TLS handshake or a reset connection from crashing the process inside the NATS client.
 *
 * The NATS client removes all listeners from its socket after each step of connecting, and when it closes. Deno may
 * report the server's refusal at that moment, and an error without a listener is fatal. The client does not expose the
 * socket that early, so this module patches the `Socket` class.
 *
 * @module
 */

let isGuarded = false;

/**
 * Patches `Socket` so that a socket keeps an error listener when all its listeners are removed. After an error, the
 * NATS client then only sees that the socket closes.
 */
export function guardAgainstEarlySocketErrors(): void {
  if (isGuarded) return;
  isGuarded = true;
  // deno-lint-ignore muon/globals no-process-global -- every runtime that loads the client has it
  const { prototype } = process.getBuiltinModule("node:net").Socket;
  const { removeAllListeners } = prototype;
  prototype.removeAllListeners = function (...names: Parameters<typeof removeAllListeners>) {
    removeAllListeners.apply(this, names);
    return names.length === 0 ? this.on("error", () => {}) : this;
  };
}
