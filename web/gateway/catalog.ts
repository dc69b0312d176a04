/**
 * The services of the mesh as they are now, for tools that run for long. It follows the registry by a watch.
 *
 * @module
 */

import { BROKER_SERVICE } from "../../runtime/model/record/record.ts";
import { applyChange } from "../../runtime/model/record/record_set.ts";
import { type Clock, sleep } from "../../runtime/system/clock.ts";
import type { Mesh } from "../../mod.ts";
import type { Description, Node, ServiceRecord } from "../../plugin.ts";
import { EDITION } from "../../runtime/model/edition.ts";
import { GUARDS } from "../../runtime/model/guard_description.ts";
import { isDatabase } from "../../runtime/model/record/foreign_nodes.ts";
import { AskedMethods } from "./asked_methods.ts";
import { describeNodes } from "./describe_nodes.ts";

/** Wait before the watch is opened again after it failed, in ms. */
const RETRY = 1_000;
/** How long a node has to describe itself, in ms. */
const PATIENCE = 2_000;

/** Options of {@link Catalog.open}. */
export interface CatalogOptions {
  /** The mesh whose services it has. */
  readonly mesh: Pick<Mesh, "registry" | "call">;
  /** Clock for retries. */
  readonly clock: Clock;
  /** Called after each change, and once before {@link Catalog.open} returns. */
  changed?(catalog: Catalog): void;
  /** Called once for a service whose methods neither the registry nor its nodes tell. */
  undescribed?(why: string): void;
}

/** The services of the mesh. Disposing it ends its watch. */
export class Catalog implements AsyncDisposable {
  readonly #options: CatalogOptions;
  readonly #closed = new AbortController();
  readonly #services = new Map<string, readonly ServiceRecord[]>();
  /** Descriptions by service, version and schemas, with the ids of the nodes that could be asked. */
  readonly #descriptions = new Map<
    string,
    { readonly nodes: ReadonlySet<string>; readonly found: Promise<Description | undefined> }
  >();
  readonly #ready = Promise.withResolvers<void>();
  readonly #asked: AskedMethods;
  #watching: Promise<void> | undefined;

  private constructor(options: CatalogOptions) {
    this.#options = options;
    this.#asked = new AskedMethods({
      ask: (record) => this.#ask(record, record.nodes),
      changed: () => options.changed?.(this),
      failed: (why) => options.undescribed?.(why),
      clock: options.clock,
    });
  }

  /**
   * Opens a catalog. Resolves when the services are known.
   *
   * @throws {MuonError} If the registry cannot be read.
   *
   * @example
   * ```ts
   * await using catalog = await Catalog.open({ mesh, clock });
   * for (const record of catalog.records) console.log(record.name);
   * ```
   */
  static async open(options: CatalogOptions): Promise<Catalog> {
    const catalog = new Catalog(options);
    catalog.#watching = catalog.#watch();
    try {
      await catalog.#ready.promise;
      await catalog.#asked.settled();
    } catch (error) {
      await catalog[Symbol.asyncDispose]();
      throw error;
    }
    return catalog;
  }

  /** The records of all services, one for each version, sorted by name. */
  get records(): readonly ServiceRecord[] {
    return [...this.#services.keys()].sort().flatMap((name) => this.recordsOf(name));
  }

  /** The records of a service, one for each version. */
  recordsOf(service: string): readonly ServiceRecord[] {
    return this.#asked.complete(this.#services.get(service) ?? []);
  }

  /** Asks the nodes of this version for their schemas. `undefined`: they have none, as nodes of Go Micro. */
  describe(record: ServiceRecord): Promise<Description | undefined> {
    const key = JSON.stringify([
      record.name,
      record.version,
      record.endpoints.map((
        { name, metadata },
      ) => [name, metadata.schema, metadata[GUARDS], metadata[EDITION]]),
    ]);
    const known = this.#descriptions.get(key);
    // The record does not show a change of a method's text, so a description is valid only while one of its nodes runs.
    if (record.nodes.some(({ id }) => known?.nodes.has(id))) return known!.found;
    const found = describeNodes(record, (nodes) => this.#ask(record, nodes)).then(
      async ({ description, isComplete }) => {
        if (isComplete) return description;
        const earlier = await known?.found;
        // A node that did not respond may do so the next time.
        if (earlier === undefined) this.#descriptions.delete(key);
        return earlier ?? description;
      },
    );
    this.#descriptions.set(key, { nodes: new Set(record.nodes.map(({ id }) => id)), found });
    return found;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closed.abort();
    this.#asked.update([]);
    await this.#watching;
  }

  async #ask({ name, version }: ServiceRecord, nodes: readonly Node[]): Promise<Description | undefined> {
    const ids = new Set(nodes.map(({ id }) => id));
    const keep = ({ node }: { readonly node: { readonly id: string } }) => ids.has(node.id);
    const options = { filters: [{ name: `version=${version}`, keep }], timeout: PATIENCE };
    try {
      const description = await this.#options.mesh.call<Description>(
        name,
        "Debug.Describe",
        undefined,
        options,
      );
      return Array.isArray(description?.endpoints) ? description : undefined;
    } catch {
      return undefined;
    }
  }

  async #watch(): Promise<void> {
    const { signal } = this.#closed;
    const { mesh: { registry }, clock } = this.#options;
    while (!signal.aborted) {
      try {
        for await (const event of registry.watch({ signal })) {
          if (event.type === "sync") {
            this.#services.clear();
            for (const record of event.services) this.#apply({ type: "create", service: record });
            this.#ready.resolve();
          } else this.#apply(event);
          if (!signal.aborted) this.#asked.update([...this.#services.values()].flat());
          this.#options.changed?.(this);
        }
      } catch (error) {
        // This only fails the start. Later, the known services stay while the registry is away.
        this.#ready.reject(error);
      }
      await sleep(clock, RETRY, { signal }).catch(() => {});
    }
  }

  #apply(change: Parameters<typeof applyChange>[1]): void {
    const { name } = change.service;
    if (name === BROKER_SERVICE || isDatabase(change.service)) return;
    const records = applyChange(this.#services.get(name) ?? [], change);
    if (records.length === 0) this.#services.delete(name);
    else this.#services.set(name, records);
  }
}
