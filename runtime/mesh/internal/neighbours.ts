/**
 * Calls between services of the same process ("neighbours"), without the network. They are used in two cases. A
 * stopping service can no longer be reached through the network, but another stopping service may need it to finish its
 * work. And a started service is called in this way if the registry does not list it.
 *
 * @module
 */

import { hasEndpoint } from "../../base/model/record/node_endpoints.ts";
import type { NearPick } from "../../client/client.ts";
import type { Filter, PickContext } from "../../base/model/selection.ts";
import type { ServiceRecord } from "../../base/model/record/record.ts";
import type { Registry } from "../../registry/registry.ts";
import type { Selector } from "../../selector/selector.ts";
import type { System } from "../../base/system/platform.ts";
import type { CallHandler, Connection, Listener, Transport } from "../../transport/transport.ts";
import { until } from "../../base/system/phases.ts";

/**
 * The kinds of work that a process does for other processes. When a process stops, it finishes calls first, and then
 * events.
 */
export type ShutdownWork = "calls" | "events";

/** The longest chain of events that a shutdown waits for, where the handler of each event publishes the next event. */
const MAX_EVENT_CHAIN = 3;

/** All services of a process, grouped into started and stopping services. */
export class Neighbours {
  /** The services that are listening or about to listen, and have not begun to stop. */
  readonly started: Set<Neighbour> = new Set();
  readonly #stoppingNeighbours = new Set<Neighbour>();

  /** The stopping services, in the order in which they began to stop. */
  get stopping(): ReadonlySet<Neighbour> {
    return this.#stoppingNeighbours;
  }

  /** Records that a service has begun to stop. */
  add(neighbour: Neighbour): void {
    this.started.delete(neighbour);
    this.#stoppingNeighbours.add(neighbour);
  }

  delete(neighbour: Neighbour): void {
    this.started.delete(neighbour);
    this.#stoppingNeighbours.delete(neighbour);
  }
}

/** Options of {@link Neighbour}. */
export interface NeighbourOptions {
  /** All services of the process. */
  readonly neighbours: Neighbours;
  /** The components of this service's own mesh. */
  readonly components: { readonly system: System; readonly registry: Registry; readonly selector: Selector };
  /** Returns the transport for calls within the process. */
  readonly transport: () => Promise<Transport>;
  /** Handles the calls that arrive from other services of the process. */
  readonly accept: CallHandler;
  /** Returns the registry records of the services that this neighbour serves. */
  readonly records: () => readonly ServiceRecord[];
  /** The node filters of this service's mesh. They also apply to the mesh's calls to neighbours. */
  readonly filters: readonly Filter[];
  /** The promises of this service's event handlers that are in progress. */
  readonly handling: ReadonlySet<Promise<unknown>>;
}

/**
 * The services of one `createService` call, as seen by the other services in the same process. Those services may use
 * another copy of muon, so they must not read private fields of this class.
 */
export class Neighbour implements AsyncDisposable {
  readonly #options: NeighbourOptions;
  /** Whether the service is still starting. Until its start has finished, only its own mesh may call it. */
  isStarting = true;
  /** For each kind of work, a promise that resolves when this service has finished that work during its shutdown. */
  readonly progress: Readonly<Record<ShutdownWork, PromiseWithResolvers<void>>> = {
    calls: Promise.withResolvers(),
    events: Promise.withResolvers(),
  };
  #transport: Promise<Transport> | undefined;
  #listener: Promise<Listener> | undefined;
  #connection: Promise<Connection> | undefined;

  constructor(options: NeighbourOptions) {
    this.#options = options;
  }

  /** The components of this service's own mesh. */
  get components(): NeighbourOptions["components"] {
    return this.#options.components;
  }

  /** The promises of this service's event handlers that are in progress. */
  get handling(): NeighbourOptions["handling"] {
    return this.#options.handling;
  }

  /** Whether this neighbour serves a service with this name. */
  serves(service: string): boolean {
    return this.#options.records().some(({ name }) => name === service);
  }

  /**
   * Finds a stopping service of this process that can take a call. Returns `undefined` if there is none, and the call
   * is then load balanced as usual.
   */
  pick(call: PickContext): NearPick | undefined {
    for (const neighbour of this.#options.neighbours.stopping) {
      const offeredPick = neighbour.offer(call, this.#options.filters);
      if (offeredPick !== undefined) return offeredPick;
    }
    return undefined;
  }

  /**
   * Returns this neighbour's node if it can take a call, and otherwise `undefined`.
   *
   * @param filters The node filters of the caller's mesh.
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

  /**
   * Reports that this service has finished one kind of work. Resolves when all stopping services have finished that
   * kind of work, or when the signal is aborted.
   */
  async finished(work: ShutdownWork, signal: AbortSignal): Promise<void> {
    this.progress[work].resolve();
    const pendingWork = [...this.#options.neighbours.stopping].map((neighbour) =>
      neighbour.progress[work].promise
    );
    await until(signal, Promise.all(pendingWork)).catch(() => {});
  }

  /**
   * Waits for the running event handlers of all stopping services, and for the handlers of the events that they
   * publish. Also resolves when the signal is aborted. It does not wait for events that other processes publish in the
   * meantime.
   */
  async handled(signal: AbortSignal): Promise<void> {
    for (let i = 0; i < MAX_EVENT_CHAIN && !signal.aborted; i++) {
      const pendingHandlers = [...this.#options.neighbours.stopping].flatMap((
        neighbour,
      ) => [...neighbour.handling]);
      if (pendingHandlers.length === 0) return;
      await until(signal, Promise.allSettled(pendingHandlers)).catch(() => {});
    }
  }

  /** Waits until the calls from other services of this process have finished, or the signal is aborted. */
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

  /**
   * Returns the in-process connection to this service. It is opened only at the first call, because most services never
   * need it, and is opened again if it has ended.
   */
  async #connect(): Promise<Connection> {
    const pendingConnection = this.#connection ??= this.#dial();
    const connection = await pendingConnection;
    const { started, stopping } = this.#options.neighbours;
    if (connection.accepting || !(started.has(this) || stopping.has(this))) return connection;
    if (this.#connection === pendingConnection) this.#connection = this.#dial();
    return await this.#connection!;
  }

  async #dial(): Promise<Connection> {
    const transport = await (this.#transport ??= this.#options.transport());
    const { address } = await (this.#listener ??= transport.listen!(this.#options.accept));
    return await transport.dial({ id: address, address, metadata: {} });
  }
}
