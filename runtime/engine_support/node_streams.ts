/**
 * For client packages that are written on Node's buffers and sockets.
 *
 * @module
 */

import type { Channel } from "amqplib";

/** The socket of a package. */
export interface Socket {
  /** Sends bytes. */
  write(bytes: Uint8Array): boolean;
  /** Holds back what is written. */
  cork(): void;
  /** Sends what was held back. */
  uncork(): void;
  /** Closes its direction. */
  end(): void;
  /** Closes it at once. */
  destroy(error: Error): void;
}

/** Makes a socket send in one system call what a package writes frame by frame. */
export function writeTogether(socket: Socket): void {
  const write = socket.write.bind(socket);
  let corked = false;
  const uncork = (): void => {
    corked = false;
    socket.uncork();
  };
  socket.write = (bytes) => {
    if (!corked) {
      corked = true;
      socket.cork();
      void Promise.resolve().then(uncork);
    }
    return write(bytes);
  };
}

/** Returns the same bytes as a `Buffer`, without a copy. */
export function bufferOf(bytes: Uint8Array): Parameters<Channel["publish"]>[2] {
  // deno-lint-ignore muon/globals -- every runtime that loads these packages has it
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}
