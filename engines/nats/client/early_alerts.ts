/**
 * Keeps a refused TLS handshake or a reset connection from ending the process in the client of NATS.
 *
 * That client removes all listeners from its socket after each step of connecting, and when it closes. Deno may
 * report the server's refusal just then, and an error without a listener is fatal. The client does not expose the socket
 * before then, so the guard has to be on the class.
 *
 * @module
 */

let isGuarded = false;

/** Leaves a listener for errors on each socket that loses all its listeners. The client then sees the socket close. */
export function surviveEarlyAlerts(): void {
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
