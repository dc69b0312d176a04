/**
 * What a site with `server: "native"` needs of `Deno.serve`: the values for its application, and a stop that serves
 * until the port closes. Other hosts do not load this file.
 *
 * @module
 */

import { LIMITS } from "../../runtime/base/model/policy.ts";
import type { HostOptions } from "../../runtime/base/http/host.ts";
import type { NativeConnection } from "../../runtime/base/http/native_server.ts";
import { GracefulStop } from "../web/graceful_stop.ts";
import { HeaderList } from "./header_list.ts";
import type { DenoListener, Info } from "./listener.ts";
import { Uploads } from "./uploads.ts";

/** Gives a site access to its server, and stops that server. */
export class DenoSite {
  /** Stops the server. */
  readonly stop: GracefulStop = new GracefulStop({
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

  constructor(listener: DenoListener, { maxMessage = LIMITS.maxMessage }: HostOptions) {
    this.#listener = listener;
    this.#uploads = new Uploads(maxMessage);
  }

  /** Tracks the body of a request for the stop, and returns the operations for the request. */
  accept(request: Request, info: Info): NativeConnection {
    const { remoteAddr } = info;
    const ownHeaders = request.headers;
    if (request.method !== "GET" && request.method !== "HEAD") {
      if (this.stop.hasBegun) this.#uploads.readAhead(request, info);
      else this.#uploads.add(request, info);
    }
    return {
      addBindings(env) {
        env.remoteAddr = remoteAddr;
        env.completed = new LazyCompletedPromise(info);
      },
      copyOfHeaders: (headers) => headers === ownHeaders ? new HeaderList(request) : undefined,
      upgrade: ({ headers, open }) => this.#listener.upgrade(request, { headers, open, text: true }),
    };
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
