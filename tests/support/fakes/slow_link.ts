/**
 * A TCP proxy on loopback that counts the bytes from a server, and can pass them on slowly.
 *
 * @module
 */

import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { pipeline } from "node:stream/promises";
import { setTimeout as sleep } from "node:timers/promises";

/** The most bytes that are passed on at a time. */
const PIECE = 16_384;

/** The proxy. */
export interface SlowLink extends Disposable {
  /** The address of the server, with the port of the proxy. */
  readonly url: string;
  /** Bytes per ms on each connection. At first, there is no limit. */
  speed: number;
  /** The bytes that the server has sent. */
  received: number;
}

/** Starts a proxy for a server on this host. */
export async function slowLink(url: string): Promise<SlowLink> {
  const { port } = new URL(url);
  async function* slowly(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for await (const chunk of chunks) {
      link.received += chunk.length;
      for (let at = 0; at < chunk.length; at += PIECE) {
        const piece = chunk.subarray(at, at + PIECE);
        if (link.speed < Infinity) await sleep(piece.length / link.speed);
        yield piece;
      }
    }
  }
  const proxy = createServer((client) => {
    const server = connect(Number(port), "127.0.0.1").setNoDelay();
    pipeline(client.setNoDelay(), server).catch(() => {});
    pipeline(server, slowly, client).catch(() => {});
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const link: SlowLink = {
    url: url.replace(`:${port}`, `:${(proxy.address() as AddressInfo).port}`),
    speed: Infinity,
    received: 0,
    [Symbol.dispose]: () => void proxy.close(),
  };
  return link;
}
