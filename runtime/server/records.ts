/**
 * Creates the registry record of a service from its definition, in Go Micro's format.
 *
 * @module
 */

import { IGNORES_TOKEN } from "./guard.ts";
import {
  type EndpointDefinition,
  pascalCase,
  type ServiceDefinition,
  type SubscriptionDefinition,
} from "../base/model/definition.ts";
import { GUARDS } from "../base/model/guard_description.ts";
import type { EndpointRecord, ServiceRecord, ValueRecord } from "../base/model/record/record.ts";
import { VALUE_LEVELS, valueRecordOf } from "../base/model/record/value_record.ts";
import { describeSchemas, jsonHash, schemaHash } from "../base/schema/description.ts";
import { describeGuards, ignoresToken } from "./internal/guards.ts";
import type { Intercepted } from "./internal/interceptor_needs.ts";

/** Most characters for the requests and responses in a record: registries refuse records above 64 KiB. */
const MAX_VALUES = 16_384;

/**
 * Returns the record of one node of a service. It describes the fields of requests and responses as Go Micro does. The
 * full schemas are available from `Debug.Describe` on the node.
 *
 * @param definition The service.
 * @param node The process that serves it, with the interceptors of all its services.
 *
 * @example
 * ```ts
 * recordOf(definition, { id: "2f1c", address: "127.0.0.1:8080", metadata: { muon: "muon.v1" } });
 * ```
 */
export function recordOf(
  definition: ServiceDefinition,
  node: Intercepted & {
    readonly id: string;
    readonly address: string;
    readonly metadata: Readonly<Record<string, string>>;
    /** Returns more metadata for a subscription. @default {none} */
    readonly ofSubscription?: (subscription: SubscriptionDefinition) => Readonly<Record<string, string>>;
  },
): ServiceRecord {
  return {
    name: definition.name,
    version: definition.version,
    metadata: definition.metadata,
    endpoints: [
      ...endpointRecords(definition, node),
      ...definition.subscriptions.map((subscription): EndpointRecord => ({
        name: `${definition.handler}.${pascalCase(subscription.member)}`,
        request: null,
        response: null,
        metadata: { subscriber: "true", topic: subscription.topic, ...node.ofSubscription?.(subscription) },
      })),
    ],
    nodes: [{
      id: `${definition.name}-${node.id}`,
      address: node.address,
      metadata: { ...definition.metadata, ...protocolOf(node.metadata.muon), ...node.metadata },
    }],
  };
}

/** Go Micro's clients treat a node without `protocol` in its metadata as one of their first generation. */
function protocolOf(muon: string | undefined): Readonly<Record<string, string>> {
  return muon?.split(",").includes("mucp") ? { protocol: "mucp" } : {};
}

function endpointRecords(service: ServiceDefinition, process: Intercepted): readonly EndpointRecord[] {
  const described = service.endpoints.map((endpoint) => ({
    endpoint,
    description: describeSchemas(endpoint),
  }));
  const valuesOf = (levels: number) =>
    described.map(({ endpoint: { name }, description: { input, output } }) => {
      const method = name.slice(name.indexOf(".") + 1);
      return {
        request: valueRecordOf(`${method}Request`, input ?? {}, levels),
        response: valueRecordOf(`${method}Response`, output ?? {}, levels),
      };
    });
  let levels = VALUE_LEVELS;
  let values = valuesOf(levels);
  while (levels > 0 && JSON.stringify(values).length > MAX_VALUES) values = valuesOf(--levels);
  return described.map(({ endpoint, description }, at) =>
    endpointRecord(endpoint, { service, process, schema: schemaHash(description) }, values[at]!)
  );
}

function endpointRecord(
  endpoint: EndpointDefinition,
  { service, process, schema }: {
    readonly service: ServiceDefinition;
    readonly process: Intercepted;
    readonly schema: string;
  },
  { request, response }: { readonly request: ValueRecord | null; readonly response: ValueRecord | null },
): EndpointRecord {
  const guards = describeGuards([process, service, endpoint]);
  // Short, because a record has a limit, and this hash only has to change with the guards.
  const ofGuards = guards.length > 0 && { [GUARDS]: jsonHash(guards).slice(-6) };
  return {
    name: endpoint.name,
    request,
    response,
    metadata: { ...endpointMetadata(endpoint, service, process), ...ofGuards, schema },
  };
}

/** Returns what the record of an endpoint says about how it is called. */
export function endpointMetadata(
  endpoint: EndpointDefinition,
  service: ServiceDefinition,
  process: Intercepted = {},
): EndpointRecord["metadata"] {
  const { kind, timeout } = endpoint;
  return {
    ...endpoint.metadata,
    member: endpoint.member,
    ...(kind === undefined ? {} : { kind }),
    ...(kind === undefined || kind === "unary" ? {} : { stream: "true" }),
    ...(endpoint.idempotent ? { idempotent: "true" } : {}),
    ...(endpoint.readOnly ? { readOnly: "true" } : {}),
    ...(endpoint.http === undefined ? {} : { http: endpoint.http }),
    ...(timeout === undefined ? {} : { timeout: String(timeout) }),
    ...(ignoresToken([process, service, endpoint]) ? { [IGNORES_TOKEN]: "true" } : {}),
  };
}
