/**
 * Calls between services of one process, without the network. Other processes cannot reach services that are stopping, but
 * one may need another to finish its work. Started services are called in this way if the registry does not know them.
 *
 * @module
 */

import { hasEndpoint } from "../model/record/node_endpoints.ts";
import type { NearPick } from "../client/client_core.ts";
import type { Filter, PickContext } from "../model/selection.ts";
import type { ServiceRecord } from "../model/record/record.ts";
import type { Registry } from "../registry/registry.ts";
import type { Selector } from "../selector/selector.ts";
import type { System } from "../system/platform.ts";
import type { CallHandler, Connection, Listener, Transport } from "../transport/transport.ts";
import { until } from "./phases.ts";

/** Work for other processes. When a process stops, it finishes calls first, then events. */
export type Work = "calls" | "events";

/** A handler may publish an event whose handler publishes the next. A stop waits for at most this many in a row. */
const CHAIN = 3;

/** The services of a process. */
export class Neighbours {
  /** The services that listen or are about to, and have not begun to stop. */
  readonly started: Set<Neighbour> = new Set();
  readonly #stopping = new Set<Neighbour>();

  /** The stopping services, in the order in which they began to stop. */
  get stopping(): ReadonlySet<Neighbour> {
    return this.#stopping;
  }

  /** Notes that a service has begun to stop. */
  add(neighbour: Neighbour): void {
    this.started.delete(neighbour);
    this.#stopping.add(neighbour);
  }

  delete(neighbour: Neighbour): void {
    this.started.delete(neighbour);
    this.#stopping.delete(neighbour);
  }
}

/** Options of {@link Neighbour}. */
export interface NeighbourOptions {
  /** All services of the process. */
  readonly neighbours: Neighbours;
  /** The parts of its own mesh. */
  readonly components: { readonly system: System; readonly registry: Registry; readonly selector: Selector };
  /** Returns the transport for calls within the process. */
  readonly transport: () => Promise<Transport>;
  /** Handles the calls. */
  readonly accept: CallHandler;
  /** Returns the records of the services. */
  readonly records: () => readonly ServiceRecord[];
  /** Filters of the mesh. They also apply to its calls to neighbours. */
  readonly filters: readonly Filter[];
  /** Event handlers in progress. */
  readonly handling: ReadonlySet<Promise<unknown>>;
}

/** The services of one `createService`, as the others in its process call them. Those may be of another copy of muon, so they read no private field. */
export class Neighbour implements AsyncDisposable {
  readonly #options: NeighbourOptions;
  /** Until the end of its start, only its own mesh may call it. */
  isStarting = true;
  /** Resolves for each kind of work when that is finished. */
  readonly progress: Readonly<Record<Work, PromiseWithResolvers<void>>> = {
    calls: Promise.withResolvers(),
    events: Promise.withResolvers(),
  };
  #transport: Promise<Transport> | undefined;
  #listener: Promise<Listener> | undefined;
  #connection: Promise<Connection> | undefined;

  constructor(options: NeighbourOptions) {
    this.#options = options;
  }

  /** The parts of its own mesh. */
  get components(): NeighbourOptions["components"] {
    return this.#options.components;
  }

  /** Its event handlers in progress. */
  get handling(): NeighbourOptions["handling"] {
    return this.#options.handling;
  }

  /** Whether it has a service of this name. */
  serves(service: string): boolean {
    return this.#options.records().some(({ name }) => name === service);
  }

  /** Finds a stopping service of this process for a call; `undefined`: the call is load balanced as usual. */
  pick(call: PickContext): NearPick | undefined {
    for (const neighbour of this.#options.neighbours.stopping) {
      const pick = neighbour.offer(call, this.#options.filters);
      if (pick !== undefined) return pick;
    }
    return undefined;
  }

  /**
   * Returns its node, if that can take a call.
   *
   * @param filters Those of the caller's mesh.
   */
  offer(call: PickContext, filters: readonly Filter[]): NearPick | undefined {
    const service = this.#options.records().find(({ name }) => name === call.service);
    const node = service?.nodes[0];
    if (service === undefined || node === undefined || call.tried.includes(node.id)) return undefined;
    const candidate = { node, service, inflight: 0, latency: 0, ejectedUntil: 0 };
    if (!hasEndpoint(candidate, call.endpoint)) return undefined;
    if (![...filters, ...call.filters].every((filter) => filter.keep(candidate, call))) return undefined;
    return { candidate, done() {}, connection: () => this.#connect() };
  }

  /** Reports finished work. Resolves when all stopping services have finished theirs, or the signal is aborted. */
  async finished(work: Work, signal: AbortSignal): Promise<void> {
    this.progress[work].resolve();
    const all = [...this.#options.neighbours.stopping].map((neighbour) => neighbour.progress[work].promise);
    await until(signal, Promise.all(all)).catch(() => {});
  }

  /**
   * Resolves when the event handlers in progress in all stopping services are done, and those of the events they
   * published, or when the signal is aborted. Does not wait for events that other processes publish meanwhile.
   */
  async handled(signal: AbortSignal): Promise<void> {
    for (let i = 0; i < CHAIN && !signal.aborted; i++) {
      const all = [...this.#options.neighbours.stopping].flatMap((
        neighbour,
      ) => [...neighbour.handling]);
      if (all.length === 0) return;
      await until(signal, Promise.allSettled(all)).catch(() => {});
    }
  }

  /** Waits until the calls of neighbours are finished, or the signal is aborted. */
  async drain(signal: AbortSignal): Promise<void> {
    this.#options.neighbours.delete(this);
    await (await this.#listener)?.drain(signal);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#options.neighbours.delete(this);
    for (const { resolve } of Object.values(this.progress)) resolve();
    await (await this.#connection)?.[Symbol.asyncDispose]();
    await (await this.#listener)?.[Symbol.asyncDispose]();
  }

  /** Opens the connection at the first call, as most services need none, and again if it has ended. */
  async #connect(): Promise<Connection> {
    const opening = this.#connection ??= this.#dial();
    const connection = await opening;
    const { started, stopping } = this.#options.neighbours;
    if (connection.accepting || !(started.has(this) || stopping.has(this))) return connection;
    if (this.#connection === opening) this.#connection = this.#dial();
    return await this.#connection!;
  }

  async #dial(): Promise<Connection> {
    const transport = await (this.#transport ??= this.#options.transport());
    const { address } = await (this.#listener ??= transport.listen!(this.#options.accept));
    return await transport.dial({ id: address, address, metadata: {} });
  }
}
