/**
 * Processes in memory that share a clock, a disk and a store, for tests of auth and config.
 *
 * @module
 */

import {
  connect,
  createService,
  jsonLogger,
  type Mesh,
  MuonError,
  type ServiceOptions,
} from "../../../mod.ts";
import {
  createVirtualSystem,
  inMemory,
  VirtualClock,
  VirtualFiles,
  VirtualNetwork,
  type VirtualSystemOptions,
} from "../../../testing.ts";
import { keepAlive } from "../keep_alive.ts";

type Service = ReturnType<typeof createService>;
/** Options of a process. With other `files`, it is another user's. */
type Options = ServiceOptions & Pick<VirtualSystemOptions, "env" | "files">;

/** Starts processes, and stops them when it is disposed. */
export class AuthWorld implements AsyncDisposable {
  readonly clock = new VirtualClock({ start: Date.now() });
  readonly files = new VirtualFiles(this.clock);
  /** The log lines of all processes. */
  readonly lines: string[] = [];
  readonly #network = new VirtualNetwork();
  readonly #opened: AsyncDisposable[] = [];
  readonly #alive = keepAlive();
  #processes = 0;

  /** Connects a client. */
  async mesh(options: Options = {}): Promise<Mesh> {
    return this.own(await connect(this.#options(options)));
  }

  /** Starts a service. */
  async serve(add: (service: Service) => unknown, options: Options = {}): Promise<Service> {
    const service = this.own(createService(this.#options(options)));
    add(service);
    await service.start();
    return service;
  }

  /** Disposes something with the world. */
  own<T extends AsyncDisposable>(part: T): T {
    this.#opened.unshift(part);
    return part;
  }

  /** Returns the log lines that match. */
  logged(pattern: RegExp): string[] {
    return this.lines.filter((line) => pattern.test(line));
  }

  #options({ env = {}, files = this.files, settings, ...rest }: Options): ServiceOptions {
    const pid = ++this.#processes;
    return {
      ...inMemory(),
      environment: true,
      system: createVirtualSystem({ clock: this.clock, network: this.#network, files, env, pid, seed: pid }),
      log: jsonLogger((line) => this.lines.push(line)),
      settings: { ...inMemory().settings, ...settings },
      ...rest,
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    using _ = this.#alive;
    for (const part of this.#opened.splice(0)) await part[Symbol.asyncDispose]();
  }
}

/** Returns the options of a call with a token. */
export function bearer(token: string): { readonly metadata: { readonly authorization: string } } {
  return { metadata: { authorization: `Bearer ${token}` } };
}

/** Returns `ok`, or the status of the error. */
export function statusOf(call: PromiseLike<unknown>): PromiseLike<string> {
  return call.then(() => "ok", (error) => MuonError.from(error).status);
}
