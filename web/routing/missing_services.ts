/**
 * Tracks missing services. Their routes get 503, because a client would mistake a 404 for the response of the service.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import type { ServiceRecord } from "../../plugin.ts";
import { isUnlisted } from "../../runtime/base/model/record/foreign_nodes.ts";

/** The maximum number of missing services that are remembered. Those that left first are forgotten first. */
const MAX_REMEMBERED_SERVICES = 1_000;
/** The time after which a client should retry a missing service, in seconds. */
export const RETRY_AFTER_SECONDS = 1;
/** An error detail that becomes the header `Retry-After`. */
const RETRY_INFO = { type: "google.rpc.RetryInfo", value: { retryDelay: `${RETRY_AFTER_SECONDS}s` } };

/**
 * Tracks the missing services: those that have left the registry, and those that are expected but have not registered
 * yet.
 */
export class Absences {
  readonly #awaitedNames: Set<string>;
  readonly #departedRecordsByName = new Map<string, readonly ServiceRecord[]>();
  #runningRecordsByName: ReadonlyMap<string, readonly ServiceRecord[]> = new Map();

  /** @param expected The names of services that are expected to start. */
  constructor(expected: readonly string[]) {
    this.#awaitedNames = new Set(expected);
  }

  /** The last records of the services that have left. */
  get records(): readonly ServiceRecord[] {
    return [...this.#departedRecordsByName.values()].flat();
  }

  /** The expected services that have not run yet, so that their routes are not known. */
  get awaited(): ReadonlySet<string> {
    return this.#awaitedNames;
  }

  /** Returns the last records of a service that has left; an empty list for any other service. */
  recordsOf(service: string): readonly ServiceRecord[] {
    return this.#departedRecordsByName.get(service) ?? [];
  }

  /** Updates the missing services from the current records of all services. */
  update(records: readonly ServiceRecord[]): void {
    // A service counts as running only once its methods are known. DNS may list a node before that node can describe
    // its methods.
    const runningRecordsByName = Map.groupBy(
      records.filter((record) => !isUnlisted(record)),
      ({ name }) => name,
    );
    for (const name of runningRecordsByName.keys()) {
      this.#awaitedNames.delete(name);
      this.#departedRecordsByName.delete(name);
    }
    for (const [name, lastRecords] of this.#runningRecordsByName) {
      if (!runningRecordsByName.has(name)) this.#departedRecordsByName.set(name, lastRecords);
      if (this.#departedRecordsByName.size > MAX_REMEMBERED_SERVICES) {
        this.#departedRecordsByName.delete(this.#departedRecordsByName.keys().next().value!);
      }
    }
    this.#runningRecordsByName = runningRecordsByName;
  }
}

/** Returns the error for a request to a service that cannot be reached. */
export function serviceUnavailableError(service: string, cause?: unknown): MuonError {
  const options = { id: "muon.api", details: [RETRY_INFO], cause };
  return new MuonError("unavailable", `${service} is not available now`, options);
}
