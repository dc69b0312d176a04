/**
 * A load balancer for one browser.
 *
 * @module
 */

import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

/** Passes each connection to the first of the local ports that accepts it. */
export async function startBalancer(ports: readonly number[]) {
  const sockets = new Set<Socket>();
  const webSockets = new Set<Socket>();
  let isFrozen = false;
  const track = (socket: Socket): Socket => (sockets.add(socket), socket.on("error", () => {}));
  const server = createServer(async (client) => {
    track(client);
    if (isFrozen) return;
    for (const port of ports) {
      const node = track(connect(port, "127.0.0.1"));
      if (!await once(node, "connect").catch(() => false)) continue;
      client.pipe(node).pipe(client);
      node.on("data", (data) => {
        if (String(data).startsWith("HTTP/1.1 101")) webSockets.add(node).add(client);
      });
      node.on("error", () => client.destroy());
      client.on("error", () => node.destroy());
      return;
    }
    client.destroy();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    url: `http://localhost:${(server.address() as AddressInfo).port}`,
    /** Passes nothing on from now on, and closes nothing, as a network that has vanished. */
    freeze(): void {
      isFrozen = true;
      for (const socket of sockets) socket.unpipe().pause();
    },
    /** Passes nothing on over the open WebSockets, and closes none. Other connections go on. */
    silenceWebSockets(): void {
      for (const socket of webSockets) socket.unpipe().pause();
    },
    /** Breaks all open connections. */
    cut(): void {
      for (const socket of sockets) socket.destroy();
    },
    [Symbol.dispose](): void {
      this.cut();
      server.close();
    },
  };
}
