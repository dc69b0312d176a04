/**
 * A TCP proxy on loopback that can fall silent or fail, for the way from one client to a server.
 *
 * @module
 */

import type { Buffer } from "node:buffer";
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";

/** The proxy. */
export interface BreakableLink {
  /** Its `host:port`. */
  readonly address: string;
  /** Holds back all bytes. */
  freeze(): void;
  /** Passes them on again. */
  thaw(): void;
  /** Holds back the bytes of the connections that exist now, until `thaw`. New connections work. */
  forget(): void;
  /** How many of those connections their client has written to since. */
  readonly wasted: number;
  /** The number of open connections. */
  readonly open: number;
  /** Closes all connections. */
  cut(): void;
  /** Closes all connections, and accepts no more. */
  kill(): void;
}

/**
 * Starts a proxy for the server at a port of this host.
 *
 * @param rewrite May change what the server sends, in place.
 * @param roundTrip How far away the server seems, in ms.
 */
export async function breakableLink(
  port: number,
  rewrite?: (data: Buffer, proxyPort: number) => void,
  roundTrip = 0,
): Promise<BreakableLink> {
  const sockets = new Set<Socket>();
  let held: (() => void)[] | undefined;
  /** If there are any, only their bytes are held back. */
  let forgotten: ReadonlySet<Socket> | undefined;
  const wasted = new Set<Socket>();
  const pass = (from: Socket, work: () => void): void =>
    roundTrip === 0 ? deliver(from, work) : void setTimeout(deliver, roundTrip / 2, from, work);
  const deliver = (from: Socket, work: () => void): void =>
    held === undefined || forgotten?.has(from) === false ? work() : void held.push(work);
  const server = createServer((client) => {
    const upstream = connect(port, "127.0.0.1");
    if (rewrite !== undefined) upstream.on("data", (data: Buffer) => rewrite(data, client.localPort!));
    client.on("data", () => forgotten?.has(client) && wasted.add(client));
    for (const [from, to] of [[client, upstream], [upstream, client]] as const) {
      sockets.add(from.setNoDelay());
      from.on("data", (data) => pass(from, () => to.write(data))).on("error", () => {});
      from.on("close", () => pass(from, () => (sockets.delete(from), to.end())));
    }
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    address: `127.0.0.1:${(server.address() as { port: number }).port}`,
    freeze: () => void (held ??= []),
    thaw() {
      for (const work of held ?? []) work();
      held = forgotten = undefined;
    },
    forget() {
      held ??= [];
      forgotten = new Set(sockets);
    },
    get wasted() {
      return wasted.size;
    },
    get open() {
      return sockets.size / 2;
    },
    cut: () => sockets.forEach((socket) => socket.destroy()),
    kill() {
      if (server.listening) server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}
