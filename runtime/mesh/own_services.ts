/**
 * Calls to the services that the process serves itself, while the registry knows no node of them. A read-only registry
 * lists only what the platform has published.
 *
 * @module
 */

import type { NearPick, OwnNodes } from "../client/client_core.ts";
import type { Decision, Filter, PickContext } from "../model/selection.ts";
import type { Registry } from "../registry/registry.ts";
import { waitAtMost } from "../system/clock.ts";
import type { Components } from "./components.ts";
import type { Neighbour, Neighbours } from "./neighbours.ts";

/** Longest wait for the registry, in ms. A DNS server that is silent takes longer than most calls have. */
const LOOKUP_WAIT = 1_000;
/** Shortest time between two lookups of a service that the registry has not known, in ms. */
const LOOKUP_INTERVAL = 5_000;

/** Options of {@link OwnServices}: the parts of a mesh. */
export interface OwnServicesOptions extends Pick<Components, "system" | "registry" | "selector"> {
  /** The services of this process in the namespace of the mesh. */
  readonly neighbours: Neighbours;
  /** Filters of the mesh. */
  readonly filters: readonly Filter[];
}

/** Finds the started services of this process for one mesh. */
export class OwnServices implements OwnNodes {
  readonly #options: OwnServicesOptions;
  /** The services that the registry has not known, and when to ask it again, in ms on the steady clock. */
  readonly #missing = new Map<string, number>();

  constructor(options: OwnServicesOptions) {
    this.#options = options;
  }

  isMissing(service: string): boolean {
    const next = this.#missing.get(service);
    if (next === undefined) return false;
    const { selector, system: { clock } } = this.#options;
    if (selector.candidates(service).length > 0) {
      this.#missing.delete(service);
      return false;
    }
    if (clock.now() >= next) {
      this.#missing.set(service, clock.now() + LOOKUP_INTERVAL);
      selector.ready(service)?.catch(() => {});
    }
    return true;
  }

  async awaitLookup(service: string, lookup: Promise<void>): Promise<void> {
    const { selector, system: { clock } } = this.#options;
    await waitAtMost(clock, LOOKUP_WAIT, lookup.catch(() => {}));
    if (selector.candidates(service).length === 0) this.#missing.set(service, clock.now() + LOOKUP_INTERVAL);
  }

  serves(service: string): boolean {
    return this.#started().some((neighbour) => neighbour.serves(service));
  }

  pick(call: PickContext): NearPick | undefined {
    for (const neighbour of this.#started()) {
      const pick = neighbour.offer(call, this.#options.filters);
      if (pick === undefined) continue;
      call.explain?.(this.#decision(call, pick));
      return pick;
    }
    return undefined;
  }

  #decision({ service, endpoint }: PickContext, { candidate }: NearPick): Decision {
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

  /** The `createService` of this mesh, and those that could not register in the same registry. */
  #started(): Neighbour[] {
    const own = this.#options;
    return [...own.neighbours.started].filter(({ components, isStarting }) =>
      components.selector === own.selector ||
      (!isStarting && components.system.platform === own.system.platform &&
        isSameReadOnly(components.registry, own.registry))
    );
  }
}

/** Services with different registries are kept apart on purpose, as those of tests are. */
function isSameReadOnly(a: Registry, b: Registry): boolean {
  return a.readOnly === true && (a === b || (a.name === b.name && a.address === b.address));
}
