/**
 * Puts a server some milliseconds away.
 *
 * @module
 */
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import type { Server } from "../tools/servers/server.ts";

/** Returns the `host:port` at which each request reaches a server after `delay` ms. */
export async function delayed(server: Server, delay: number): Promise<string> {
  if (delay === 0) return server.address;
  const proxy = createServer({ noDelay: true }, (client) => {
    const upstream = connect({ host: "127.0.0.1", port: server.port, noDelay: true });
    upstream.on("error", () => client.destroy()).pipe(client);
    client.on("data", (data) => setTimeout(() => upstream.write(data), delay));
    client.on("error", () => {}).on("close", () => upstream.destroy());
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  return `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
}
