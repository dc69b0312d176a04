/**
 * Finds out which versions of a service break a caller that has a definition of the service.
 *
 * A record contains a hash of each endpoint's schemas. If a hash differs from the caller's, muon calls `Debug.Describe`
 * once, on a node of that version, and compares the schemas.
 *
 * @module
 */

import { breakingChanges, type DescribedService } from "../model/schema/breaking_changes.ts";
import type { Clock } from "../system/clock.ts";
import type { ServiceDefinition } from "../model/definition.ts";
import { describeEndpoint, schemaHash } from "../model/schema/description.ts";
import type { Candidate, Filter } from "../model/selection.ts";
import type { Logger } from "../system/log.ts";
import { hasEndpoint } from "../model/record/node_endpoints.ts";
import type { ServiceRecord } from "../model/record/record.ts";

/** Time in ms after which a failed request for the schemas of a version may be repeated. */
const ASK_AGAIN = 10_000;
/**
 * Maximum number of remembered versions. No service has as many; the limit bounds the memory if a registry invents
 * versions.
 */
const MAX_VERSIONS = 1_000;

/** Options of {@link Compatibility}. */
export interface CompatibilityOptions {
  /** Definition that the caller was built with. */
  readonly definition: ServiceDefinition;
  /** Calls `Debug.Describe` on a node that the filter accepts. */
  readonly describe: (filter: Filter) => Promise<unknown>;
  /** Receives a warning when a call goes to a version that breaks the caller, once for each version. */
  readonly log: Logger;
  /** Clock for repeating failed requests. */
  readonly clock: Clock;
}

/** The breaking changes of a version, as text, by endpoint. `unknown` if the version did not return its schemas. */
type Known = ReadonlyMap<string, readonly string[]> | "unknown";

/** Compares a definition with the versions of its service. All clients with the same definition share one instance. */
export class Compatibility {
  readonly #options: CompatibilityOptions;
  readonly #endpoints = new Map<string, EndpointCompatibility>();
  /** The keys come from {@link schemasOf}. */
  readonly #known = new Map<string, Known>();
  readonly #asking = new Map<string, Promise<void>>();
  readonly #warned = new Set<string>();
  #own: DescribedService | undefined;

  constructor(options: CompatibilityOptions) {
    this.#options = options;
  }

  /** Returns the comparison for one endpoint, or `undefined` if the definition does not contain the endpoint. */
  endpoint(name: string): EndpointCompatibility | undefined {
    let endpoint = this.#endpoints.get(name);
    if (endpoint !== undefined) return endpoint;
    const defined = this.#options.definition.endpoints.find((one) => one.name === name);
    if (defined === undefined) return undefined;
    const schema = schemaHash(describeEndpoint(defined));
    endpoint = new EndpointCompatibility(this, { name, schema, kind: defined.kind });
    this.#endpoints.set(name, endpoint);
    return endpoint;
  }

  /** Returns the breaking changes of a version, or `undefined` if its schemas were not compared yet. */
  known(record: ServiceRecord): Known | undefined {
    return this.#known.get(schemasOf(record));
  }

  /**
   * Requests the schemas of a version from one of its nodes and compares them. Concurrent calls share one request.
   * Never rejects.
   */
  ask(record: ServiceRecord): Promise<void> {
    const schemas = schemasOf(record);
    let asking = this.#asking.get(schemas);
    if (asking === undefined) {
      asking = this.#compare(schemas).then((known) => {
        if (this.#known.size >= MAX_VERSIONS) this.#known.clear();
        this.#known.set(schemas, known);
        this.#asking.delete(schemas);
      });
      this.#asking.set(schemas, asking);
    }
    return asking;
  }

  /** Logs that a call goes to a version that breaks the caller, once for each version. */
  warn(record: ServiceRecord): void {
    const schemas = schemasOf(record);
    if (this.#warned.has(schemas)) return;
    if (this.#warned.size >= MAX_VERSIONS) this.#warned.clear();
    this.#warned.add(schemas);
    const { definition: { name, version }, log } = this.#options;
    const known = this.#known.get(schemas);
    log.warn(
      `version ${record.version} of "${name}" breaks this caller, and no version that fits it is there`,
      {
        service: name,
        version: record.version,
        builtAgainst: version,
        ...(typeof known === "object" ? { changes: [...known.values()].flat() } : {}),
      },
    );
  }

  async #compare(schemas: string): Promise<Known> {
    const { definition, describe, log, clock } = this.#options;
    try {
      const filter: Filter = {
        name: "schemas",
        keep: (one) =>
          schemasOf(one.service) === schemas &&
          definition.endpoints.some(({ name }) => hasEndpoint(one, name)),
      };
      const description = await describe(filter) as DescribedService;
      this.#own ??= { endpoints: definition.endpoints.map(describeEndpoint) };
      const broken = new Map<string, string[]>();
      for (const { endpoint, path, reason } of breakingChanges(this.#own, description)) {
        const changes = broken.get(endpoint) ?? [];
        broken.set(endpoint, changes);
        changes.push([endpoint, path, reason].filter((part) => part !== "").join(" "));
      }
      return broken;
    } catch (error) {
      log.debug("a version cannot be asked for its schemas", { service: definition.name, error });
      clock.after(ASK_AGAIN, () => {
        this.#known.delete(schemas);
        for (const endpoint of this.#endpoints.values()) endpoint.forget();
      });
      return "unknown";
    }
  }
}

/** Compares one endpoint of a definition with the versions of its service. */
export class EndpointCompatibility {
  /**
   * Returns whether a version is compatible with the caller, or `undefined` if that is not known yet.
   *
   * While all versions are compatible, there is no such function, so that picking a node needs no extra check.
   */
  fits: ((record: ServiceRecord) => boolean | undefined) | undefined = undefined;
  readonly #service: Compatibility;
  readonly #own: { readonly name: string; readonly schema: string; readonly kind: string | undefined };
  readonly #decided = new WeakMap<ServiceRecord, boolean>();
  #checked: readonly Candidate[] | undefined;

  constructor(
    service: Compatibility,
    own: { readonly name: string; readonly schema: string; readonly kind: string | undefined },
  ) {
    this.#service = service;
    this.#own = own;
  }

  /**
   * Checks the versions of all nodes, unless the nodes are the same as last time.
   *
   * @param candidates All known nodes.
   * @param filters Filters of the call.
   * @returns A promise to wait for before a node is picked, or `undefined` if a node can be picked at once.
   */
  check(candidates: readonly Candidate[], filters: readonly Filter[] = []): Promise<unknown> | undefined {
    if (candidates === this.#checked) return undefined;
    const records = new Set(candidates.map(({ service }) => service));
    const asked: Promise<void>[] = [];
    let allFit = true;
    for (const record of records) {
      const fits = this.#fits(record);
      if (fits !== true) allFit = false;
      if (fits === undefined && this.#service.known(record) === undefined) {
        asked.push(this.#service.ask(record));
      }
    }
    this.fits = allFit ? undefined : this.#fits;
    if (asked.length === 0) {
      this.#checked = candidates;
      return undefined;
    }
    const tried: string[] = [];
    const call = { service: "", endpoint: this.#own.name, filters, tried };
    const another = candidates.some((candidate) =>
      this.#fits(candidate.service) === true && filters.every((filter) => filter.keep(candidate, call))
    );
    return another ? undefined : Promise.all(asked);
  }

  /** Logs a warning if the version of the picked node breaks the caller. */
  picked(record: ServiceRecord): void {
    if (this.#fits(record) === false) this.#service.warn(record);
  }

  /** Makes the next call check the nodes again. */
  forget(): void {
    this.#checked = undefined;
  }

  readonly #fits = (record: ServiceRecord): boolean | undefined => {
    let fits = this.#decided.get(record);
    if (fits !== undefined) return fits;
    const { name, schema, kind } = this.#own;
    const metadata = record.endpoints.find((endpoint) => endpoint.name === name)?.metadata;
    if (metadata === undefined) {
      // Records of other frameworks, such as Go Micro, have no schemas and may not list all endpoints.
      fits = !record.endpoints.some((endpoint) => endpoint.metadata.schema !== undefined);
    } else if (metadata.schema === undefined || metadata.schema === schema && metadata.kind === kind) {
      fits = true;
    } else {
      const known = this.#service.known(record);
      if (typeof known !== "object") return undefined;
      fits = !known.has(name);
    }
    this.#decided.set(record, fits);
    return fits;
  };
}

const SCHEMAS = new WeakMap<ServiceRecord, string>();

/** Returns the endpoints of a version and the hashes of their schemas, as one string. */
function schemasOf(record: ServiceRecord): string {
  let schemas = SCHEMAS.get(record);
  if (schemas === undefined) {
    schemas = JSON.stringify(
      record.endpoints.map(({ name, metadata }) => [name, metadata.schema, metadata.kind]),
    );
    SCHEMAS.set(record, schemas);
  }
  return schemas;
}
