/**
 * The services that are away. Their routes get 503: a client would take a 404 for the response of the service.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import type { ServiceRecord } from "../../plugin.ts";
import { isUnlisted } from "../../runtime/model/record/foreign_nodes.ts";

/** Most services that are remembered while they are away. Those that left first are forgotten first. */
const MOST = 1_000;
/** When a client should try a service again that is away, in s. */
export const RETRY_AFTER = 1;
/** Becomes the header `Retry-After`. */
const RETRY_SOON = { type: "google.rpc.RetryInfo", value: { retryDelay: `${RETRY_AFTER}s` } };

/** Remembers the services that have left the registry, and those that are expected there. */
export class Absences {
  readonly #awaited: Set<string>;
  readonly #away = new Map<string, readonly ServiceRecord[]>();
  #running: ReadonlyMap<string, readonly ServiceRecord[]> = new Map();

  /** @param expected Names of services that will run. */
  constructor(expected: readonly string[]) {
    this.#awaited = new Set(expected);
  }

  /** The last records of the services that have left. */
  get records(): readonly ServiceRecord[] {
    return [...this.#away.values()].flat();
  }

  /** The expected services that have not run yet, so that their routes are not known. */
  get awaited(): ReadonlySet<string> {
    return this.#awaited;
  }

  /** Returns the last records of a service that has left; none for any other service. */
  recordsOf(service: string): readonly ServiceRecord[] {
    return this.#away.get(service) ?? [];
  }

  /** Takes the current records of all services. */
  update(records: readonly ServiceRecord[]): void {
    // DNS may list a node before that node can tell its methods.
    const running = Map.groupBy(records.filter((record) => !isUnlisted(record)), ({ name }) => name);
    for (const name of running.keys()) {
      this.#awaited.delete(name);
      this.#away.delete(name);
    }
    for (const [name, last] of this.#running) {
      if (!running.has(name)) this.#away.set(name, last);
      if (this.#away.size > MOST) this.#away.delete(this.#away.keys().next().value!);
    }
    this.#running = running;
  }
}

/** Returns the error for a request to a service that cannot be reached. */
export function notAvailable(service: string, cause?: unknown): MuonError {
  const options = { id: "muon.api", details: [RETRY_SOON], cause };
  return new MuonError("unavailable", `${service} is not available now`, options);
}
