/**
 * Fetches and caches the input and output types of services. They come from `Debug.Describe`, or from the registry
 * record if a node lacks that endpoint.
 *
 * @module
 */

import { directCallOptions } from "../../../os/shared/registered_nodes.ts";
import type { CommandLine } from "../../process/command_line.ts";
import { type Description, type EndpointRecord, MuonError, type ServiceRecord } from "../../../plugin.ts";
import { compareNaturally, methodNameOf, methodsOf } from "../../cli/services.ts";
import { typeText } from "../../cli/view/type.ts";
import { describeNodes } from "../../../web/gateway/describe_nodes.ts";
import { schemaOfValueRecord } from "../../../web/routing/value_schema.ts";
import type { MethodDetails, Schema, SubscriptionDetails, VersionDetails } from "./model.ts";
import { objectOrEmpty } from "../stats.ts";
import { withDescribedMethods } from "../../../web/gateway/unlisted_methods.ts";

/** How long a node has to respond, in ms. */
const DESCRIBE_TIMEOUT = 2_000;
/** The most service versions that are queried at the same time. */
const MAX_CONCURRENT_QUERIES = 8;

/** A cache of the input and output types of each service version. Each version is queried once. */
export class ServiceDescriptionCache {
  readonly #line: Pick<CommandLine, "mesh">;
  readonly #detailsByVersion = new Map<string, VersionDetails>();
  readonly #pendingVersions = new Set<string>();
  #records: readonly ServiceRecord[] = [];

  constructor(line: Pick<CommandLine, "mesh">) {
    this.#line = line;
  }

  /**
   * Updates the cache to the services that are registered: drops the versions that are gone, and starts to query the
   * new ones.
   */
  look(records: readonly ServiceRecord[]): void {
    const isUpToDate = this.#pendingVersions.size === 0 && this.#detailsByVersion.size >= records.length &&
      records.every((record, at) => record === this.#records[at]);
    if (isUpToDate) return;
    this.#records = records;
    const keys = new Set(records.map(versionKeyOf));
    for (const key of this.#detailsByVersion.keys()) if (!keys.has(key)) this.#detailsByVersion.delete(key);
    for (const record of records) {
      const key = versionKeyOf(record);
      if (
        this.#detailsByVersion.has(key) || this.#pendingVersions.has(key) ||
        this.#pendingVersions.size >= MAX_CONCURRENT_QUERIES
      ) continue;
      this.#pendingVersions.add(key);
      void this.#fetchDetails(record).then(({ details, isFinal }) => {
        if (isFinal) this.#detailsByVersion.set(key, details);
        this.#pendingVersions.delete(key);
      });
    }
  }

  /** Returns the details of all versions of a service, the newest last. An unknown service has none. */
  async of(name: string): Promise<readonly VersionDetails[]> {
    const records = this.#records.filter((record) => record.name === name)
      .sort((a, b) => compareNaturally(a.version, b.version));
    return await Promise.all(
      records.map(async (record) =>
        this.#detailsByVersion.get(versionKeyOf(record)) ?? (await this.#fetchDetails(record)).details
      ),
    );
  }

  /** Returns a cached subscription to a topic: from `service` if it is given, and otherwise from any service. */
  subscription(topic: string, service?: string): SubscriptionDetails | undefined {
    for (const record of this.#records) {
      if (service !== undefined && record.name !== service) continue;
      const foundSubscription = this.#detailsByVersion.get(versionKeyOf(record))?.subscriptions.find((each) =>
        each.topic === topic
      );
      if (foundSubscription !== undefined) return foundSubscription;
    }
    return undefined;
  }

  /**
   * Fetches the details of a service version. `isFinal` is false if a node did not respond, as during a restart. Such a
   * result is not cached, because it comes from the registry record, which has far less detail.
   */
  async #fetchDetails(
    record: ServiceRecord,
  ): Promise<{ readonly details: VersionDetails; readonly isFinal: boolean }> {
    const mesh = await this.#line.mesh();
    let isFinal = true;
    const { description } = await describeNodes(record, async ([node]) => {
      const options = { ...directCallOptions(node!), timeout: DESCRIBE_TIMEOUT };
      // Tolerate a failure, because Go Micro's nodes have no `Debug.Describe` endpoint.
      const describeResult = await mesh.call<Description>(record.name, "Debug.Describe", undefined, options)
        .catch(
          (thrown) => {
            const { status } = MuonError.from(thrown);
            if (status === "unavailable" || status === "deadline_exceeded") isFinal = false;
            return undefined;
          },
        );
      return Array.isArray(describeResult?.endpoints) ? describeResult : undefined;
    });
    const asObjectList = (value: unknown) => Array.isArray(value) ? value.map(objectOrEmpty) : [];
    const endpointDescriptions = asObjectList(description?.endpoints);
    const subscriptions = asObjectList(description?.subscriptions);
    const resourceNames = Array.isArray(description?.uses) ? description.uses.map(String) : [];
    const details = {
      version: record.version,
      methods: methodsOf([withDescribedMethods(record, description)]).map((method) =>
        detailsOf(method, endpointDescriptions.find(({ name }) => name === method.name))
      ),
      subscriptions: subscriptions.map(({ topic, queue = "", event }) => ({
        topic: String(topic),
        queue: String(queue),
        type: typeText(event),
      })),
      uses: resourceNames,
    };
    return { details, isFinal };
  }
}

/** Whether a method is declared read-only. */
export function isReadOnlyMethod({ metadata }: EndpointRecord): boolean {
  return metadata.readOnly === "true";
}

function detailsOf(method: EndpointRecord, endpointDescription: Schema | undefined): MethodDetails {
  const { name: endpoint, metadata: { kind, stream }, request, response } = method;
  const inputSchema = endpointDescription === undefined
    ? schemaOfValueRecord(request)
    : objectOrEmpty(endpointDescription.inputAsJson ?? endpointDescription.input);
  const isInputKnown = Object.keys(inputSchema).length > 0;
  return {
    endpoint,
    member: methodNameOf(method),
    kind: kind ?? (stream === "true" ? "server" : "unary"),
    description: typeof endpointDescription?.description === "string" ? endpointDescription.description : "",
    reads: isReadOnlyMethod(method),
    input: isInputKnown ? inputSchema : null,
    needsInput: isInputKnown && endpointDescription?.inputOptional !== true,
    takes: typeText(inputSchema),
    returns: typeText(
      endpointDescription === undefined ? schemaOfValueRecord(response) : endpointDescription.output,
    ),
  };
}

/**
 * The key has the node that is asked, because while two nodes of one version overlap, the old node may respond for the
 * schemas of the new one.
 */
function versionKeyOf({ name, version, endpoints, nodes }: ServiceRecord): string {
  return `${name} ${version} ${nodes[0]?.id} ${endpoints.map(({ metadata }) => metadata.schema).join()}`;
}
