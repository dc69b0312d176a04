/**
 * Serves the protocols of a host over HTTP/2. A host loads this file with its first HTTP/2 connection.
 *
 * @module
 */

import type { Limits } from "../../model/policy.ts";
import type { Clock } from "../../system/clock.ts";
import { type ConnectionTimes, renewalAge } from "../connection_times.ts";
import type { ByteSocket, Peer } from "../host.ts";
import type { Platform } from "../../system/platform.ts";
import { draining, failed, forbiddenMethod, type ProtocolRouter } from "../protocol_router.ts";
import type { Random } from "../../system/random.ts";
import { ErrorCode } from "./errors.ts";
import { Http2Exchange, Http2Head } from "./exchange.ts";
import { http2Limits } from "./limits.ts";
import { ServerConnection } from "./server_connection.ts";
import type { Http2Stream } from "./stream.ts";
import { captureContext } from "../../system/async_context.ts";

/** How long a connection that is accepted after `goAway` has to send its first request, in ms. */
const FIRST_REQUEST_TIMEOUT = 250;

/** Options of {@link Http2Server}. */
export interface Http2ServerOptions {
  /** Clock for timeouts. */
  readonly clock: Clock;
  /** Runs code at the end of the event loop's turn. */
  readonly platform: Pick<Platform, "endOfTurn" | "captureContext">;
  /** The host's protocols. */
  readonly mounts: ProtocolRouter;
  /** Limits of the process. */
  readonly limits: Limits | undefined;
  /** Keepalive, and the maximum age of connections. @default {none is set} */
  readonly connectionTimes?: ConnectionTimes | undefined;
  /** Adds jitter to the maximum age of each connection. @default {all connections have the same maximum age} */
  readonly random?: Random | undefined;
  /** Whether the host refuses new requests. */
  readonly draining: () => boolean;
  /** Whether the connections use TLS. */
  readonly secure: boolean;
  /** Called with errors that no client receives. */
  readonly report: (message: string, error: unknown) => void;
}

/** The HTTP/2 connections of one host. */
export class Http2Server {
  readonly #options: Http2ServerOptions;
  readonly #connections = new Set<ServerConnection>();
  #isShuttingDown = false;

  constructor(options: Http2ServerOptions) {
    this.#options = options;
  }

  /** Serves a connection. `first`: bytes that the host has already read from it. */
  accept(socket: ByteSocket, peer: Peer, first?: Uint8Array): void {
    const { clock, platform, limits, connectionTimes, random, report } = this.#options;
    const maxConnectionAge = connectionTimes?.maxConnectionAge;
    const connection: ServerConnection = new ServerConnection(socket, {
      clock,
      platform,
      limits: http2Limits(limits),
      connectionTimes,
      age: maxConnectionAge === undefined || random === undefined
        ? maxConnectionAge
        : renewalAge(maxConnectionAge, random),
      report: (error) => report(`the HTTP/2 connection of ${peer.address} failed`, error),
      serve: (stream) => {
        connection.writer.corked = false;
        if (this.#isShuttingDown) void connection.goAway();
        this.#serveStream(stream, peer);
      },
      closed: () => this.#connections.delete(connection),
    });
    this.#connections.add(connection);
    if (this.#isShuttingDown) {
      // Hold back the server's settings until a request arrives. gRPC clients reconnect after GOAWAY, and would use
      // this node again as soon as they got its settings. Other clients, such as a probe of /readyz, send their request
      // without waiting for the settings.
      connection.writer.corked = true;
      clock.after(FIRST_REQUEST_TIMEOUT, () => connection.writer.corked && socket.terminate());
    }
    if (first !== undefined) connection.receive(first);
  }

  /** Sends GOAWAY to all clients, so that they use other nodes. Resolves when their requests in transit have arrived. */
  async goAway(): Promise<void> {
    this.#isShuttingDown = true;
    await Promise.all([...this.#connections].map((connection) => connection.goAway()));
  }

  #serveStream(stream: Http2Stream, peer: Peer): void {
    const { mounts, report } = this.#options;
    const head = new Http2Head(stream.headers);
    const protocol = mounts.http(head);
    const isDraining = this.#options.draining();
    if (protocol?.stream !== undefined) {
      if (isDraining) return stream.reset(ErrorCode.REFUSED_STREAM);
      return void protocol.stream(stream, peer)?.catch((error) => {
        report(`protocol "${protocol.name}" failed at ${head.method} ${head.path.split("?", 1)[0]}`, error);
        stream.reset(ErrorCode.INTERNAL_ERROR);
      });
    }
    const exchange = new Http2Exchange(stream, this.#options);
    if (isDraining) return exchange.refuse(draining(head));
    if (protocol === undefined) return exchange.refuse(mounts.notFound(head));
    // Run each request in a captured async context. Several requests can arrive in one read, and none may see a context
    // that another request has entered.
    captureContext(this.#options.platform)(() => exchange.serve(protocol, peer)).catch((error) => {
      if (stream.closed) return;
      const forbidden = forbiddenMethod(head);
      if (forbidden !== undefined) return exchange.refuse(forbidden);
      report(`protocol "${protocol.name}" failed at ${head.method} ${head.path.split("?", 1)[0]}`, error);
      exchange.refuse(failed(head, protocol));
    });
  }
}
