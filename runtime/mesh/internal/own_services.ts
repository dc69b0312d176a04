/**
 * Routes calls to the services that this process serves itself, while the registry lists no node for them. That happens
 * with a read-only registry, which lists only what the platform has published.
 *
 * @module
 */

import type { NearPick, OwnNodes } from "../../client/client.ts";
import type { Decision, Filter, PickContext } from "../../base/model/selection.ts";
import type { Registry } from "../../registry/registry.ts";
import { waitAtMost } from "../../base/system/clock.ts";
import type { Components } from "../components.ts";
import type { Neighbour, Neighbours } from "./neighbours.ts";

/**
 * The longest wait for a registry lookup, in ms. It is needed because a DNS server that does not respond takes longer
 * than the deadline of most calls.
 */
const LOOKUP_WAIT = 1_000;
/** The shortest time between two lookups of a service that was missing from the registry, in ms. */
const LOOKUP_INTERVAL = 5_000;

/** Options of {@link InProcessServices}: components of the mesh. */
export interface InProcessServicesOptions extends Pick<Components, "system" | "registry" | "selector"> {
  /** The services of this process that are in the mesh's namespace. */
  readonly neighbours: Neighbours;
  /** The node filters of the mesh. */
  readonly filters: readonly Filter[];
}

/** Finds the started services of this process for one mesh. */
export class InProcessServices implements OwnNodes {
  readonly #options: InProcessServicesOptions;
  /**
   * The services that were missing from the registry, each with the time of its next lookup, in ms on the monotonic
   * clock.
   */
  readonly #nextLookupByService = new Map<string, number>();

  constructor(options: InProcessServicesOptions) {
    this.#options = options;
  }

  isMissing(service: string): boolean {
    const nextLookupAt = this.#nextLookupByService.get(service);
    if (nextLookupAt === undefined) return false;
    const { selector, system: { clock } } = this.#options;
    if (selector.candidates(service).length > 0) {
      this.#nextLookupByService.delete(service);
      return false;
    }
    if (clock.now() >= nextLookupAt) {
      this.#nextLookupByService.set(service, clock.now() + LOOKUP_INTERVAL);
      selector.ready(service)?.catch(() => {});
    }
    return true;
  }

  async awaitLookup(service: string, lookup: Promise<void>): Promise<void> {
    const { selector, system: { clock } } = this.#options;
    await waitAtMost(clock, LOOKUP_WAIT, lookup.catch(() => {}));
    if (selector.candidates(service).length === 0) {
      this.#nextLookupByService.set(service, clock.now() + LOOKUP_INTERVAL);
    }
  }

  serves(service: string): boolean {
    return this.#callableNeighbours().some((neighbour) => neighbour.serves(service));
  }

  pick(call: PickContext): NearPick | undefined {
    for (const neighbour of this.#callableNeighbours()) {
      const offeredPick = neighbour.offer(call, this.#options.filters);
      if (offeredPick === undefined) continue;
      call.explain?.(this.#describeDecision(call, offeredPick));
      return offeredPick;
    }
    return undefined;
  }

  #describeDecision({ service, endpoint }: PickContext, { candidate }: NearPick): Decision {
    const { registry, selector } = this.#options;
    const { id, address } = candidate.node;
    return {
      service,
      endpoint,
      registry: registry.name,
      strategy: "this process",
      picked: id,
      known: 0,
      nodes: [{ id, address, version: candidate.service.version, leftOutBy: "" }],
      services: [],
      registryAway: selector.away,
    };
  }

  /**
   * Returns the started services that this mesh may call in-process: the mesh's own services, and other services that
   * use the same read-only registry and so could not register.
   */
  #callableNeighbours(): Neighbour[] {
    const options = this.#options;
    return [...options.neighbours.started].filter(({ components, isStarting }) =>
      components.selector === options.selector ||
      (!isStarting && components.system.platform === options.system.platform &&
        isSameReadOnly(components.registry, options.registry))
    );
  }
}

/**
 * Whether two registries are the same read-only registry. Services with different registries are kept apart on purpose,
 * for example in tests.
 */
function isSameReadOnly(a: Registry, b: Registry): boolean {
  return a.readOnly === true && (a === b || (a.name === b.name && a.address === b.address));
}
