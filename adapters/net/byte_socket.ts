/**
 * TCP and TLS connections over `node:net`, on Node, Deno and Bun.
 *
 * @module
 */

import type { Socket } from "node:net";
import process from "node:process";
import { nodeTlsOptions } from "../../runtime/base/system/tls_options.ts";
import type { ByteSocket, ByteSocketEvents } from "../../runtime/base/http/host.ts";
import type { DialSocketOptions } from "../../runtime/base/system/platform.ts";
import { untilAborted } from "../../runtime/base/util/async.ts";
import { plainBytes } from "../../runtime/base/util/bytes.ts";
import { noConnection } from "../web/dial_error.ts";

/** A connected socket. */
export class NetSocket implements ByteSocket {
  readonly #socket: Socket;
  /** Resolves when the socket has closed, which may be before anyone listens. */
  readonly #closed: Promise<void>;
  #closeReason = "the peer has closed the connection";

  constructor(socket: Socket) {
    this.#socket = socket;
    this.#closed = new Promise((resolve) => socket.once("close", () => resolve()));
    socket.on("error", (error) => {
      this.#closeReason = `the connection is lost: ${error.message}`;
      // Close the socket, because Deno leaves it open if the server refuses the client after the TLS handshake.
      socket.destroy();
    });
  }

  get buffered(): number {
    return this.#socket.writableLength;
  }

  listen(events: ByteSocketEvents): void {
    const socket = this.#socket;
    socket.on("data", (chunk: Uint8Array) => events.data(plainBytes(chunk)));
    socket.on("drain", () => events.drain());
    socket.on("end", () => socket.destroySoon());
    void this.#closed.then(() => events.close(this.#closeReason));
    socket.resume();
  }

  send(bytes: Uint8Array): void {
    if (this.#socket.writable) this.#socket.write(bytes);
  }

  close(): void {
    this.#socket.end();
  }

  terminate(): void {
    this.#socket.destroy();
  }

  hold(alive: boolean): void {
    if (alive) this.#socket.ref();
    else this.#socket.unref();
  }
}

const UNIX_SCHEME = "unix://";
/**
 * The idle time after which TCP keep-alive probes a connection, in ms. NAT gateways drop connections that are idle for
 * minutes.
 */
const KEEP_ALIVE_DELAY = 30_000;

/**
 * Connects to `host:port`, or to `unix:///path`.
 *
 * @throws {MuonError} `unavailable` with `notProcessed`, if the connection cannot be made.
 * @throws The signal's reason, if it is aborted first.
 */
export async function dialSocket(
  address: string,
  { tls, alpn, signal }: DialSocketOptions,
): Promise<ByteSocket> {
  signal?.throwIfAborted();
  const net = process.getBuiltinModule("node:net");
  const colonIndex = address.lastIndexOf(":");
  const isUnix = address.startsWith(UNIX_SCHEME);
  const target = isUnix ? { host: "localhost", path: address.slice(UNIX_SCHEME.length) } : {
    host: address.slice(0, colonIndex).replace(/^\[|\]$/g, ""),
    port: Number(address.slice(colonIndex + 1)),
  };
  const socket = tls === undefined ? net.connect(target) : process.getBuiltinModule("node:tls").connect({
    ...target,
    ...nodeTlsOptions(target.host, tls),
    ...(alpn === undefined ? {} : { ALPNProtocols: [alpn] }),
  });
  // Wrap the socket now, because an error can follow the connection in the same tick.
  const netSocket = new NetSocket(socket);
  const whenConnected = new Promise((resolve, reject) => {
    socket.once(tls === undefined ? "connect" : "secureConnect", resolve);
    socket.on(
      "error",
      (error) =>
        reject(noConnection(isUnix ? address : `${tls === undefined ? "tcp" : "tls"}://${address}`, error)),
    );
  });
  await untilAborted(whenConnected, signal).catch((error) => {
    socket.destroy();
    throw error;
  });
  socket.setNoDelay(true).setKeepAlive(true, KEEP_ALIVE_DELAY);
  return netSocket;
}
