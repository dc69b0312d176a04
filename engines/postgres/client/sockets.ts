/**
 * The sockets of the package `postgres`. muon opens them, because the package does not tell that a response is arriving.
 *
 * @module
 */

/** The options of the package that say where the server is. */
interface Target {
  readonly host: readonly string[];
  readonly port: readonly number[];
  readonly path?: string | false | undefined;
}

interface Socket {
  readonly bytesRead: number;
  readonly destroyed: boolean;
  destroy(): void;
}

/** Opens sockets, and counts what they receive, with or without TLS. */
export class PostgresSockets {
  /** Each socket with the bytes that it had received at the last look. */
  readonly #received = new Map<Socket, number>();
  readonly #reload: () => Promise<unknown>;

  /** @param reload Reads the files of the login again. The package gets a socket only afterwards. */
  constructor(reload: () => Promise<unknown> = () => Promise.resolve()) {
    this.#reload = reload;
  }

  /** The package's option `socket`. On Cloudflare Workers, the package needs its own sockets. */
  get option(): { readonly socket?: (target: Target) => Promise<Socket> } {
    return globalThis.navigator?.userAgent === "Cloudflare-Workers" ? {} : { socket: (to) => this.#open(to) };
  }

  /** Returns the number of sockets that have received bytes since the last call. */
  countReceiving(): number {
    this.#forgetClosed();
    const receiving = [...this.#received].filter(([socket, before]) => socket.bytesRead > before);
    for (const [socket] of receiving) this.#received.set(socket, socket.bytesRead);
    return receiving.length;
  }

  /** Closes all sockets at once. */
  destroy(): void {
    for (const socket of this.#received.keys()) socket.destroy();
  }

  #open({ host: [host], port: [port], path }: Target): Promise<Socket> {
    // deno-lint-ignore muon/globals no-process-global -- every runtime that loads the package has it
    const { connect } = process.getBuiltinModule("node:net");
    const socket = path ? connect(path) : connect(port!, host);
    this.#forgetClosed();
    this.#received.set(socket, 0);
    return new Promise((resolve, reject) => {
      socket.on("error", reject);
      socket.once("close", () => reject(new Error("the connection was closed")));
      // Version 3 of the package takes the name for TLS from the socket.
      const handOver = () => resolve(Object.assign(socket.setNoDelay(true), { host, port }));
      socket.once("connect", () => void this.#reload().then(handOver));
    });
  }

  /** A listener would not do: version 3 of the package removes all listeners. */
  #forgetClosed(): void {
    for (const socket of this.#received.keys()) if (socket.destroyed) this.#received.delete(socket);
  }
}
