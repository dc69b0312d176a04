/**
 * The part of Bun's API that this adapter uses, with its own types. The sources are type-checked together with those of
 * the other runtimes, whose global types conflict with `@types/bun`.
 * Source: {@link https://bun.com/docs/api/http | Bun.serve} and {@link https://bun.com/docs/api/websockets | its
 * WebSockets}.
 *
 * @module
 */

import type { NodeTlsOptions } from "../../runtime/base/system/tls_options.ts";

/** A WebSocket that `Bun.serve` accepted. */
export interface BunServerSocket<Data> {
  /** The data passed to the upgrade, until it is replaced. */
  data: Data;
  /** Type of received binary messages. */
  binaryType: "arraybuffer" | "nodebuffer" | "uint8array";
  /** Returns the number of bytes sent; -1: queued because of backpressure; 0: dropped. */
  send(data: Uint8Array | string): number;
  /** Sends a ping. */
  ping(): number;
  /** Closes after sending what is buffered. */
  close(code?: number, reason?: string): void;
  /** Closes at once. */
  terminate(): void;
  /** Number of bytes that are not sent yet. */
  getBufferedAmount(): number;
}

/** A server of `Bun.serve`. */
export interface BunServer<Data> {
  /** The bound address. `hostname` would be the name that was passed in. */
  readonly address: { readonly address: string; readonly port: number };
  /** Number of HTTP requests in progress. */
  readonly pendingRequests: number;
  /** Number of open WebSockets. */
  readonly pendingWebSockets: number;
  /** Closes the port. `true` also closes every connection. */
  stop(all?: boolean): Promise<void>;
  /** Returns the client's address. */
  requestIP(request: Request): { readonly address: string; readonly port: number } | null;
  /** Upgrades a request to a WebSocket. */
  upgrade(
    request: Request,
    options: { readonly data: Data; readonly headers: HeadersInit },
  ): boolean;
  /** Sets the idle timeout of a request's connection, in seconds. 0: none. */
  timeout(request: Request, seconds: number): void;
}

/** Options of `Bun.serve`. */
export interface BunServeOptions<Data> {
  /** Address to bind. */
  readonly hostname: string;
  /** Port to bind. */
  readonly port: number;
  /** Whether other processes may listen on the same port. */
  readonly reusePort: boolean;
  /** How long an idle HTTP connection is kept, in seconds. At most 255. */
  readonly idleTimeout: number;
  /** Maximum size of a request's body, in bytes. */
  readonly maxRequestBodySize: number;
  /** Whether clients see the details of errors. */
  readonly development?: boolean;
  /** Key and certificate chain in PEM. */
  readonly tls?: { readonly cert: string; readonly key: string };
  /** Answers a request; `undefined` after an upgrade. */
  fetch(
    request: Request,
    server: BunServer<Data>,
  ): Promise<Response | undefined> | Response | undefined;
  /** Options and handlers of WebSockets. */
  readonly websocket: BunSocketHandler<Data>;
}

/** Options and handlers of a server's WebSockets. */
export interface BunSocketHandler<Data> {
  readonly maxPayloadLength: number;
  readonly idleTimeout?: number;
  readonly sendPings?: boolean;
  readonly backpressureLimit?: number;
  readonly closeOnBackpressureLimit?: boolean;
  readonly perMessageDeflate?: boolean;
  open(socket: BunServerSocket<Data>): void;
  message(socket: BunServerSocket<Data>, message: string | Uint8Array): void;
  drain(socket: BunServerSocket<Data>): void;
  close(socket: BunServerSocket<Data>, code: number, reason: string): void;
  ping?(socket: BunServerSocket<Data>, data: Uint8Array): void;
  pong?(socket: BunServerSocket<Data>, data: Uint8Array): void;
}

/** Options that Bun's `WebSocket` has in addition to the web's. */
export interface BunWebSocketOptions {
  /** Subprotocols to offer. */
  readonly protocols: readonly string[];
  /** Whether compression is offered. */
  readonly perMessageDeflate: boolean;
  /** Headers of the upgrade request. */
  readonly headers: Readonly<Record<string, string>>;
  /** Certificates, and the names of the server. */
  readonly tls?: NodeTlsOptions;
}

/** Bun's `WebSocket`, with its additional method. */
export interface BunWebSocket extends WebSocket {
  /** Closes at once. */
  terminate(): void;
}

/** The global `Bun`. */
export interface BunApi {
  /** Its version. */
  readonly version: string;
  /** Starts a server. */
  serve<Data>(options: BunServeOptions<Data>): BunServer<Data>;
}

/** The global `Bun`. Use it only on Bun. */
export const bun: BunApi = (globalThis as unknown as { readonly Bun: BunApi }).Bun;

/** Bun's `WebSocket`. */
export const BunWebSocket = WebSocket as unknown as new (
  url: string,
  options: BunWebSocketOptions,
) => BunWebSocket;
