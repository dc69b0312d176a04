/**
 * Gives exposed methods their whole schemas. A record has only a short form, with which a query or an upload would be
 * read wrongly.
 *
 * @module
 */

import type { Clock } from "../../plugin.ts";
import type { Catalog } from "./catalog.ts";
import { notAvailable } from "../routing/absences.ts";
import type { ExposedMethod } from "../routing/routes.ts";
import { versionFor } from "./versions.ts";

/** Wait until a service that did not describe itself is asked again, in ms. */
const ASK_AGAIN = 1_000;
/** Its multiples spread evenly from 0 to 1. */
const GOLDEN_RATIO = 0.618_033_988_75;

/** Asks the nodes for schemas. */
export class Schemas {
  readonly #catalog: Pick<Catalog, "describe">;
  readonly #clock: Clock;
  /** For a method without its schemas: the first request for them while that runs, later when to ask again. */
  readonly #missing = new WeakMap<ExposedMethod, Promise<void> | number>();
  #turn = 0;

  constructor(catalog: Pick<Catalog, "describe">, clock: Clock) {
    this.#catalog = catalog;
    this.#clock = clock;
  }

  /** Asks for the schemas of methods that have just been exposed. */
  load(methods: readonly ExposedMethod[]): void {
    for (
      const [record, some] of Map.groupBy(
        methods.flatMap((one) => one.versions ?? one),
        (method) => method.record,
      )
    ) {
      const asked = this.#ask(record, some);
      // Only muon's nodes have schemas.
      for (const method of some) {
        if (method.method.metadata.schema !== undefined) this.#missing.set(method, asked);
      }
    }
  }

  /**
   * Returns the version of a method by which to read a request, as a promise if that has to wait for schemas. If there
   * are none, it goes on with their short form.
   *
   * @throws {MuonError} `unavailable` if the method cannot be called without them, or if its service is away.
   */
  choose(
    method: ExposedMethod,
    node: ExposedMethod["node"] = method.node,
  ): ExposedMethod | Promise<ExposedMethod> {
    if (method.away) throw notAvailable(method.service);
    const { versions = [] } = method;
    if (versions.length <= 1 || node !== undefined) return this.#ready(method)?.then(() => method) ?? method;
    // Not `#ready` for each: a version that does not respond would hold up the calls of the others.
    const chosen = versionFor(method, this.#turn = (this.#turn + GOLDEN_RATIO) % 1);
    const known = versions.find(({ record }) => record === chosen.record)!;
    return this.#ready(known)?.then(() => ({ ...chosen, input: known.input, download: known.download })) ??
      chosen;
  }

  #ready(method: ExposedMethod): Promise<void> | undefined {
    const state = this.#missing.get(method);
    if (state === undefined) return undefined;
    let asked = typeof state === "number" ? undefined : state;
    if (typeof state === "number" && this.#clock.now() >= state) {
      this.#missing.set(method, this.#clock.now() + ASK_AGAIN);
      asked = this.#ask(method.record, [method]);
    }
    if (method.body === undefined && method.download === undefined) return asked;
    return Promise.resolve(asked).then(() => {
      if (!this.#missing.has(method)) return;
      throw notAvailable(method.service);
    });
  }

  async #ask(record: ExposedMethod["record"], methods: readonly ExposedMethod[]): Promise<void> {
    const description = await this.#catalog.describe(record);
    for (const method of methods) {
      if (description === undefined) {
        if (this.#missing.has(method)) this.#missing.set(method, this.#clock.now() + ASK_AGAIN);
        continue;
      }
      const { input, output } = description.endpoints.find(({ name }) => name === method.endpoint) ?? {};
      if (input && Object.keys(input).length > 0) method.input = input;
      if (output && method.download !== undefined) method.download = output;
      this.#missing.delete(method);
    }
  }
}
