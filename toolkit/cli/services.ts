/**
 * Looks up services, methods and nodes in the registry for commands, and builds the error messages for those that are
 * missing.
 *
 * @module
 */

import { mayRunElsewhere } from "../../runtime/base/system/namespace.ts";
import { endpointOf } from "../../runtime/base/model/definition.ts";
import { BROKER_SERVICE } from "../../runtime/base/model/record/record.ts";
import { nearest } from "../../runtime/base/util/suggest.ts";
import type { CommandLine } from "../process/command_line.ts";
import type { EndpointRecord, Node, Registry, ServiceRecord } from "../../plugin.ts";
import { CommandError, wrongUse } from "./command.ts";
import { hasProtocol, isDatabase, UNLISTED } from "../../runtime/base/model/record/foreign_nodes.ts";

/** A service with its registry records, one for each version. */
export interface KnownService {
  /** The service's name. */
  readonly name: string;
  /** The service's records, sorted by version. */
  readonly records: readonly ServiceRecord[];
}

/**
 * Returns all services, sorted by name. The subscriptions of the `http` broker, which are also in the registry, are
 * left out.
 */
export async function allServices(registry: Registry, signal?: AbortSignal): Promise<KnownService[]> {
  // Use the first `sync` event of a watch, because it has all records, which a registry reads in one step.
  for await (const event of registry.watch({ signal })) {
    if (event.type !== "sync") continue;
    // If the registry is unreachable, do a lookup to get an error with the reason. A watch would only keep waiting.
    if (event.services.length === 0 && registry.away) await registry.listServices({ signal });
    const recordsByName = Map.groupBy(event.services, ({ name }) => name);
    return [...recordsByName]
      .filter(([name]) => name !== BROKER_SERVICE)
      .map(([name, records]) => ({
        name,
        records: records.toSorted((a, b) => compareNaturally(a.version, b.version)),
      }))
      .sort((a, b) => compareNaturally(a.name, b.name));
  }
  signal?.throwIfAborted();
  throw new CommandError(`The ${registryLabelOf(registry)} does not respond`, {
    next: "muon doctor",
    status: "unavailable",
  });
}

/** Returns the records of {@link allServices}, sorted by name and version. */
export async function allServiceRecords(registry: Registry, signal?: AbortSignal): Promise<ServiceRecord[]> {
  return (await allServices(registry, signal)).flatMap(({ records }) => records);
}

/**
 * Returns the records of a service, sorted by version.
 *
 * @throws {CommandError} If the service has no record. The error suggests the most similar name.
 */
export async function findService(
  registry: Registry,
  serviceName: string,
  signal?: AbortSignal,
): Promise<readonly ServiceRecord[]> {
  const records = await registry.getService(serviceName, { signal });
  if (records.length > 0) return records.toSorted((a, b) => compareNaturally(a.version, b.version));
  const unreadableRecordMessage = unreadableRecordText(registry, serviceName);
  if (unreadableRecordMessage !== undefined) {
    throw new CommandError(unreadableRecordMessage, { next: "muon doctor" });
  }
  const missingReason = registry.whyMissing?.(serviceName);
  const errorMessage = `No node of service "${serviceName}" is known to the ${registryLabelOf(registry)}${
    missingReason ? `. ${missingReason}` : ""
  }`;
  // Suggest no similar name for a read-only registry, which may be unable to list its services.
  if (registry.readOnly) {
    throw new CommandError(errorMessage, { next: `check that it is listed in ${registry.address}` });
  }
  const serviceNames = (await allServices(registry, signal)).map((service) => service.name);
  const suggestedName = serviceNames.find((candidate) => candidate.endsWith(`.${serviceName}`)) ??
    // gRPC names a service with its handler: acme.shop.v1.Shop.
    serviceNames.findLast((candidate) =>
      serviceName.startsWith(`${candidate}.`) && /^[A-Z]/.test(serviceName.slice(candidate.length + 1))
    ) ??
    nearest(serviceName, serviceNames);
  if (suggestedName !== undefined) {
    throw new CommandError(`${errorMessage}. Did you mean ${suggestedName}?`, { next: "muon list" });
  }
  throw new CommandError(serviceNames.length === 0 ? `${errorMessage}, which is empty` : errorMessage, {
    next: serviceNames.length === 0
      ? `start the service, or name the registry that it uses: --registry, --registry_address${
        await mayRunElsewhere(registry) ? ", --namespace" : ""
      }`
      : "muon list",
  });
}

/**
 * Describes a record that the registry's last read skipped because its format is too new. Returns `undefined` if there
 * is none.
 */
export function unreadableRecordText(
  registry: Pick<Registry, "unreadable">,
  serviceName?: string,
): string | undefined {
  const recordLabel = registry.unreadable?.(serviceName);
  return recordLabel && `Cannot read the registry record ${recordLabel}`;
}

/**
 * Returns the records that a command acts on: those of the service in its arguments, or else those of all services that
 * can be called.
 */
export async function selectedServiceRecordsOf(
  commandLine: CommandLine,
  signal: AbortSignal,
): Promise<readonly ServiceRecord[]> {
  const [serviceName, unexpectedArgument] = withoutLeadingWord(commandLine.words, "service");
  if (unexpectedArgument !== undefined) {
    throw wrongUse(
      `Expected one service, but also got ${unexpectedArgument}`,
      "name one service, or none for all",
    );
  }
  const registry = await commandLine.registry();
  if (serviceName === undefined) {
    return (await allServiceRecords(registry, signal)).filter(hasProtocol);
  }
  const records = await findService(registry, serviceName, signal);
  if (!records.some(isDatabase)) return records;
  throw new CommandError(`${serviceName} is a database, not a service`, { next: `muon get ${serviceName}` });
}

/** Returns the message that a command prints instead of an empty table. */
export function emptyRegistryText(registry: Registry): string {
  return `Nothing is registered in the ${registryLabelOf(registry)}.\n`;
}

/** Returns the name of a registry for messages, such as `file registry`. */
export function registryLabelOf({ name, namespace }: Pick<Registry, "name" | "namespace">): string {
  return `${name} registry${namespace === undefined ? "" : ` of the namespace "${namespace}"`}`;
}

/**
 * Removes an optional first word from the arguments. Go Micro writes `get service greeter` where muon writes `get
 * greeter`.
 */
export function withoutLeadingWord(
  positionalArgs: readonly string[],
  leadingWord: string,
): readonly string[] {
  return positionalArgs.length > 1 && positionalArgs[0] === leadingWord
    ? positionalArgs.slice(1)
    : positionalArgs;
}

/** Returns the endpoints that can be called. The subscriptions, which a record also lists as endpoints, are left out. */
export function methodsOf(records: readonly ServiceRecord[]): readonly EndpointRecord[] {
  const endpointByName = new Map<string, EndpointRecord>();
  for (const { endpoints } of records) {
    for (const endpoint of endpoints) {
      if (endpoint.metadata.subscriber !== "true") endpointByName.set(endpoint.name, endpoint);
    }
  }
  return [...endpointByName.values()];
}

/** Returns the name that commands use for a method, such as `hello`. */
export function methodNameOf({ name, metadata }: EndpointRecord): string {
  return metadata.member ?? name;
}

/**
 * Finds the endpoint that a user means: by member name (`hello`), by endpoint name (`Greeter.Hello`), or by the last
 * part of the endpoint name.
 *
 * @returns `undefined` for an endpoint that no record lists, but that may still exist, such as `Debug.Stats`.
 * @throws {CommandError} If there is no such method. The error lists the existing methods.
 */
export function findMethod(
  records: readonly ServiceRecord[],
  typedMethodName: string,
): EndpointRecord | undefined {
  const methods = methodsOf(records);
  const lowerCaseMethodName = typedMethodName.toLowerCase();
  const methodsMatchingLastPart = methods.filter(({ name }) =>
    name.slice(name.indexOf(".") + 1).toLowerCase() === lowerCaseMethodName
  );
  // Accept a match by the last part only if it is unique, because two handlers of a service may have methods of the
  // same name.
  const matchedEndpoint =
    methods.find((method) => methodNameOf(method) === typedMethodName || method.name === typedMethodName) ??
      (methodsMatchingLastPart.length === 1 ? methodsMatchingLastPart[0] : undefined);
  if (matchedEndpoint !== undefined) return matchedEndpoint;
  const unlistedEndpoint = methods.length === 0
    ? unlistedEndpointOf(records[0]!, typedMethodName)
    : undefined;
  if (unlistedEndpoint !== undefined) return unlistedEndpoint;
  if (/^[^.\s]+\.[^.\s]+$/.test(typedMethodName)) return undefined;
  throw noSuchMethodError(records, typedMethodName);
}

/** Returns the error for a method that no record lists. The error suggests the most similar method. */
export function noSuchMethodError(records: readonly ServiceRecord[], typedMethodName: string): CommandError {
  const { name: serviceName } = records[0]!;
  const methodNames = methodsOf(records).map(methodNameOf);
  const suggestedName = nearest(methodNameOfEndpoint(typedMethodName), methodNames);
  return new CommandError(
    `${serviceName} has no method ${typedMethodName}; ${
      methodNames.length === 0 ? "its record names none" : `it has ${methodNames.join(", ")}`
    }${suggestedName === undefined ? "" : `. Did you mean ${suggestedName}?`}`,
    {
      next: methodNames.length === 0
        ? `name its endpoint: muon call ${serviceName} Handler.Method`
        : `muon get ${serviceName}`,
    },
  );
}

/** Builds an endpoint record for a method of a program that was registered without a list of its methods. */
function unlistedEndpointOf(
  { name: serviceName, nodes }: ServiceRecord,
  typedMethodName: string,
): EndpointRecord | undefined {
  const isPlainMethodName = /^\w+$/.test(typedMethodName) &&
    nodes.some(({ metadata }) => metadata.muon === "connect");
  if (!isPlainMethodName && !/^\w+\.\w+$/.test(typedMethodName)) return undefined;
  const endpointName = isPlainMethodName ? endpointOf(serviceName, typedMethodName) : typedMethodName;
  return {
    name: endpointName,
    request: null,
    response: null,
    metadata: { member: methodNameOfEndpoint(endpointName) },
  };
}

/** Returns the usual name of an endpoint on a typed client: `hello` for `Greeter.Hello`. */
export function methodNameOfEndpoint(endpoint: string): string {
  return endpoint.slice(endpoint.indexOf(".") + 1).replace(
    /^[A-Z](?![A-Z])/,
    (letter) => letter.toLowerCase(),
  );
}

/**
 * Keys of node metadata that are not shown as labels, because other columns show them, or because they mean nothing to
 * people.
 */
const HIDDEN_METADATA_KEYS = new Set([
  "muon",
  "protocol",
  "server",
  "transport",
  "broker",
  "registry",
  "secure",
  "muon_event_schemas",
  "muon_local_store",
  "muon_realm",
  "sidecar",
]);

/** Returns a node's labels: its metadata, without what muon and Go Micro write, and without what its record says too. */
export function labelsOf(record: ServiceRecord, node: Node): [key: string, value: string][] {
  return Object.entries(node.metadata).filter(([key, value]) =>
    !HIDDEN_METADATA_KEYS.has(key) && record.metadata[key] !== value
  );
}

/** The minimum length of a node's short id. Short ids get longer if that is needed to tell the nodes apart. */
const MIN_SHORT_ID_LENGTH = 8;

/**
 * Returns the short id under which tables show each node: its id without the service's name, truncated as far as the
 * ids stay unique.
 */
export function shortNodeIdsOf(records: readonly ServiceRecord[]): ReadonlyMap<Node, string> {
  const unprefixedIdByNode = new Map<Node, string>();
  // Keep the full ids of other programs' nodes: they are names and addresses, which truncation would garble.
  const nodesWithFullId = new Set(
    records.flatMap(({ metadata, nodes }) => metadata[UNLISTED] === "true" ? nodes : []),
  );
  for (const { name, nodes } of records) {
    for (const node of nodes) {
      if (!nodesWithFullId.has(node)) unprefixedIdByNode.set(node, idWithoutService(name, node));
    }
  }
  const distinctIds = [...new Set(unprefixedIdByNode.values())];
  let shortIdLength = MIN_SHORT_ID_LENGTH;
  while (new Set(distinctIds.map((id) => id.slice(0, shortIdLength))).size < distinctIds.length) {
    shortIdLength++;
  }
  return new Map(
    records.flatMap(({ nodes }) => nodes).map((
      node,
    ) => [node, unprefixedIdByNode.get(node)?.slice(0, shortIdLength) ?? node.id]),
  );
}

/**
 * Finds the node that a user means: by the beginning of its id, or by its address.
 *
 * @throws {CommandError} If no node matches, or more than one.
 */
export function findNode(records: readonly ServiceRecord[], nodeIdOrAddress: string): Node {
  const { name: serviceName } = records[0]!;
  const nodes = records.flatMap((record) => record.nodes);
  const matchingNodes = nodes.filter((node) =>
    node.address === nodeIdOrAddress || node.id === nodeIdOrAddress || node.id.startsWith(nodeIdOrAddress) ||
    idWithoutService(serviceName, node).startsWith(nodeIdOrAddress)
  );
  if (matchingNodes.length === 1) return matchingNodes[0]!;
  const shortIdByNode = shortNodeIdsOf(records);
  const shortIdListTextOf = (listedNodes: readonly Node[]) =>
    listedNodes.map((node) => shortIdByNode.get(node)).join(", ");
  throw matchingNodes.length === 0
    ? new CommandError(`${serviceName} has no node ${nodeIdOrAddress}; it has ${shortIdListTextOf(nodes)}`, {
      next: `muon get ${serviceName}`,
    })
    : wrongUse(
      `${matchingNodes.length} nodes of ${serviceName} begin with ${nodeIdOrAddress}: ${
        shortIdListTextOf(matchingNodes)
      }`,
      "write more of the id",
    );
}

function idWithoutService(serviceName: string, { id }: Node): string {
  return id.startsWith(`${serviceName}-`) ? id.slice(serviceName.length + 1) : id;
}

/** Compares names or versions, so that `1.10` comes after `1.9`. */
export function compareNaturally(a: string, b: string): number {
  return a.localeCompare(b, "en", { numeric: true });
}
