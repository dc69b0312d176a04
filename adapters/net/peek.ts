/**
 * Finds out which version of HTTP a client speaks.
 *
 * @module
 */

import type { Socket } from "node:net";
import type { TLSSocket } from "node:tls";

/** How HTTP/2's preface begins. No request of HTTP/1.1 does. */
const PREFACE = "PRI ";

/** Reads the first bytes of a connection, and calls back with them and with whether the client speaks HTTP/2. */
export function peekVersion(socket: Socket, done: (http2: boolean, first: Buffer) => void): void {
  if ((socket as Partial<TLSSocket>).alpnProtocol === "h2") return done(true, Buffer.alloc(0));
  let first: Buffer | undefined;
  const read = (chunk: Buffer) => {
    first = first === undefined ? chunk : Buffer.concat([first, chunk]);
    const start = first.toString("latin1", 0, PREFACE.length);
    if (start !== PREFACE && PREFACE.startsWith(start)) return;
    socket.off("data", read);
    socket.off("end", gone);
    done(start === PREFACE, first);
  };
  // The client closed its side before it sent a request.
  const gone = (): void => void socket.destroy();
  socket.on("data", read);
  socket.on("end", gone);
}
