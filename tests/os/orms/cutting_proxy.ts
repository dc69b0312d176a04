/**
 * A TCP proxy on loopback that closes a connection at a chosen message.
 *
 * @module
 */

import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

/** The proxy. */
export interface CuttingProxy extends Disposable {
  /** The server's URL, by way of the proxy. */
  readonly url: string;
  /**
   * How many more messages pass before one is dropped with its connection; negative once that has happened. Requests and
   * responses both count, so the numbers from 0 on cut before and after each statement.
   */
  passes: number;
}

/** Starts a proxy for the server at a URL. */
export async function cuttingProxy(serverUrl: string): Promise<CuttingProxy> {
  const { port } = new URL(serverUrl);
  const sockets: Socket[] = [];
  const server = createServer((client) => {
    const upstream = connect(Number(port), "127.0.0.1");
    for (const [from, to] of [[client, upstream], [upstream, client]] as const) {
      sockets.push(from.setNoDelay());
      from.on("data", (data) => proxy.passes-- === 0 ? from.destroy() : to.write(data));
      from.on("error", () => {}).on("close", () => to.destroy());
    }
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const proxy: CuttingProxy = {
    url: serverUrl.replace(`:${port}`, `:${(server.address() as AddressInfo).port}`),
    passes: Infinity,
    [Symbol.dispose]() {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
  return proxy;
}
