/**
 * Finds out which running versions of a service are incompatible with the service definition that a caller was built
 * with.
 *
 * A record contains a hash of each endpoint's schemas. If a hash differs from the caller's, muon calls `Debug.Describe`
 * once, on a node of that version, and compares the schemas.
 *
 * @module
 */

import { outputShapeOf } from "../../codec/native_types.ts";
import { misfitOf } from "./output_fit.ts";
import { breakingChanges, type DescribedService } from "../../base/schema/breaking_changes.ts";
import type { Clock } from "../../base/system/clock.ts";
import type { EndpointDefinition, ServiceDefinition } from "../../base/model/definition.ts";
import { describeEndpoint, schemaHash } from "../../base/schema/description.ts";
import type { Candidate, Filter } from "../../base/model/selection.ts";
import type { Logger } from "../../base/log/log.ts";
import { hasEndpoint } from "../../base/model/record/node_endpoints.ts";
import type { ServiceRecord } from "../../base/model/record/record.ts";

/** Time in ms after which a failed request for the schemas of a version may be repeated. */
const DESCRIBE_RETRY_DELAY = 10_000;
/**
 * Maximum number of cached versions. No real service has this many. The limit bounds the memory if a registry reports
 * made-up versions.
 */
const MAX_VERSIONS = 1_000;

/** Options of {@link Compatibility}. */
export interface CompatibilityOptions {
  /** Definition that the caller was built with. */
  readonly definition: ServiceDefinition;
  /** Calls `Debug.Describe` on a node that the filter accepts. */
  readonly describe: (filter: Filter) => Promise<unknown>;
  /** Receives the reason why a version could not be asked for its schemas. */
  readonly log: Logger;
  /** Clock for repeating failed requests. */
  readonly clock: Clock;
}

/** The endpoints of a version that have breaking changes. `unknown` if the version did not return its schemas. */
type BreakingChangesResult = ReadonlySet<string> | "unknown";

/** Compares a definition with the versions of its service. All clients with the same definition share one instance. */
export class Compatibility {
  readonly #options: CompatibilityOptions;
  readonly #endpoints = new Map<string, EndpointCompatibility>();
  /** The results of the comparisons, by version. The keys come from {@link schemasOf}. */
  readonly #breakingChanges = new Map<string, BreakingChangesResult>();
  readonly #pendingComparisons = new Map<string, Promise<void>>();
  #callerSchemas: DescribedService | undefined;

  constructor(options: CompatibilityOptions) {
    this.#options = options;
  }

  /** Returns the comparison for one endpoint, or `undefined` if the definition does not contain the endpoint. */
  endpoint(name: string): EndpointCompatibility | undefined {
    let endpoint = this.#endpoints.get(name);
    if (endpoint !== undefined) return endpoint;
    const definedEndpoint = this.#options.definition.endpoints.find((entry) => entry.name === name);
    if (definedEndpoint === undefined) return undefined;
    const schema = schemaHash(describeEndpoint(definedEndpoint));
    endpoint = new EndpointCompatibility(this, {
      name,
      schema,
      kind: definedEndpoint.kind,
      output: definedEndpoint.output,
    });
    this.#endpoints.set(name, endpoint);
    return endpoint;
  }

  /** Returns the breaking changes of a version, or `undefined` if its schemas were not compared yet. */
  known(record: ServiceRecord): BreakingChangesResult | undefined {
    return this.#breakingChanges.get(schemasOf(record));
  }

  /**
   * Requests the schemas of a version from one of its nodes and compares them. Concurrent calls share one request.
   * Never rejects.
   */
  ask(record: ServiceRecord): Promise<void> {
    const schemasKey = schemasOf(record);
    let comparison = this.#pendingComparisons.get(schemasKey);
    if (comparison === undefined) {
      comparison = this.#compareSchemas(schemasKey).then((result) => {
        if (this.#breakingChanges.size >= MAX_VERSIONS) this.#breakingChanges.clear();
        this.#breakingChanges.set(schemasKey, result);
        this.#pendingComparisons.delete(schemasKey);
      });
      this.#pendingComparisons.set(schemasKey, comparison);
    }
    return comparison;
  }

  async #compareSchemas(schemasKey: string): Promise<BreakingChangesResult> {
    const { definition, describe, log, clock } = this.#options;
    try {
      const filter: Filter = {
        name: "schemas",
        keep: (candidate) =>
          schemasOf(candidate.service) === schemasKey &&
          definition.endpoints.some(({ name }) => hasEndpoint(candidate, name)),
      };
      const description = await describe(filter) as DescribedService;
      this.#callerSchemas ??= { endpoints: definition.endpoints.map(describeEndpoint) };
      return new Set(breakingChanges(this.#callerSchemas, description).map(({ endpoint }) => endpoint));
    } catch (error) {
      log.debug("a version cannot be asked for its schemas", { service: definition.name, error });
      clock.after(DESCRIBE_RETRY_DELAY, () => {
        this.#breakingChanges.delete(schemasKey);
        for (const endpoint of this.#endpoints.values()) endpoint.forget();
      });
      return "unknown";
    }
  }
}

/** An endpoint as the caller knows it. `schema` is the hash of its schemas. */
interface CallerEndpoint extends Pick<EndpointDefinition, "name" | "kind" | "output"> {
  readonly schema: string;
}

/** Compares one endpoint of a definition with the versions of its service. */
export class EndpointCompatibility {
  /**
   * Returns whether a version is compatible with the caller, or `undefined` if that is not known yet.
   *
   * The function is `undefined` while all versions are compatible, so that picking a node needs no extra check.
   */
  fits: ((record: ServiceRecord) => boolean | undefined) | undefined = undefined;
  readonly #service: Compatibility;
  readonly #callerEndpoint: CallerEndpoint;
  readonly #isCompatibleByRecord = new WeakMap<ServiceRecord, boolean>();
  #checkedCandidates: readonly Candidate[] | undefined;

  constructor(
    service: Compatibility,
    callerEndpoint: CallerEndpoint,
  ) {
    this.#service = service;
    this.#callerEndpoint = callerEndpoint;
  }

  /**
   * Checks the versions of all nodes, unless the nodes are the same as last time.
   *
   * @param candidates All known nodes.
   * @param filters Filters of the call.
   * @returns A promise to wait for before a node is picked, or `undefined` if a node can be picked at once.
   */
  check(candidates: readonly Candidate[], filters: readonly Filter[] = []): Promise<unknown> | undefined {
    if (candidates === this.#checkedCandidates) return undefined;
    const records = new Set(candidates.map(({ service }) => service));
    const comparisons: Promise<void>[] = [];
    let allFit = true;
    for (const record of records) {
      const isCompatible = this.#isCompatible(record);
      if (isCompatible !== true) allFit = false;
      if (isCompatible === undefined && this.#service.known(record) === undefined) {
        comparisons.push(this.#service.ask(record));
      }
    }
    this.fits = allFit ? undefined : this.#isCompatible;
    if (comparisons.length === 0) {
      this.#checkedCandidates = candidates;
      return undefined;
    }
    const tried: string[] = [];
    const call = { service: "", endpoint: this.#callerEndpoint.name, filters, tried };
    const hasCompatibleNode = candidates.some((candidate) =>
      this.#isCompatible(candidate.service) === true &&
      filters.every((filter) => filter.keep(candidate, call))
    );
    return hasCompatibleNode ? undefined : Promise.all(comparisons);
  }

  /**
   * Checks an output, or an item of a stream, unless its version is known to be compatible with the caller.
   *
   * @throws {TypeError} If it lacks a part that the caller's type promises.
   */
  checkOutput(record: ServiceRecord, value: unknown): void {
    const { output } = this.#callerEndpoint;
    if (output === undefined || this.#isCompatible(record) === true) return;
    const misfit = misfitOf(outputShapeOf(output), value, "output");
    if (misfit === undefined) return;
    throw new TypeError(
      `version ${record.version} of "${record.name}" breaks this caller: ${misfit}. ` +
        "Update the caller's contract, or start a node of the version that it was built for",
    );
  }

  /** Makes the next call check the nodes again. */
  forget(): void {
    this.#checkedCandidates = undefined;
  }

  readonly #isCompatible = (record: ServiceRecord): boolean | undefined => {
    let isCompatible = this.#isCompatibleByRecord.get(record);
    if (isCompatible !== undefined) return isCompatible;
    const { name, schema, kind } = this.#callerEndpoint;
    const metadata = record.endpoints.find((endpoint) => endpoint.name === name)?.metadata;
    if (metadata === undefined) {
      // Records of other frameworks, such as Go Micro, have no schemas and may not list all endpoints.
      isCompatible = !record.endpoints.some((endpoint) => endpoint.metadata.schema !== undefined);
    } else if (metadata.schema === undefined || metadata.schema === schema && metadata.kind === kind) {
      isCompatible = true;
    } else {
      const result = this.#service.known(record);
      if (typeof result !== "object") return undefined;
      isCompatible = !result.has(name);
    }
    this.#isCompatibleByRecord.set(record, isCompatible);
    return isCompatible;
  };
}

const SCHEMA_KEY_CACHE = new WeakMap<ServiceRecord, string>();

/** Returns the endpoints of a version and the hashes of their schemas, as one string. */
function schemasOf(record: ServiceRecord): string {
  let schemasKey = SCHEMA_KEY_CACHE.get(record);
  if (schemasKey === undefined) {
    schemasKey = JSON.stringify(
      record.endpoints.map(({ name, metadata }) => [name, metadata.schema, metadata.kind]),
    );
    SCHEMA_KEY_CACHE.set(record, schemasKey);
  }
  return schemasKey;
}
