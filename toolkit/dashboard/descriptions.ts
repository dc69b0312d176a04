/**
 * What services take and return: from `Debug.Describe`, or, where a node has none, from its record.
 *
 * @module
 */

import type { CommandLine } from "../process/command_line.ts";
import { type Description, type EndpointRecord, MuonError, type ServiceRecord } from "../../plugin.ts";
import { memberOf, methodsOf } from "../cli/services.ts";
import { typeText } from "../cli/view/type.ts";
import { describeNodes } from "../../web/gateway/describe_nodes.ts";
import { schemaOf } from "../../web/routing/value_schema.ts";
import type { MethodDetails, Schema, SubscriptionDetails, VersionDetails } from "./model.ts";
import { fields } from "./stats.ts";
import { callTo } from "./targets.ts";
import { withMethods } from "../../web/gateway/unlisted_methods.ts";

/** How long a node has to respond, in ms. */
const PATIENCE = 2_000;
/** Versions that are asked at a time. */
const AT_ONCE = 8;

/** Asks each version of a service once what it takes and returns. */
export class Descriptions {
  readonly #line: Pick<CommandLine, "mesh">;
  readonly #known = new Map<string, VersionDetails>();
  readonly #asked = new Set<string>();
  #records: readonly ServiceRecord[] = [];

  constructor(line: Pick<CommandLine, "mesh">) {
    this.#line = line;
  }

  /** Takes note of the services there are, and asks the new ones. */
  look(records: readonly ServiceRecord[]): void {
    const isKnown = this.#asked.size === 0 && this.#known.size >= records.length &&
      records.every((record, at) => record === this.#records[at]);
    if (isKnown) return;
    this.#records = records;
    const keys = new Set(records.map(keyOf));
    for (const key of this.#known.keys()) if (!keys.has(key)) this.#known.delete(key);
    for (const record of records) {
      const key = keyOf(record);
      if (this.#known.has(key) || this.#asked.has(key) || this.#asked.size >= AT_ONCE) continue;
      this.#asked.add(key);
      void this.#ask(record).then(({ details, isFinal }) => {
        if (isFinal) this.#known.set(key, details);
        this.#asked.delete(key);
      });
    }
  }

  /** All versions of a service; none if it is not there. */
  async of(name: string): Promise<readonly VersionDetails[]> {
    const records = this.#records.filter((record) => record.name === name);
    return await Promise.all(
      records.map(async (record) => this.#known.get(keyOf(record)) ?? (await this.#ask(record)).details),
    );
  }

  /** A subscription to a topic, of this service or of any. */
  subscription(topic: string, service?: string): SubscriptionDetails | undefined {
    for (const record of this.#records) {
      if (service !== undefined && record.name !== service) continue;
      const found = this.#known.get(keyOf(record))?.subscriptions.find((each) => each.topic === topic);
      if (found !== undefined) return found;
    }
    return undefined;
  }

  /** `isFinal` is false if a node did not respond, as while it restarts. The record says much less than the node. */
  async #ask(
    record: ServiceRecord,
  ): Promise<{ readonly details: VersionDetails; readonly isFinal: boolean }> {
    const mesh = await this.#line.mesh();
    let isFinal = true;
    const { description } = await describeNodes(record, async ([node]) => {
      const options = { ...callTo(node!), timeout: PATIENCE };
      // Go Micro's nodes have no such endpoint.
      const found = await mesh.call<Description>(record.name, "Debug.Describe", undefined, options).catch(
        (thrown) => {
          const { status } = MuonError.from(thrown);
          if (status === "unavailable" || status === "deadline_exceeded") isFinal = false;
          return undefined;
        },
      );
      return Array.isArray(found?.endpoints) ? found : undefined;
    });
    const list = (value: unknown) => Array.isArray(value) ? value.map(fields) : [];
    const described = list(description?.endpoints);
    const subscriptions = list(description?.subscriptions);
    const uses = Array.isArray(description?.uses) ? description.uses.map(String) : [];
    const details = {
      version: record.version,
      methods: methodsOf([withMethods(record, description)]).map((method) =>
        detailsOf(method, described.find(({ name }) => name === method.name))
      ),
      subscriptions: subscriptions.map(({ topic, queue = "", event }) => ({
        topic: String(topic),
        queue: String(queue),
        type: typeText(event),
      })),
      uses,
    };
    return { details, isFinal };
  }
}

/** Whether a method changes nothing. */
export function reads({ metadata }: EndpointRecord): boolean {
  return metadata.readOnly === "true";
}

function detailsOf(method: EndpointRecord, described: Schema | undefined): MethodDetails {
  const { name: endpoint, metadata: { kind, stream }, request, response } = method;
  const input = described === undefined ? schemaOf(request) : fields(described.input);
  return {
    endpoint,
    member: memberOf(method),
    kind: kind ?? (stream === "true" ? "server" : "unary"),
    description: typeof described?.description === "string" ? described.description : "",
    reads: reads(method),
    input: Object.keys(input).length === 0 ? null : input,
    takes: typeText(input),
    returns: typeText(described === undefined ? schemaOf(response) : described.output),
  };
}

function keyOf({ name, version, endpoints, nodes }: ServiceRecord): string {
  return `${name} ${version} ${nodes.length > 0} ${endpoints.map(({ metadata }) => metadata.schema).join()}`;
}
