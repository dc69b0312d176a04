/**
 * `Deno.serve` as the host of a site with `server: "native"`.
 *
 * @module
 */

import { LIMITS } from "../../runtime/base/model/policy.ts";
import type { Clock } from "../../runtime/base/system/clock.ts";
import type { HostOptions } from "../../runtime/base/http/host.ts";
import type { SocketAcceptance } from "../../runtime/base/http/native_server.ts";
import { GracefulStop } from "../web/graceful_stop.ts";
import { NativeHost } from "../web/native_host.ts";
import { DenoListener, type Info } from "./listener.ts";
import { addressOf } from "./serve_address.ts";
import { Uploads } from "./uploads.ts";

/** Listens with `Deno.serve`. */
export class DenoNativeHost extends NativeHost {
  readonly addresses: readonly string[];
  protected readonly stop: GracefulStop = new GracefulStop({
    prepare: () => this.#uploads.watchBodies(),
    // Wait for uploads and WebSockets: Deno's shutdown would cut off unread request bodies and the calls on open
    // sockets.
    canClosePort: () => this.#uploads.isEmpty && !this.#listener.hasSocketsInUse,
    // Close the port only in a pause between connections. Deno notices a connection only when its event loop sleeps, so
    // it would reset the connections that it has not noticed yet.
    waitsForPause: true,
    closePort: () => void this.#listener.shutdown().catch(() => {}).then(() => this.#isIdle = true),
    isIdle: () => this.#isIdle,
  });
  readonly #listener: DenoListener;
  readonly #uploads: Uploads;
  #isIdle = false;

  /** @throws {Error} If it cannot listen on the address. */
  constructor(options: HostOptions, clock: Clock) {
    super(options);
    this.#uploads = new Uploads(options.maxMessage ?? LIMITS.maxMessage);
    this.#listener = new DenoListener(options, {
      clock,
      answer: (request, info) => this.#handleRequest(request, info),
    });
    this.addresses = [this.#listener.address];
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#listener[Symbol.asyncDispose]();
  }

  #handleRequest(request: Request, info: Info): Promise<Response> {
    const { remoteAddr } = info;
    if (request.method !== "GET" && request.method !== "HEAD") {
      if (this.stop.hasBegun) this.#uploads.readAhead(request, info);
      else this.#uploads.add(request, info);
    }
    return this.respond(request, { address: addressOf(remoteAddr) }, {
      addBindings(env) {
        env.remoteAddr = remoteAddr;
        env.completed = new LazyCompletedPromise(info);
      },
      upgrade: (acceptance) => this.#upgradeToWebSocket(request, acceptance),
    });
  }

  #upgradeToWebSocket(request: Request, { headers, open }: SocketAcceptance): Response {
    const subprotocol = headers.get("sec-websocket-protocol") ?? "";
    const response = this.#listener.upgrade(request, { subprotocol, text: true }, open);
    for (const [name, value] of headers) {
      if (name === "set-cookie" || !response.headers.has(name)) response.headers.append(name, value);
    }
    return response;
  }
}

/**
 * A lazy stand-in for Deno's promise `info.completed`. The real promise is requested only when somebody waits for it,
 * because requesting it slows a request down.
 */
class LazyCompletedPromise implements Omit<Promise<void>, symbol> {
  readonly #info: Info;

  constructor(info: Info) {
    this.#info = info;
  }

  get then(): Promise<void>["then"] {
    return (fulfilled, rejected) => this.#info.completed.then(fulfilled, rejected);
  }

  get catch(): Promise<void>["catch"] {
    return (rejected) => this.#info.completed.catch(rejected);
  }

  get finally(): Promise<void>["finally"] {
    return (settled) => this.#info.completed.finally(settled);
  }
}
