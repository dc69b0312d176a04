/**
 * A TCP proxy for the port of a site under `muon dev`. It forwards each connection to the gateway's current process, so
 * the port stays open while that process is replaced. A proxy is needed because only Linux lets two processes share a
 * port.
 *
 * @module
 */

import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";
import { parseAddress } from "../../../runtime/base/system/host_port.ts";

const SOCKET_OPTIONS = { allowHalfOpen: true, noDelay: true } as const;

/** Listens on the site's port, and forwards each connection. Disposing it closes the port and all connections. */
export class SitePort implements Disposable {
  /** The port of the process to which new connections are forwarded. If it is `undefined`, new connections are closed. */
  targetPort: number | undefined;
  /** The host on which the proxy and the gateway processes listen. */
  readonly hostname: string;
  readonly #listenPort: number;
  readonly #sockets = new Set<Socket>();
  readonly #server: Server = createServer(SOCKET_OPTIONS, (socket) => this.#forwardConnection(socket));

  /** @param address `host:port` to listen on. */
  constructor(address: string) {
    ({ hostname: this.hostname, port: this.#listenPort } = parseAddress(address));
  }

  /** Opens the port, unless it is already open. Rejects with the operating system's error. */
  async open(): Promise<void> {
    if (!this.#server.listening) {
      await once(this.#server.listen(this.#listenPort, this.hostname), "listening");
    }
  }

  /**
   * Finds a free port for the next gateway process. The port is chosen here because the `muon api` of an earlier
   * release does not report which port it got.
   */
  async findFreePort(): Promise<number> {
    const server = createServer();
    await once(server.listen(0, this.hostname), "listening");
    const { port } = server.address() as AddressInfo;
    await once(server.close(), "close");
    return port;
  }

  #forwardConnection(clientSocket: Socket): void {
    if (this.targetPort === undefined) return void clientSocket.destroy();
    const gatewaySocket = connect({ ...SOCKET_OPTIONS, host: this.hostname, port: this.targetPort });
    for (
      const [sourceSocket, destinationSocket] of [[clientSocket, gatewaySocket], [
        gatewaySocket,
        clientSocket,
      ]] as const
    ) {
      this.#sockets.add(sourceSocket);
      sourceSocket.on("error", () => destinationSocket.destroy()).on(
        "close",
        () => this.#sockets.delete(sourceSocket),
      ).pipe(destinationSocket);
    }
  }

  [Symbol.dispose](): void {
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
  }
}
