/**
 * The port of a site under `muon dev`. It passes each connection on to the gateway's current process, so the port stays open while
 * that process is replaced. Only Linux lets two processes share a port.
 *
 * @module
 */

import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";
import { parseAddress } from "../../../runtime/system/host_port.ts";

const SOCKET = { allowHalfOpen: true, noDelay: true } as const;

/** Listens, and passes connections on. Disposing it closes them all. */
export class SitePort implements Disposable {
  /** The port of the process that gets new connections; `undefined`: they are closed. */
  target: number | undefined;
  /** The host on which this port and the processes listen. */
  readonly hostname: string;
  readonly #port: number;
  readonly #sockets = new Set<Socket>();
  readonly #server: Server = createServer(SOCKET, (socket) => this.#pass(socket));

  /** @param address `host:port` to listen on. */
  constructor(address: string) {
    ({ hostname: this.hostname, port: this.#port } = parseAddress(address));
  }

  /** Opens the port, unless it is open. Rejects with the system's error. */
  async open(): Promise<void> {
    if (!this.#server.listening) await once(this.#server.listen(this.#port, this.hostname), "listening");
  }

  /** Returns a port for the next process. The command of an earlier release does not tell which port it has got. */
  async freePort(): Promise<number> {
    const server = createServer();
    await once(server.listen(0, this.hostname), "listening");
    const { port } = server.address() as AddressInfo;
    await once(server.close(), "close");
    return port;
  }

  #pass(client: Socket): void {
    if (this.target === undefined) return void client.destroy();
    const gateway = connect({ ...SOCKET, host: this.hostname, port: this.target });
    for (const [from, to] of [[client, gateway], [gateway, client]] as const) {
      this.#sockets.add(from);
      from.on("error", () => to.destroy()).on("close", () => this.#sockets.delete(from)).pipe(to);
    }
  }

  [Symbol.dispose](): void {
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
  }
}
