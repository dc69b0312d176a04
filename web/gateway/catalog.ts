/**
 * An up-to-date list of the services of the mesh, for long-running tools. It watches the registry.
 *
 * @module
 */

import { BROKER_SERVICE } from "../../runtime/base/model/record/record.ts";
import { applyChange } from "../../runtime/base/model/record/record_set.ts";
import { type Clock, sleep } from "../../runtime/base/system/clock.ts";
import type { Mesh } from "../../mod.ts";
import type { Description, Node, ServiceRecord } from "../../plugin.ts";
import { GUARDS } from "../../runtime/base/model/guard_description.ts";
import { isDatabase } from "../../runtime/base/model/record/foreign_nodes.ts";
import { MethodPoller } from "./internal/method_poller.ts";
import { describeNodes } from "./describe_nodes.ts";

/** The delay before the watch is opened again after it failed, in ms. */
const WATCH_RETRY_DELAY = 1_000;
/** The timeout of a `Debug.Describe` call, in ms. */
const DESCRIBE_TIMEOUT = 2_000;

/** Options of {@link Catalog.open}. */
export interface CatalogOptions {
  /** The mesh whose services the catalog lists. */
  readonly mesh: Pick<Mesh, "registry" | "call">;
  /** Clock for retries. */
  readonly clock: Clock;
  /** Called after each change, and once before {@link Catalog.open} returns. */
  changed?(catalog: Catalog): void;
  /** Called once for a service whose methods are available neither from the registry nor from its nodes. */
  undescribed?(why: string): void;
}

/** An up-to-date list of the services of the mesh. Disposing it ends its watch of the registry. */
export class Catalog implements AsyncDisposable {
  readonly #options: CatalogOptions;
  readonly #closeController = new AbortController();
  readonly #services = new Map<string, readonly ServiceRecord[]>();
  /**
   * Caches the descriptions by service, version and schemas. Each entry has the ids of the nodes that were running when
   * it was fetched.
   */
  readonly #descriptions = new Map<
    string,
    { readonly nodes: ReadonlySet<string>; readonly found: Promise<Description | undefined> }
  >();
  readonly #whenReady = Promise.withResolvers<void>();
  readonly #methodPoller: MethodPoller;
  #watchPromise: Promise<void> | undefined;

  private constructor(options: CatalogOptions) {
    this.#options = options;
    this.#methodPoller = new MethodPoller({
      fetchDescription: (record) => this.#fetchDescription(record, record.nodes),
      onChange: () => options.changed?.(this),
      onFailure: (reason) => options.undescribed?.(reason),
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
    catalog.#watchPromise = catalog.#watchRegistry();
    try {
      await catalog.#whenReady.promise;
      await catalog.#methodPoller.settled();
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
    return this.#methodPoller.complete(this.#services.get(service) ?? []);
  }

  /**
   * Fetches the schemas of a version from its nodes. Resolves with `undefined` if the nodes have no schemas, as with Go
   * Micro.
   */
  describe(record: ServiceRecord): Promise<Description | undefined> {
    const key = JSON.stringify([
      record.name,
      record.version,
      record.endpoints.map((
        { name, metadata },
      ) => [name, metadata.schema, metadata[GUARDS]]),
    ]);
    const cachedEntry = this.#descriptions.get(key);
    // Reuse a cached description only while one of its nodes still runs, because the record does not show whether a
    // method's description has changed.
    if (record.nodes.some(({ id }) => cachedEntry?.nodes.has(id))) return cachedEntry!.found;
    const pendingDescription = describeNodes(record, (nodes) => this.#fetchDescription(record, nodes)).then(
      async ({ description, isComplete }) => {
        if (isComplete) return description;
        const earlierDescription = await cachedEntry?.found;
        // Do not cache an incomplete description, because a node that did not respond may respond the next time.
        if (earlierDescription === undefined) this.#descriptions.delete(key);
        return earlierDescription ?? description;
      },
    );
    this.#descriptions.set(key, {
      nodes: new Set(record.nodes.map(({ id }) => id)),
      found: pendingDescription,
    });
    return pendingDescription;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closeController.abort();
    this.#methodPoller.update([]);
    await this.#watchPromise;
  }

  async #fetchDescription(
    { name, version }: ServiceRecord,
    nodes: readonly Node[],
  ): Promise<Description | undefined> {
    const ids = new Set(nodes.map(({ id }) => id));
    const isWantedNode = ({ node }: { readonly node: { readonly id: string } }) => ids.has(node.id);
    const options = {
      filters: [{ name: `version=${version}`, keep: isWantedNode }],
      timeout: DESCRIBE_TIMEOUT,
    };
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

  async #watchRegistry(): Promise<void> {
    const { signal } = this.#closeController;
    const { mesh: { registry }, clock } = this.#options;
    while (!signal.aborted) {
      try {
        for await (const event of registry.watch({ signal })) {
          if (event.type === "sync") {
            this.#services.clear();
            for (const record of event.services) {
              this.#applyRegistryChange({ type: "create", service: record });
            }
            this.#whenReady.resolve();
          } else this.#applyRegistryChange(event);
          if (!signal.aborted) this.#methodPoller.update([...this.#services.values()].flat());
          this.#options.changed?.(this);
        }
      } catch (error) {
        // The rejection has an effect only during the start. Later, the known services are kept while the registry is
        // unreachable.
        this.#whenReady.reject(error);
      }
      await sleep(clock, WATCH_RETRY_DELAY, { signal }).catch(() => {});
    }
  }

  #applyRegistryChange(change: Parameters<typeof applyChange>[1]): void {
    const { name } = change.service;
    if (name === BROKER_SERVICE || isDatabase(change.service)) return;
    const records = applyChange(this.#services.get(name) ?? [], change);
    if (records.length === 0) this.#services.delete(name);
    else this.#services.set(name, records);
  }
}
