/**
 * Calls between services of one process that are stopping. Other processes cannot reach them any more, but one may need
 * another to finish its work.
 *
 * @module
 */

import { hasEndpoint } from "../model/record/node_endpoints.ts";
import type { NearPick } from "../client/client_core.ts";
import type { Filter, PickContext } from "../model/selection.ts";
import type { ServiceRecord } from "../model/record/record.ts";
import type { CallHandler, Connection, Listener, Transport } from "../transport/transport.ts";
import { until } from "./phases.ts";

/** Work for other processes. When a process stops, it finishes calls first, then events. */
export type Work = "calls" | "events";

/** A handler may publish an event whose handler publishes the next. A stop waits for at most this many in a row. */
const CHAIN = 3;

/** The services of a process that are stopping. */
export class Neighbours {
  readonly #stopping = new Set<Neighbour>();

  /** The stopping services, in the order in which they began to stop. */
  get stopping(): ReadonlySet<Neighbour> {
    return this.#stopping;
  }

  add(neighbour: Neighbour): void {
    this.#stopping.add(neighbour);
  }

  delete(neighbour: Neighbour): void {
    this.#stopping.delete(neighbour);
  }
}

/** Options of {@link Neighbour}. */
export interface NeighbourOptions {
  /** All stopping services of the process. */
  readonly neighbours: Neighbours;
  /** Returns the transport for calls within the process. */
  readonly transport: () => Promise<Transport>;
  /** Handles the calls. */
  readonly accept: CallHandler;
  /** Records of the services. */
  readonly records: readonly ServiceRecord[];
  /** Filters of the mesh. They also apply to its calls to neighbours. */
  readonly filters: readonly Filter[];
  /** Event handlers in progress. */
  readonly handling: ReadonlySet<Promise<unknown>>;
}

/** The services of one `createService` while they are stopping. */
export class Neighbour implements AsyncDisposable {
  readonly #options: NeighbourOptions;
  readonly #finished: Readonly<Record<Work, PromiseWithResolvers<void>>> = {
    calls: Promise.withResolvers(),
    events: Promise.withResolvers(),
  };
  #listener: Promise<Listener> | undefined;
  #connection: Promise<Connection> | undefined;

  constructor(options: NeighbourOptions) {
    this.#options = options;
    options.neighbours.add(this);
  }

  /** Finds a stopping service of this process for a call; `undefined`: the call is load balanced as usual. */
  pick(call: PickContext): NearPick | undefined {
    const filters = [...this.#options.filters, ...call.filters];
    for (const neighbour of this.#options.neighbours.stopping) {
      const service = neighbour.#options.records.find(({ name }) => name === call.service);
      const node = service?.nodes[0];
      if (service === undefined || node === undefined || call.tried.includes(node.id)) continue;
      const candidate = { node, service, inflight: 0, latency: 0, ejectedUntil: 0 };
      if (!hasEndpoint(candidate, call.endpoint)) continue;
      if (!filters.every((filter) => filter.keep(candidate, call))) continue;
      return { candidate, done() {}, connection: () => neighbour.#connect() };
    }
    return undefined;
  }

  /** Reports finished work. Resolves when all stopping services have finished theirs, or the signal is aborted. */
  async finished(work: Work, signal: AbortSignal): Promise<void> {
    this.#finished[work].resolve();
    const all = [...this.#options.neighbours.stopping].map((neighbour) => neighbour.#finished[work].promise);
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
      ) => [...neighbour.#options.handling]);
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
    for (const { resolve } of Object.values(this.#finished)) resolve();
    await (await this.#connection)?.[Symbol.asyncDispose]();
    await (await this.#listener)?.[Symbol.asyncDispose]();
  }

  /** Opens the connection at the first call: most stops need none. */
  #connect(): Promise<Connection> {
    return this.#connection ??= (async () => {
      const transport = await this.#options.transport();
      const { address } = await (this.#listener = transport.listen!(this.#options.accept));
      return await transport.dial({ id: address, address, metadata: {} });
    })();
  }
}
