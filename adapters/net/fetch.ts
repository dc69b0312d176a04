/**
 * A `fetch` over `node:http`. Node's own `fetch` accepts neither authorities nor a certificate. It also opens a
 * connection for every request in flight. If there are many, servers reset those that they cannot accept in time.
 *
 * @module
 */

import { nodeTlsOptions } from "../../runtime/base/system/tls_options.ts";
import { isError } from "../../runtime/base/model/errors.ts";
import type {
  Agent,
  ClientRequest,
  ClientRequestArgs,
  IncomingMessage,
  OutgoingHttpHeaders,
  RequestOptions,
} from "node:http";
import type { AgentOptions } from "node:https";
import process from "node:process";
import type { PeerTlsOptions } from "../../runtime/base/system/platform.ts";
import { addBackpressure } from "../../runtime/base/util/tls_backpressure.ts";
import { LONGEST_HEAD } from "../web/bounds.ts";
import { bodyOf } from "./http_bridge.ts";

/** Maximum number of connections to one address. Further requests wait. Bun's `fetch` has the same limit. */
export const MAX_CONNECTIONS = 256;
/** How long an idle connection is kept, in ms, unless the server asks for less. */
export const KEEP_ALIVE = 60_000;
/** Idempotent methods. Source: RFC 9110 §9.2.2. */
const IDEMPOTENT: ReadonlySet<string> = new Set(["GET", "HEAD", "OPTIONS", "PUT", "DELETE", "TRACE"]);
/** Thrown if a request on a reused connection should be sent again. */
const RETRY = Symbol("retry");
/** Statuses of responses without a body, whatever their headers say. */
const NO_BODY: ReadonlySet<number> = new Set([204, 205, 304]);
/** Highest status that the constructor of `Response` accepts. `fetch` also returns higher ones. */
const MAX_STATUS = 599;

type Fetch = typeof globalThis.fetch;
type Agents = Readonly<Record<"http:" | "https:", Agent>> & {
  readonly background: boolean;
  readonly socket: string | undefined;
};

/** Cached by certificates, so that connections are reused. */
const made = new Map<string, Fetch>();

/**
 * Creates a `fetch` with its own keys and certificates. It reuses connections and opens at most 256 to an address.
 * Further requests wait for a free connection, or until their signal is aborted.
 *
 * Unlike the web's `fetch`, it follows no redirects: it returns the redirect itself, or fails with `redirect: "error"`.
 * It does not ask for compression by itself, and decompresses only gzip.
 *
 * @param tls `ca`: authorities to trust instead of the system's. `cert` and `key`: identify this client.
 * @param how `background`: once a response has begun, its connection does not keep the process alive. `socket`: the
 * path of a Unix socket that gets all requests. `sockets`: the limit of connections, for a `fetch` that shares them with
 * no other.
 *
 * @example
 * ```ts
 * const fetch = fetchWithNode({ ca });
 * await fetch("https://10.0.0.1:8443/");
 * ```
 */
export function fetchWithNode(
  { ca, cert, key, serverNames = [], onlyServerNames = false }: PeerTlsOptions,
  { background = false, socket, sockets }: {
    readonly background?: boolean;
    readonly socket?: string;
    readonly sockets?: number;
  } = {},
): Fetch {
  const name = JSON.stringify([ca, cert, key, serverNames, onlyServerNames, background, socket]);
  let fetch = sockets === undefined ? made.get(name) : undefined;
  if (fetch === undefined) {
    const options: AgentOptions = {
      keepAlive: true,
      maxSockets: sockets ?? MAX_CONNECTIONS,
      maxFreeSockets: MAX_CONNECTIONS,
      timeout: KEEP_ALIVE,
    };
    let agents: Agents | undefined;
    // Created with the first request: a program that makes none does not load `node:http`.
    const create = (): Agents => {
      const agents = {
        "http:": new (process.getBuiltinModule("node:http").Agent)(options),
        "https:": createHttpsAgent(options, { ca, cert, key, serverNames, onlyServerNames }),
      };
      for (const agent of Object.values(agents)) agent.getName = nameOf;
      return { ...agents, background, socket };
    };
    fetch = (input, init) => fetchBy(agents ??= create(), input, init);
    if (sockets === undefined) made.set(name, fetch);
  }
  return fetch;
}

/** The check of a certificate depends on the host, so each connection gets its own options. */
function createHttpsAgent(options: AgentOptions, tls: PeerTlsOptions): Agent {
  const agent = new (process.getBuiltinModule("node:https").Agent)(options);
  const connect = agent.createConnection.bind(agent);
  agent.createConnection = (to, callback) => {
    const socket = connect({ ...to, ...nodeTlsOptions(to.host!, tls) }, callback);
    if ("Deno" in globalThis) socket?.once("secureConnect", () => addBackpressure(socket));
    return socket;
  };
  return agent;
}

/**
 * A short name for connections. Node's own name would contain the keys at every request, but all connections of an
 * agent have the same keys.
 */
function nameOf({ host, port }: ClientRequestArgs = {}): string {
  return `${host}:${port}`;
}

function fetchBy(agents: Agents, input: string | URL | Request, init: RequestInit = {}): Promise<Response> {
  if (typeof input === "object" && !(input instanceof URL)) {
    const { url, method, headers, body, signal, redirect } = new Request(input, init);
    return fetchBy(agents, url, { method, headers, body, signal, redirect });
  }
  return once(agents, new URL(input), init).catch((error) => {
    if (error !== RETRY) throw error;
    return once(agents, new URL(input), init);
  });
}

function once(agents: Agents, url: URL, init: RequestInit): Promise<Response> {
  return new Promise((resolve, reject) => {
    if (init.signal?.aborted) throw init.signal.reason;
    new ClientStream(agents, { url, init, resolve, reject }).start();
  });
}

/** A request and its response. */
class ClientStream {
  readonly #init: RequestInit;
  readonly #agent: Agent;
  /** The agent's name for the address. */
  readonly #name: string;
  readonly #request: ClientRequest;
  readonly #resolve: (response: Response) => void;
  readonly #reject: (error: unknown) => void;
  /** Reads the request's body while it is sent. */
  #upload: ReadableStreamDefaultReader<Uint8Array> | undefined;
  readonly #aborted = () => {
    const { reason } = this.#init.signal!;
    // A request that waits for a connection emits no event when it is destroyed.
    this.#reject(reason);
    this.#request.destroy(isError(reason) ? reason : new DOMException(String(reason), "AbortError"));
    this.#stopUpload(reason);
  };

  constructor(
    agents: Agents,
    { url, init, resolve, reject }: {
      readonly url: URL;
      readonly init: RequestInit;
      readonly resolve: (response: Response) => void;
      readonly reject: (error: unknown) => void;
    },
  ) {
    const { protocol, hostname, port, pathname, search } = url;
    if (protocol !== "http:" && protocol !== "https:") {
      throw new TypeError(`Cannot fetch ${url.href}: only http and https are spoken`);
    }
    this.#init = init;
    this.#resolve = resolve;
    this.#reject = reject;
    this.#agent = agents[protocol];
    const address = {
      // IPv6 addresses have brackets in a URL, but not here.
      host: hostname.startsWith("[") ? hostname.slice(1, -1) : hostname,
      port: port === "" ? (protocol === "https:" ? 443 : 80) : port,
    };
    this.#name = nameOf(address);
    const options: RequestOptions = {
      ...address,
      socketPath: agents.socket,
      agent: this.#agent,
      path: pathname + search,
      method: init.method ?? "GET",
      headers: headersOf(init.headers),
      maxHeaderSize: LONGEST_HEAD,
    };
    const { request } = protocol === "https:"
      ? process.getBuiltinModule("node:https")
      : process.getBuiltinModule("node:http");
    this.#request = request(options);
    if (agents.background) this.#request.once("response", ({ socket }) => socket.unref());
  }

  start(): void {
    const request = this.#request;
    const { signal, body } = this.#init;
    signal?.addEventListener("abort", this.#aborted, { once: true });
    request.on("response", (message) => {
      try {
        this.#answer(message);
      } catch (error) {
        // The status or a header may be invalid for a `Response`. An error thrown in an event handler would end the
        // process.
        this.#reject(failed(error));
        request.destroy();
      }
    });
    request.on("error", (error) => this.#fail(error));
    request.on("close", () => {
      signal?.removeEventListener("abort", this.#aborted);
      // For example, after an unexpected status 101. If the request already has a response or an error, this has no
      // effect.
      this.#reject(failed(new Error("the connection closed before there was a response")));
    });
    if (body === undefined || body === null) request.end();
    else if (body instanceof Uint8Array) request.end(body);
    else this.#send(body);
  }

  #send(body: BodyInit): void {
    // A `Response` converts every other kind of body to a stream and knows its content type.
    const { body: stream, headers } = new Response(body);
    const type = headers.get("content-type");
    if (type !== null && !this.#request.hasHeader("content-type")) {
      this.#request.setHeader("content-type", type);
    }
    // Send the head first: the server may answer before the body begins.
    this.#request.flushHeaders();
    const reader: ReadableStreamDefaultReader<Uint8Array> = stream!.getReader();
    this.#upload = reader;
    void this.#pump(reader);
  }

  async #pump(reader: ReadableStreamDefaultReader<Uint8Array>): Promise<void> {
    const request = this.#request;
    try {
      for (;;) {
        const { done, value } = await reader.read();
        if (this.#upload === undefined) return;
        if (done) break;
        if (!request.write(value)) await this.#room();
      }
      this.#upload = undefined;
      request.end();
    } catch (error) {
      this.#upload = undefined;
      request.destroy(isError(error) ? error : new TypeError(String(error)));
    }
  }

  #room(): Promise<void> {
    const request = this.#request;
    return new Promise((resolve) => {
      const done = () => {
        request.off("drain", done);
        request.off("close", done);
        resolve();
      };
      request.on("drain", done);
      request.on("close", done);
    });
  }

  #stopUpload(reason: unknown): void {
    const upload = this.#upload;
    this.#upload = undefined;
    upload?.cancel(reason).catch(() => {});
  }

  #answer(message: IncomingMessage): void {
    const status = message.statusCode!;
    if (status < 200) throw new RangeError(`the server responded with HTTP status ${status}`);
    const headers = new Headers();
    const { rawHeaders } = message;
    for (let i = 0; i < rawHeaders.length; i += 2) headers.append(rawHeaders[i]!, rawHeaders[i + 1]!);
    if (this.#init.redirect === "error" && status >= 300 && status < 400 && headers.has("location")) {
      this.#reject(failed(new Error(`the response is a redirect to ${headers.get("location")}`)));
      return void this.#request.destroy();
    }
    if (NO_BODY.has(status) || this.#init.method === "HEAD") {
      message.resume();
      return this.#resolve(new Response(null, { status, headers }));
    }
    const body = bodyOf(message, {
      // A connection can be reused only if the response was read to its end.
      cancel: () => void this.#request.destroy(),
      error: (cause) => this.#init.signal?.aborted ? this.#init.signal.reason : failed(cause),
    });
    const isGzip = headers.get("content-encoding")?.toLowerCase() === "gzip";
    const content = isGzip
      ? (body as ReadableStream<BufferSource>).pipeThrough(new DecompressionStream("gzip"))
      : body;
    const response = new Response(content, { status: Math.min(status, MAX_STATUS), headers });
    if (status > MAX_STATUS) Object.defineProperty(response, "status", { value: status });
    this.#resolve(response);
  }

  #fail(error: Error): void {
    this.#stopUpload(error);
    const { method = "GET", body, signal } = this.#init;
    if (!this.#request.reusedSocket) return this.#reject(failed(error));
    // The server has closed this idle connection, and probably the other idle ones, too. Close them, or each would fail
    // one more request.
    for (const socket of this.#agent.freeSockets[this.#name] ?? []) socket.destroy();
    // The server may have processed it: only idempotent requests are sent again.
    const again = IDEMPOTENT.has(method) && (body ?? undefined) === undefined && !signal?.aborted;
    this.#reject(again ? RETRY : failed(error));
  }
}

function headersOf(headers: HeadersInit | undefined): OutgoingHttpHeaders {
  return headers instanceof Headers || Array.isArray(headers)
    ? Object.fromEntries(new Headers(headers))
    : { ...headers };
}

/** The same error as that of Node's own `fetch`. */
function failed(cause: unknown): TypeError {
  return new TypeError("fetch failed", { cause });
}
