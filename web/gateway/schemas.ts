/**
 * Loads the complete schemas of exposed methods. A registry record has only an abbreviated schema, with which a query
 * or an upload would be read wrongly.
 *
 * @module
 */

import type { Clock } from "../../plugin.ts";
import type { Schema } from "../../runtime/base/schema/json_shape.ts";
import type { Catalog } from "./catalog.ts";
import { serviceUnavailableError } from "../routing/missing_services.ts";
import type { ExposedMethod } from "../routing/routes.ts";
import { versionFor } from "./internal/versions.ts";

/** The delay before a service that did not describe itself is queried again, in ms. */
const REFETCH_DELAY = 1_000;
/** The step for choosing a version. The fractional parts of its multiples spread evenly between 0 and 1. */
const GOLDEN_RATIO = 0.618_033_988_75;

/** Fetches the complete schemas of methods from their nodes. */
export class SchemaLoader {
  readonly #catalog: Pick<Catalog, "describe">;
  readonly #clock: Clock;
  /**
   * The methods whose schemas are missing. The value is the promise of the first fetch while it runs, and afterwards
   * the time of the next attempt.
   */
  readonly #missingSchemasByMethod = new WeakMap<ExposedMethod, Promise<void> | number>();
  readonly #completeInputs = new WeakSet<Schema>();
  #versionPosition = 0;

  constructor(catalog: Pick<Catalog, "describe">, clock: Clock) {
    this.#catalog = catalog;
    this.#clock = clock;
  }

  /** Starts to fetch the schemas of methods that have just been exposed. */
  load(methods: readonly ExposedMethod[]): void {
    for (
      const [record, recordMethods] of Map.groupBy(
        methods.flatMap((method) => method.versions ?? method),
        (method) => method.record,
      )
    ) {
      const pendingFetch = this.#fetchSchemas(record, recordMethods);
      // Wait only for methods of muon's nodes, because other nodes have no schemas.
      for (const method of recordMethods) {
        if (method.method.metadata.schema !== undefined) {
          this.#missingSchemasByMethod.set(method, pendingFetch);
        }
      }
    }
  }

  /**
   * Chooses the version of a method with which a request is read. Returns a promise if it has to wait for the schemas.
   * If they cannot be fetched, the abbreviated schema is used.
   *
   * @throws {MuonError} `unavailable` if the method cannot be called without its complete schemas, or if its service
   *   has left the registry.
   */
  choose(
    method: ExposedMethod,
    node: ExposedMethod["node"] = method.node,
  ): ExposedMethod | Promise<ExposedMethod> {
    if (method.away) throw serviceUnavailableError(method.service);
    const { versions = [] } = method;
    if (versions.length <= 1 || node !== undefined) {
      return this.#awaitSchemas(method)?.then(() => method) ?? method;
    }
    // Wait only for the schemas of the chosen version. Otherwise a version that does not respond would delay the calls
    // of the others.
    const chosen = versionFor(method, this.#versionPosition = (this.#versionPosition + GOLDEN_RATIO) % 1);
    const chosenVersion = versions.find(({ record }) => record === chosen.record)!;
    return this.#awaitSchemas(chosenVersion)?.then(() => ({
      ...chosen,
      input: chosenVersion.input,
      download: chosenVersion.download,
    })) ??
      chosen;
  }

  /** Returns the schema of a method's input, unless only the abbreviated one is known. */
  completeInputOf({ input }: ExposedMethod): Schema | undefined {
    return this.#completeInputs.has(input) ? input : undefined;
  }

  #awaitSchemas(method: ExposedMethod): Promise<void> | undefined {
    const state = this.#missingSchemasByMethod.get(method);
    if (state === undefined) return undefined;
    let pendingFetch = typeof state === "number" ? undefined : state;
    if (typeof state === "number" && this.#clock.now() >= state) {
      this.#missingSchemasByMethod.set(method, this.#clock.now() + REFETCH_DELAY);
      pendingFetch = this.#fetchSchemas(method.record, [method]);
    }
    if (method.body === undefined && method.download === undefined) return pendingFetch;
    return Promise.resolve(pendingFetch).then(() => {
      if (!this.#missingSchemasByMethod.has(method)) return;
      throw serviceUnavailableError(method.service);
    });
  }

  async #fetchSchemas(record: ExposedMethod["record"], methods: readonly ExposedMethod[]): Promise<void> {
    const description = await this.#catalog.describe(record);
    for (const method of methods) {
      if (description === undefined) {
        if (this.#missingSchemasByMethod.has(method)) {
          this.#missingSchemasByMethod.set(method, this.#clock.now() + REFETCH_DELAY);
        }
        continue;
      }
      const { input, output } = description.endpoints.find(({ name }) => name === method.endpoint) ?? {};
      if (input && Object.keys(input).length > 0) this.#completeInputs.add(method.input = input);
      if (output && method.download !== undefined) method.download = output;
      this.#missingSchemasByMethod.delete(method);
    }
  }
}
