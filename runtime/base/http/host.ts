/**
 * The interface to the sockets that a process listens on. Several protocols share one port.
 *
 * @module
 */

import type { ConnectionTimes } from "./connection_times.ts";
import type { Limits } from "../model/policy.ts";
import type { MuonError } from "../model/errors.ts";

/** The remote side of a connection. */
export interface Peer {
  /** Address that the socket reports, `host:port`; `memory` in process. On workerd it has no port. */
  readonly address: string;
  /** Verified identity: the subject of the client certificate; `undefined` without one. */
  readonly identity?: string | undefined;
  /**
   * Whether the client may have sent its next request already. Only a server sets this that closes the connection if a
   * pipelined request arrives before the last response is complete.
   *
   * @default {false}
   */
  readonly mayPipeline?: boolean;
}

/** Callbacks of a {@link MessageSocket}. */
export interface MessageSocketEvents {
  /** Called for each binary message. The receiver owns the bytes. */
  message(data: Uint8Array): void;
  /** Called when the socket has sent everything that it had buffered. */
  drain(): void;
  /** Called once, when the socket is closed. `code` is the WebSocket close code. */
  close(code: number, reason: string): void;
}

/** A socket for binary messages, which arrive whole and in order: a WebSocket, or a simulated one in tests. */
export interface MessageSocket {
  /** Negotiated subprotocol, or the empty string. */
  readonly protocol: string;
  /** Bytes passed to {@link MessageSocket.send} that are not sent yet. */
  readonly buffered: number;
  /**
   * Whether the caller may reuse the arrays that it has sent, because the socket has copied or sent all of them. Read
   * it after each `send`.
   */
  readonly copies: boolean;
  /**
   * Whether `close` closes the TCP connection without waiting for the peer's close frame. If the peer then writes, the
   * connection is reset, and the peer loses the messages that it has not read yet.
   *
   * @default {false}
   */
  readonly closesEarly?: boolean;
  /** Sets the event listener. Call it once, in the same turn of the event loop in which you receive the socket. */
  listen(events: MessageSocketEvents): void;
  /**
   * Sends a message. It never drops one: it buffers, and calls `drain` when the buffer is empty. After `close` it does
   * nothing.
   */
  send(data: Uint8Array): void;
  /** Sends all buffered messages, then closes the socket. */
  close(code?: number, reason?: string): void;
  /** Closes the socket at once. Buffered messages are lost. */
  terminate(): void;
  /**
   * Sets whether the open socket keeps the process alive. By default it does. Returns whether the setting took effect:
   * some sockets always keep the process alive.
   *
   * @default {it never keeps a process alive}
   */
  hold?(alive: boolean): boolean;
}

/** Callbacks of a {@link ByteSocket}. None is called from within a method of the socket. */
export interface ByteSocketEvents {
  /** Called with received bytes. The receiver owns them. */
  data(chunk: Uint8Array): void;
  /** Called when the socket has sent a large amount of buffered bytes. */
  drain(): void;
  /** Called once, when the socket is closed. `reason` is for error messages. */
  close(reason: string): void;
}

/** A TCP or TLS connection, or a simulated one in tests. */
export interface ByteSocket {
  /** Bytes passed to {@link ByteSocket.send} that are not sent yet. */
  readonly buffered: number;
  /** Sets the event listener. Call it once, in the same turn of the event loop in which you receive the socket. */
  listen(events: ByteSocketEvents): void;
  /** Sends or buffers bytes. Do not change them afterwards. After `close` it does nothing. */
  send(bytes: Uint8Array): void;
  /** Sends all buffered bytes, then closes this side. */
  close(): void;
  /** Closes the socket at once. Buffered bytes are lost. */
  terminate(): void;
  /** Sets whether the open socket keeps the process alive. At first it does. */
  hold?(alive: boolean): void;
}

/** A header or trailer of HTTP/2. */
export interface HeaderField {
  /** Name in lower case. Pseudo-headers such as `:path` come first in a list. */
  readonly name: string;
  /** Value, one byte per character. */
  readonly value: string;
  /** Whether this object is sent again and again, so that header compression should keep it. @default {false} */
  readonly indexed?: boolean;
}

/** Callbacks of an {@link HttpStream}. They must not throw. */
export interface HttpStreamEvents {
  /** Called when headers, data or the end have arrived. */
  readable(): void;
  /** Called when everything that was queued is sent. */
  writable(): void;
  /** Called when the stream was reset with an HTTP/2 error code, or without a code when its connection is lost. */
  aborted(code: number | undefined, reason: string): void;
}

/** A request and its response over HTTP/2, with trailers and flow control. Writing to a closed stream does nothing. */
export interface HttpStream {
  /** Id of the stream on its connection. */
  readonly id: number;
  /** The peer's headers; empty until they have arrived. */
  readonly headers: readonly HeaderField[];
  /** The peer's trailers, if it has sent any. */
  readonly trailers: readonly HeaderField[] | undefined;
  /** Bytes that have arrived and were not read. They can still be read after the stream is closed. */
  readonly available: number;
  /** Whether the peer has sent everything. */
  readonly ended: boolean;
  /** Whether both sides have ended, or the stream was reset. */
  readonly closed: boolean;
  /** The listener. It is not called for what has arrived before. */
  events: HttpStreamEvents | undefined;
  /** Returns an available byte without reading it. */
  peek(offset: number): number;
  /** Drops `skip` available bytes and returns the next `count`, which the caller may keep. The peer may then send more. */
  read(count: number, skip?: number): Uint8Array;
  /** Says that nothing is read until `count` bytes are available. They may exceed the window: check their limit first. */
  want(count: number): void;
  /** Sends headers, or after data trailers. `end` ends this side. */
  writeHeaders(fields: readonly HeaderField[], end: boolean): void;
  /**
   * Sends data, after a prefix of a few bytes that is copied at once. Returns `false` if a part was queued: then keep
   * the data unchanged, and wait for `writable`.
   */
  write(bytes: Uint8Array, end: boolean, prefix?: Uint8Array): boolean;
  /** Ends both sides at once with an HTTP/2 error code. The listener is not called. */
  reset(code: number): void;
  /** Lets the peer reset this stream without counting that as part of a flood. Call it at most once. */
  expectReset?(): void;
}

/** Method, path and headers of a request. A {@link Protocol} uses them to recognize its requests. */
export interface RequestHead {
  /** HTTP method, upper-case. */
  readonly method: string;
  /** Path and query, such as `/greeter.Greeter/Hello?x=1`. */
  readonly path: string;
  /** Returns a header's value; `null` if it is missing. The name must be in lower case. */
  header(name: string): string | null;
  /** Calls a function for each header. @default {only known names can be asked for} */
  forEach?(told: (value: string, name: string) => void): void;
}

/** The parts of a web `Request` that a protocol needs. A host can provide them without creating a `Request`. */
export interface BareRequest {
  /** HTTP method, upper-case. */
  readonly method: string;
  /** Full URL. Its host may be made up. */
  readonly url: string;
  /** Path and query, if the host already knows them. This saves parsing the URL. */
  readonly path?: string;
  /** Its headers. */
  readonly headers: BareHeaders;
  /** Body. Read it once, here or with {@link BareRequest.bytes}; `null` if it is known to be missing. */
  readonly body: ReadableStream<Uint8Array<ArrayBuffer>> | null;
  /**
   * Aborted when the client disconnects before it gets a response. Use it only where you act on it: adding a listener
   * is expensive compared with a small call.
   */
  readonly signal: BareSignal;
  /** Reads the whole body. */
  bytes(): Promise<Uint8Array>;
  /** The whole body if it has already arrived. If it is `undefined`, call `bytes()`. */
  readonly whole?: Uint8Array | undefined;
  /** Whether other code has read the body already. @default {false} */
  readonly bodyUsed?: boolean | undefined;
}

/** Headers of a {@link BareRequest}, names in lower case. */
export interface BareHeaders {
  /** Returns a header's value; `null` if it is missing. */
  get(name: string): string | null;
  /** Calls a function for each header. */
  forEach(told: (value: string, name: string) => void): void;
}

/** The abort signal of a {@link BareRequest}. */
export interface BareSignal {
  /** Whether the client has disconnected. */
  readonly aborted: boolean;
  /** Adds a listener that is called once. */
  addEventListener(type: "abort", listener: () => void, options: { readonly once: true }): void;
  /** Removes a listener. */
  removeEventListener(type: "abort", listener: () => void): void;
}

/** A response that is not converted to a web `Response` yet. */
export interface BareAnswer {
  /** HTTP status. */
  readonly status: number;
  /** Response headers, without the length of the body. */
  readonly headers: Readonly<Record<string, string>>;
  /** Those of `headers` that are only muon's defaults, which a middleware may replace. Hosts ignore it. @default {none} */
  readonly defaultHeaders?: Readonly<Record<string, string>>;
  /** Values of `Set-Cookie` besides the one in `headers`: they cannot be joined into one header. @default {[]} */
  readonly cookies?: readonly string[];
  /** Response body; `null` if there is none. */
  readonly body: Uint8Array | string | ReadableStream<Uint8Array> | null;
  /** The error that the body describes, for code that gives errors another form. Hosts ignore it. @default {none} */
  readonly error?: MuonError | undefined;
}

/** The response of a web application: a `Response`, or its parts with a body that needs no stream. */
export interface WebAnswer extends Pick<Response, "status" | "statusText" | "headers"> {
  /** Response body; `null` if there is none. */
  readonly body: BareAnswer["body"];
}

/** A response that a proxy passes on. */
export interface ProxyAnswer extends BareAnswer {
  /** With the status 101: takes the client's bytes, and returns the server's. Their end closes the connection. */
  tunnel?(input: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array>;
  /** With the status 101, instead of `tunnel`: the host completes the handshake, and passes a WebSocket of text. */
  opened?(socket: MessageSocket): void;
}

/** A protocol that a {@link Host} serves on its port. The first mounted protocol that matches a request handles it. */
export interface Protocol {
  /** Name, as it appears in the metadata of the service's record. */
  readonly name: string;
  /** Whether this protocol handles the request. */
  matches(head: RequestHead): boolean;
  /** Whether a service asks its own routes first, as when the protocol would only say "not found". @default {false} */
  yields?(head: RequestHead): boolean;
  /** Handles an HTTP request. */
  fetch?(request: Request, peer: Peer): Promise<Response> | Response;
  /**
   * Handles an HTTP request like `fetch`, but without a web `Request`. For hosts that would have to create one, which
   * costs more than a small call.
   */
  answer?(request: BareRequest, peer: Peer): Promise<BareAnswer | WebAnswer> | BareAnswer;
  /** WebSocket subprotocol for {@link Protocol.socket}. */
  readonly subprotocol?: string;
  /**
   * Largest WebSocket message that the protocol accepts, in bytes. Set the host's limit at least as high.
   * @default {the host's own}
   */
  readonly maxMessage?: number;
  /** Handles a WebSocket whose upgrade request matched. `head` is only given if {@link Protocol.text} is set. */
  socket?(socket: MessageSocket, peer: Peer, head?: RequestHead): void;
  /**
   * Whether its WebSockets carry text, in UTF-8, and need no subprotocol: those of browsers and tools.
   *
   * @default {false: they carry bytes}
   */
  readonly text?: boolean;
  /** Handles an upgrade request that no {@link Protocol.socket} takes, on a host with {@link HostOptions.upgrades}. */
  upgrade?(request: BareRequest, peer: Peer): Promise<ProxyAnswer>;
  /** Handles an HTTP/2 request instead of `fetch`, on a host with {@link HostOptions.http2}. */
  stream?(stream: HttpStream, peer: Peer): Promise<void> | undefined;
}

/** Where and how a {@link Host} listens. */
export interface HostOptions {
  /** Host name or address to bind. @default {"127.0.0.1"} */
  readonly hostname?: string;
  /** Port to bind; 0 lets the system choose. @default {0} */
  readonly port?: number;
  /** Whether other processes may listen on the same port, and {@link Host.handOver} is needed. @default {false} */
  readonly reusePort?: boolean;
  /** Largest WebSocket message that is accepted, in bytes. @default {4_194_304} */
  readonly maxMessage?: number;
  /** Whether {@link Protocol.stream} is needed. The own servers of Deno and Bun cannot send trailers. @default {false} */
  readonly http2?: boolean;
  /** Whether {@link Protocol.upgrade} is needed. The own servers of Deno and Bun lack it. @default {false} */
  readonly upgrades?: boolean;
  /**
   * Whether any client may connect, so that the limits `maxConnections`, `headersTimeout` and `bodyTimeout` apply. The own
   * servers of Deno and Bun lack them, and Deno's refuses a body from a client that offers h2c, as Java's does.
   *
   * @default {false}
   */
  readonly exposed?: boolean;
  /** Limits for HTTP/2 connections, and those of {@link HostOptions.exposed}. @default {LIMITS} */
  readonly limits?: Limits;
  /** Keepalive and the maximum age of connections of HTTP/1.1 and HTTP/2. @default {none is set} */
  readonly connectionTimes?: ConnectionTimes | undefined;
  /** Called with errors that no client receives. @default {they are written to stderr} */
  readonly report?: (message: string, error: unknown) => void;
  /** Called for each request that no protocol matches. The response is 404. @default {nothing happens} */
  readonly onUnserved?: ((request: RequestHead) => void) | undefined;
  /** Resolves when clients may know the address. Work that would delay the start waits for it. @default {none waits} */
  readonly started?: Promise<void>;
  /** Key and certificate chain in PEM. Without them, the host uses plain TCP. */
  readonly tls?: TlsOptions;
}

/** Keys and certificates, in PEM. */
export interface TlsOptions {
  /** Certificate chain. */
  readonly cert: string;
  /** Private key. */
  readonly key: string;
  /** Certificate authorities for client certificates. A host that cannot enforce them refuses to start. */
  readonly clientCa?: string;
  /** Whether {@link Host.renew} is needed. @default {false} */
  readonly renewable?: boolean;
}

/** A listening server. Disposing it closes the port and all connections at once. */
export interface Host extends AsyncDisposable {
  /** Addresses it listens on, `host:port`. */
  readonly addresses: readonly string[];
  /** Adds a protocol, which then handles the requests that it matches. Disposing the result removes it. */
  mount(protocol: Protocol): Disposable;
  /**
   * Call this once clients may know the address. It does work that would have delayed the start. If it is missing,
   * there is no such work.
   */
  started?(): void;
  /** Uses other keys and certificates for new connections. Missing if `renewable` was not set. */
  renew?(tls: TlsOptions): void;
  /**
   * Sends clients to other processes: closes each connection after its next response, and stops listening if that leaves
   * the connections open. It refuses no request. Resolves when the clients have had time to move, or at the signal.
   *
   * @param isBrief Whether clients get only `LAST_REQUESTS` ms to move, after which the port closes if it can. The host
   *   measures that time itself, from the first response that could close its connection.
   */
  handOver?(signal: AbortSignal, isBrief?: boolean): Promise<void>;
  /** Tells HTTP/2 clients to use other nodes. Resolves when their requests in transit have arrived, within a second. */
  goAway?(): Promise<void>;
  /**
   * Stops accepting connections. Requests that still arrive are served if the host is `exposed`, and else get status 503.
   * Resolves when the connections are closed, or when the signal is aborted.
   */
  drain(signal: AbortSignal): Promise<void>;
}
