/**
 * Processes of one user on a machine in memory: services, clients and commands.
 *
 * @module
 */

import { setImmediate, setTimeout } from "node:timers/promises";
import {
  connect,
  createService,
  type Mesh,
  type MeshOptions,
  type Service,
  type ServiceOptions,
} from "../../../mod.ts";
import { createMemoryRegistry, MemoryRegistryStore } from "../../../runtime/registry/memory/memory.ts";
import { createVirtualSystem, VirtualClock, VirtualFiles, VirtualNetwork } from "../../../testing.ts";
import type { VirtualSystemOptions } from "../../../testing/virtual_platform.ts";
import { main } from "../../../toolkit/cli/main.ts";

/** What a command printed, and its exit code. */
export interface Output {
  /** Its stdout. */
  readonly out: string;
  /** Its stderr. */
  readonly err: string;
  /** Its exit code. */
  readonly code: number;
}

/** A machine in memory. Disposing it stops what was started on it, the last one first. */
export class VirtualCluster implements AsyncDisposable {
  readonly clock: VirtualClock = new VirtualClock({ settle: () => setImmediate() });
  readonly network: VirtualNetwork = new VirtualNetwork();
  readonly #files = new VirtualFiles(this.clock);
  readonly #records = new MemoryRegistryStore(this.clock);
  readonly #started: AsyncDisposable[] = [];
  #pid = 0;

  /** Returns the options of a new process. With other `files`, it belongs to another user. */
  options(machine: VirtualSystemOptions = {}): MeshOptions & Required<Pick<MeshOptions, "system">> {
    const { clock, network } = this;
    const pid = ++this.#pid;
    const system = createVirtualSystem({ clock, network, files: this.#files, pid, seed: pid, ...machine });
    const registry = createMemoryRegistry({ system, store: this.#records });
    return { system, registry, broker: "memory", settings: { kv: "memory:", db: "memory:" } };
  }

  /** Starts a service, to which `add` has added its handlers. */
  async start(add: (service: Service) => unknown, options: ServiceOptions = {}): Promise<Service> {
    const service = createService({ ...this.options(), ...options });
    add(service);
    this.#started.push(service);
    await service.start();
    return service;
  }

  /** Lets virtual time pass, and a little real time: signing a proof and importing a module ignore the virtual clock. */
  async advance(ms: number): Promise<void> {
    await setTimeout(5);
    await this.clock.advance(ms);
  }

  /** Stops a service. One that has served HTTP needs some time for it. */
  async stop(service: AsyncDisposable): Promise<void> {
    let stopped = false;
    const stopping = Promise.resolve(service[Symbol.asyncDispose]()).finally(() => stopped = true);
    stopping.catch(() => {});
    while (!stopped) await this.clock.advance(50);
    await stopping;
  }

  /** Connects a client. */
  async connect(options: MeshOptions = {}): Promise<Mesh> {
    const mesh = await connect({ ...this.options(), ...options });
    this.#started.push(mesh);
    return mesh;
  }

  /** Runs a command of `muon`. `printed` is called when it writes to stdout. */
  async muon(line: string, { signal = new AbortController().signal, printed, machine, stdin, mesh }: {
    readonly signal?: AbortSignal;
    readonly printed?: (text: string) => void;
    readonly machine?: VirtualSystemOptions;
    /** Replaces options of the cluster. */
    readonly mesh?: MeshOptions;
    readonly stdin?: string | undefined;
  } = {}): Promise<Output> {
    const said = { out: "", err: "" };
    const { system, ...options } = this.options(machine);
    const code = await main(line.split(" "), {
      out(text) {
        said.out += text;
        printed?.(text);
      },
      err: (text) => void (said.err += text),
      json: false,
      terminal: true,
      width: 120,
      colour: false,
      signal,
      async *input() {
        if (stdin !== undefined) yield new TextEncoder().encode(stdin);
      },
    }, { system, code: { ...options, ...mesh } });
    return { ...said, code };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const one of this.#started.splice(0).reverse()) await this.stop(one);
  }
}
