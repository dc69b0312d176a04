/**
 * A protocol on the shared port whose server is loaded with its first request, so that startup does not wait for code
 * that may never be used.
 *
 * @module
 */

import type { Peer, RequestHead } from "../../../runtime/base/http/host.ts";
import type { ServedProtocol } from "../../../runtime/transport/transport.ts";

/** A server that handles HTTP requests. */
export type HttpProtocol = ServedProtocol & Required<Pick<ServedProtocol, "fetch">>;

/** Options of {@link LazyProtocol}. */
export interface LazyProtocolOptions {
  /** Name of the protocol in a node's record. */
  readonly name: string;
  /** Whether the protocol handles a request. */
  readonly matches: (head: RequestHead) => boolean;
  /** Returns whether the program's own routes get a request before this protocol does. @default {never} */
  readonly yields?: (head: RequestHead) => boolean;
  /** Loads the server. If loading fails, the request fails, and the next request tries again. */
  readonly load: () => Promise<HttpProtocol>;
}

/** Serves a protocol on the shared port. Loads its server with the first request. */
export class LazyProtocol implements HttpProtocol {
  readonly name: string;
  readonly matches: (head: RequestHead) => boolean;
  readonly yields?: (head: RequestHead) => boolean;
  readonly #loadServer: () => Promise<HttpProtocol>;
  #server: Promise<HttpProtocol> | undefined;

  constructor({ name, matches, yields, load }: LazyProtocolOptions) {
    this.name = name;
    this.matches = matches;
    if (yields !== undefined) this.yields = yields;
    this.#loadServer = load;
  }

  async fetch(request: Request, peer: Peer): Promise<Response> {
    const server = await (this.#server ??= this.#loadServer().catch((error) => {
      this.#server = undefined;
      throw error;
    }));
    return await server.fetch(request, peer);
  }

  async drain(signal: AbortSignal): Promise<void> {
    await (await this.#server)?.drain(signal);
  }
}
