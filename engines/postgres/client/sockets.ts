/**
 * The sockets for the package `postgres`. muon opens them itself, because the package does not report that a response
 * is still arriving.
 *
 * @module
 */

/** The options of the package `postgres` that give the server's location. */
interface ServerLocation {
  readonly host: readonly string[];
  readonly port: readonly number[];
  readonly path?: string | false | undefined;
}

interface Socket {
  readonly bytesRead: number;
  readonly destroyed: boolean;
  destroy(): void;
}

/** Opens sockets, and counts the bytes that they receive, with or without TLS. */
export class PostgresSockets {
  /** Each socket, with the number of bytes that it had received at the last check. */
  readonly #bytesReadBySocket = new Map<Socket, number>();
  readonly #reload: () => Promise<unknown>;

  /**
   * @param reload Reads the password and certificate files again. The driver gets a socket only after this has
   *   finished.
   */
  constructor(reload: () => Promise<unknown> = () => Promise.resolve()) {
    this.#reload = reload;
  }

  /**
   * The `socket` option for the package `postgres`. It is left out on Cloudflare Workers, where the package must use
   * its own sockets.
   */
  get option(): { readonly socket?: (target: ServerLocation) => Promise<Socket> } {
    return globalThis.navigator?.userAgent === "Cloudflare-Workers"
      ? {}
      : { socket: (to) => this.#openSocket(to) };
  }

  /** Returns the number of sockets that have received bytes since the last call. */
  countReceiving(): number {
    this.#forgetClosedSockets();
    const receivingSockets = [...this.#bytesReadBySocket].filter(([socket, before]) =>
      socket.bytesRead > before
    );
    for (const [socket] of receivingSockets) this.#bytesReadBySocket.set(socket, socket.bytesRead);
    return receivingSockets.length;
  }

  /** Closes all sockets at once. */
  destroy(): void {
    for (const socket of this.#bytesReadBySocket.keys()) socket.destroy();
  }

  #openSocket({ host: [host], port: [port], path }: ServerLocation): Promise<Socket> {
    // deno-lint-ignore muon/globals no-process-global -- every runtime that loads the package has it
    const { connect } = process.getBuiltinModule("node:net");
    const socket = path ? connect(path) : connect(port!, host);
    this.#forgetClosedSockets();
    this.#bytesReadBySocket.set(socket, 0);
    return new Promise((resolve, reject) => {
      socket.on("error", reject);
      socket.once("close", () => reject(new Error("the connection was closed")));
      // Set `host` on the socket, because version 3 of the driver takes the server name for TLS from there.
      const resolveWithSocket = () => resolve(Object.assign(socket.setNoDelay(true), { host, port }));
      socket.once("connect", () => void this.#reload().then(resolveWithSocket));
    });
  }

  /**
   * Removes the closed sockets from the map. A `close` listener would not work, because version 3 of the driver removes
   * all listeners.
   */
  #forgetClosedSockets(): void {
    for (const socket of this.#bytesReadBySocket.keys()) {
      if (socket.destroyed) this.#bytesReadBySocket.delete(socket);
    }
  }
}
