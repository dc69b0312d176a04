/**
 * Helpers for client packages that are built on Node's buffers and sockets.
 *
 * @module
 */

import type { Channel } from "amqplib";

/** The methods of a client package's Node socket that muon uses. */
export interface Socket {
  /** Sends bytes. */
  write(bytes: Uint8Array): boolean;
  /** Starts to buffer writes. */
  cork(): void;
  /** Sends the buffered writes. */
  uncork(): void;
  /** Closes the sending direction of the socket. */
  end(): void;
  /** Closes the socket immediately. */
  destroy(error: Error): void;
}

/** Patches a socket so that the frames that a client package writes one by one are sent in a single system call. */
export function coalesceWrites(socket: Socket): void {
  const write = socket.write.bind(socket);
  let isCorked = false;
  const uncork = (): void => {
    isCorked = false;
    socket.uncork();
  };
  socket.write = (bytes) => {
    if (!isCorked) {
      isCorked = true;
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
