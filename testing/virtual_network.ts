/**
 * A network in memory that connects several virtual processes.
 *
 * @module
 */

import { MuonError, withReason } from "../runtime/base/model/errors.ts";
import { Http2Server, type Http2ServerOptions } from "../runtime/base/http/http2/server.ts";
import type {
  ByteSocket,
  Host,
  HostOptions,
  MessageSocket,
  Peer,
  Protocol,
  RequestHead,
} from "../runtime/base/http/host.ts";
import { draining, failed, ProtocolRouter, toResponse } from "../runtime/base/http/protocol_router.ts";
import type { DialSocketOptions, DialWebSocketOptions } from "../runtime/base/system/platform.ts";
import { LIMITS } from "../runtime/base/model/policy.ts";
import { StartError } from "../runtime/base/system/start_error.ts";
import { untilAborted } from "../runtime/base/util/async.ts";
import type { EventLoop } from "./event_loop.ts";
import type { NetworkFaults } from "./network_faults.ts";
import { MicrotaskTurns } from "./turns.ts";
import { fetchDirectly, fetchOver } from "./virtual_fetch.ts";
import { VirtualLink } from "./virtual_link.ts";
import { type Route, VirtualPorts } from "./virtual_ports.ts";
import { byteSocket, Link } from "./virtual_socket.ts";

/**
 * A network in memory. All processes of a test share one.
 *
 * @example
 * ```ts
 * const network = new VirtualNetwork();
 * const a = createVirtualSystem({ network });
 * const host = await a.platform.serve({ port: 8080 });
 * const answer = await network.fetch(`http://${host.addresses[0]}/healthz`);
 * ```
 */
export class VirtualNetwork {
  readonly #hosts: VirtualPorts<VirtualHost>;
  readonly #turns = new MicrotaskTurns();
  readonly #links = new Set<Link>();
  #nextPort = 49_152;
  /** Carries datagrams. */
  readonly link: VirtualLink;

  /**
   * Creates a network. In a simulation, the last parameter of each method is the process that calls it.
   *
   * @param faults What happens to packets between simulated processes. @default {they arrive at once}
   */
  constructor(faults?: NetworkFaults) {
    this.link = new VirtualLink(this.#turns, faults);
    this.#hosts = new VirtualPorts(this.link);
  }

  /** Starts a host. Rejects if the port is taken, like a real machine. It needs `system` for HTTP/2. */
  serve(
    options: HostOptions & { readonly system?: Pick<Http2ServerOptions, "clock" | "platform"> } = {},
    loop?: EventLoop,
  ): Promise<Host> {
    const { hostname = "127.0.0.1", tls } = options;
    if (tls?.clientCa !== undefined) {
      return Promise.reject(
        new TypeError("A virtual network has no certificates: it cannot ask clients for any"),
      );
    }
    const port = options.port || this.#nextPort++;
    const address = `${hostname}:${port}`;
    const host: VirtualHost = new VirtualHost({
      address,
      maxMessage: options.maxMessage ?? LIMITS.maxMessage,
      closed: () => close?.(),
      onUnserved: options.onUnserved,
    });
    const { system, limits, connectionTimes, report = () => {} } = options;
    host.http2 = system &&
      new Http2Server({
        ...system,
        limits,
        connectionTimes,
        report,
        mounts: host.mounts,
        secure: tls !== undefined,
        draining: () => host.draining,
      });
    const close = this.#hosts.open(address, { listener: host, loop });
    if (close === undefined) {
      return Promise.reject(
        withReason(
          new StartError(
            `Cannot listen on ${address}: the address is in use; choose another with --server_address`,
          ),
          "address_in_use",
        ),
      );
    }
    return Promise.resolve(host);
  }

  /** Opens a WebSocket to a host on this network. */
  async dialWebSocket(url: string, options: DialWebSocketOptions, loop?: EventLoop): Promise<MessageSocket> {
    const { signal, protocol, headers = {} } = options;
    const asked = new URL(url);
    const { pathname, search } = asked;
    const address = addressOf(asked);
    const { host, route } = await this.#reach(url, { loop, signal, upgrades: true });
    const sent = new Map([["upgrade", "websocket"], ["sec-websocket-protocol", protocol]]);
    for (const [name, value] of Object.entries(headers)) sent.set(name.toLowerCase(), value);
    const found = host.mounts.socket({
      method: "GET",
      path: pathname + search,
      header: (name) => sent.get(name) ?? null,
    });
    if ("refusal" in found) {
      throw new MuonError("unimplemented", `${url} does not agree on the WebSocket subprotocol ${protocol}`, {
        id: "muon.platform",
        where: { address },
        notProcessed: true,
      });
    }
    const link = new Link(route ?? this.#turns, protocol);
    link.dialler.maxMessage = options.maxMessage ?? LIMITS.maxMessage;
    link.listener.maxMessage = host.maxMessage;
    this.#open(link, { address, host, route }, (peer) => found.protocol.socket(link.listener, peer));
    return link.dialler;
  }

  /** Opens a connection for HTTP/2 to a host on this network. The host accepts it even while its process is blocked. */
  async dialSocket(address: string, { signal }: DialSocketOptions, loop?: EventLoop): Promise<ByteSocket> {
    const { host, route } = await this.#reach(`tcp://${address}`, { loop, signal, upgrades: false });
    const link = new Link(route ?? this.#turns, "");
    this.#open(link, { address, host, route }, (peer) => {
      if (host.http2 === undefined) link.listener.close();
      else host.http2.accept(byteSocket(link.listener), peer);
    });
    return byteSocket(link.dialler);
  }

  /** Waits until a host has accepted a connection. */
  async #reach(
    url: string,
    options: {
      readonly loop: EventLoop | undefined;
      readonly signal: AbortSignal | undefined;
      readonly upgrades: boolean;
    },
  ): Promise<{ readonly host: VirtualHost; readonly route: Route | undefined }> {
    const address = addressOf(new URL(url));
    const { listener: host, route } = await this.#connect(address, options) ?? {};
    if (route !== undefined && options.upgrades) await untilAborted(upgrade(route, url), options.signal);
    if (host !== undefined && !host.draining && !route?.server.crashed) return { host, route };
    throw new MuonError("unavailable", `cannot connect to ${url}: connection refused`, {
      id: "muon.platform",
      where: { address },
      notProcessed: true,
    });
  }

  #open(
    link: Link,
    { address, host, route }: {
      readonly address: string;
      readonly host: VirtualHost;
      readonly route: Route | undefined;
    },
    accept: (peer: Peer) => void,
  ): void {
    link.address = address;
    this.#links.add(link);
    link.over = () => {
      this.#links.delete(link);
      host.forget(link);
    };
    host.keep(link);
    if (route === undefined) accept(this.#peer(route));
    else route.server.handle(() => accept(this.#peer(route)));
  }

  /**
   * Sends an HTTP request to a host on this network. If its signal is aborted, the host sees that the client
   * disconnected.
   */
  async fetch(input: Request | URL | string, init?: RequestInit, loop?: EventLoop): Promise<Response> {
    const asked = new Request(input, init);
    const { signal } = asked;
    const { listener: host, route } = await this.#connect(addressOf(new URL(asked.url)), { loop, signal }) ??
      {};
    if (host === undefined || (route !== undefined && host.draining)) {
      throw Object.assign(new TypeError(`Cannot connect to ${asked.url}: connection refused`), {
        code: "ECONNREFUSED",
      });
    }
    const server = {
      gone: host.gone,
      hold: () => host.hold(),
      respond: (request: Request) => host.answer(request, this.#peer(route)),
    };
    return await (route === undefined ? fetchDirectly(asked, server) : fetchOver(route, asked, server));
  }

  /** Resolves with `undefined` if the connection is refused. Only simulated processes get a route. */
  async #connect(
    address: string,
    { loop, signal }: { readonly loop: EventLoop | undefined; readonly signal: AbortSignal | undefined },
  ): Promise<{ readonly listener: VirtualHost; readonly route?: Route } | undefined> {
    if (loop !== undefined) return await untilAborted(this.#hosts.connect(address, loop), signal);
    await new Promise<void>((resolve) => this.#turns.post(resolve));
    signal?.throwIfAborted();
    return this.#hosts.find(address, undefined);
  }

  #peer(route: Route | undefined): Peer {
    const remote = route !== undefined && route.client.machine !== route.server.machine;
    return {
      address: `${remote ? this.link.addressOf(route.client.machine) : "127.0.0.1"}:${this.#nextPort++}`,
    };
  }

  /** Cuts every WebSocket to an address, as a power failure does. Both ends see the close code 1006. */
  cut(address: string): void {
    for (const link of [...this.#links]) if (link.address === address) link.cut();
  }
}

/** Takes as long as a WebSocket's handshake: until the server's process responds or crashes. */
function upgrade({ out, back, server }: Route, url: string): Promise<void> {
  return new Promise((resolve) => {
    const forget = server.onCrash(() => back.reset(resolve));
    out.post(() => {
      forget();
      back.post(resolve);
    }, url);
  });
}

/** Returns `host:port`, also if the port is the scheme's default. */
function addressOf({ hostname, port, protocol }: URL): string {
  return `${hostname}:${port || (protocol === "https:" || protocol === "wss:" ? 443 : 80)}`;
}

class VirtualHost implements Host {
  readonly addresses: readonly string[];
  readonly maxMessage: number;
  readonly mounts: ProtocolRouter;
  draining = false;
  http2: Http2Server | undefined;
  readonly #closed: () => void;
  readonly #links = new Set<Link>();
  readonly #gone = new AbortController();
  readonly #requests = new Set<object>();
  #idle: (() => void) | undefined;

  constructor(
    options:
      & { readonly address: string; readonly maxMessage: number; readonly closed: () => void }
      & Pick<HostOptions, "onUnserved">,
  ) {
    this.mounts = new ProtocolRouter({ onUnserved: options.onUnserved });
    this.addresses = [options.address];
    this.maxMessage = options.maxMessage;
    this.#closed = options.closed;
  }

  /** Aborted when the host is closed, which breaks all running requests. */
  get gone(): AbortSignal {
    return this.#gone.signal;
  }

  mount(protocol: Protocol): Disposable {
    return this.mounts.mount(protocol);
  }

  keep(link: Link): void {
    this.#links.add(link);
  }

  forget(link: Link): void {
    this.#links.delete(link);
    this.#checkIdle();
  }

  /** Keeps `drain` waiting until the returned function is called. */
  hold(): () => void {
    const release = () => void (this.#requests.delete(release) && this.#checkIdle());
    this.#requests.add(release);
    return release;
  }

  async answer(request: Request, peer: Peer): Promise<Response> {
    const { pathname, search } = new URL(request.url);
    const head: RequestHead = {
      method: request.method,
      path: pathname + search,
      header: (name) => request.headers.get(name),
    };
    if (this.draining) return toResponse(draining(head));
    const protocol = this.mounts.http(head);
    if (protocol === undefined) return toResponse(this.mounts.notFound(head));
    const release = this.hold();
    try {
      return await protocol.fetch(request, peer);
    } catch {
      return toResponse(failed(head, protocol));
    } finally {
      release();
    }
  }

  #checkIdle(): void {
    if (this.#requests.size === 0 && this.#links.size === 0) this.#idle?.();
  }

  async goAway(): Promise<void> {
    await this.http2?.goAway();
  }

  async drain(signal: AbortSignal): Promise<void> {
    this.draining = true;
    void this.goAway();
    await new Promise<void>((resolve) => {
      this.#idle = resolve;
      signal.addEventListener("abort", () => resolve(), { once: true });
      if (signal.aborted) resolve();
      this.#checkIdle();
    });
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.draining = true;
    this.#closed();
    for (const link of [...this.#links]) link.cut();
    this.#gone.abort(new TypeError(`The connection to ${this.addresses[0]} was closed by the peer`));
    return Promise.resolve();
  }
}
