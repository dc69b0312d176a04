/**
 * Looks up services, methods and nodes in the registry for commands, and builds the error messages for those that are
 * missing.
 *
 * @module
 */

import { mayRunElsewhere } from "../../runtime/system/namespace.ts";
import { endpointOf } from "../../runtime/model/definition.ts";
import { BROKER_SERVICE } from "../../runtime/model/record/record.ts";
import { nearest } from "../../runtime/util/suggest.ts";
import type { CommandLine } from "../process/command_line.ts";
import type { EndpointRecord, Node, Registry, ServiceRecord } from "../../plugin.ts";
import { CommandError, wrongUse } from "./command.ts";
import { hasProtocol, isDatabase, UNLISTED } from "../../runtime/model/record/foreign_nodes.ts";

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

/**
 * Returns the records of a service, sorted by version.
 *
 * @throws {CommandError} If the service has no record. The error suggests the most similar name.
 */
export async function findService(
  registry: Registry,
  name: string,
  signal?: AbortSignal,
): Promise<readonly ServiceRecord[]> {
  const records = await registry.getService(name, { signal });
  if (records.length > 0) return records.toSorted((a, b) => compareNaturally(a.version, b.version));
  const unreadableText = unreadableRecordText(registry, name);
  if (unreadableText !== undefined) throw new CommandError(unreadableText, { next: "muon doctor" });
  const missingReason = registry.whyMissing?.(name);
  const detail = `No node of service "${name}" is known to the ${registryLabelOf(registry)}${
    missingReason ? `. ${missingReason}` : ""
  }`;
  // Suggest no similar name for a read-only registry, which may be unable to list its services.
  if (registry.readOnly) {
    throw new CommandError(detail, { next: `check that it is listed in ${registry.address}` });
  }
  const serviceNames = (await allServices(registry, signal)).map((service) => service.name);
  const suggestion = serviceNames.find((candidate) => candidate.endsWith(`.${name}`)) ??
    // gRPC names a service with its handler: acme.shop.v1.Shop.
    serviceNames.findLast((candidate) =>
      name.startsWith(`${candidate}.`) && /^[A-Z]/.test(name.slice(candidate.length + 1))
    ) ??
    nearest(name, serviceNames);
  if (suggestion !== undefined) {
    throw new CommandError(`${detail}. Did you mean ${suggestion}?`, { next: "muon list" });
  }
  throw new CommandError(serviceNames.length === 0 ? `${detail}, which is empty` : detail, {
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
  service?: string,
): string | undefined {
  const recordLabel = registry.unreadable?.(service);
  return recordLabel && `Cannot read the registry record ${recordLabel}`;
}

/**
 * Returns the records that a command acts on: those of the service in its arguments, or else those of all services that
 * can be called.
 */
export async function servicesOf(line: CommandLine, signal: AbortSignal): Promise<readonly ServiceRecord[]> {
  const [name, unexpectedWord] = withoutLeadingWord(line.words, "service");
  if (unexpectedWord !== undefined) {
    throw wrongUse(
      `Expected one service, but also got ${unexpectedWord}`,
      "name one service, or none for all",
    );
  }
  const registry = await line.registry();
  if (name === undefined) {
    return (await allServices(registry, signal)).flatMap(({ records }) => records).filter(hasProtocol);
  }
  const records = await findService(registry, name, signal);
  if (!records.some(isDatabase)) return records;
  throw new CommandError(`${name} is a database, not a service`, { next: `muon get ${name}` });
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
export function withoutLeadingWord(words: readonly string[], word: string): readonly string[] {
  return words.length > 1 && words[0] === word ? words.slice(1) : words;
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
export function memberOf({ name, metadata }: EndpointRecord): string {
  return metadata.member ?? name;
}

/**
 * Finds the endpoint that a user means: by member name (`hello`), by endpoint name (`Greeter.Hello`), or by the last
 * part of the endpoint name.
 *
 * @returns `undefined` for an endpoint that no record lists, but that may still exist, such as `Debug.Stats`.
 * @throws {CommandError} If there is no such method. The error lists the existing methods.
 */
export function findMethod(records: readonly ServiceRecord[], word: string): EndpointRecord | undefined {
  const methods = methodsOf(records);
  const lowerCaseWord = word.toLowerCase();
  const methodsMatchingLastPart = methods.filter(({ name }) =>
    name.slice(name.indexOf(".") + 1).toLowerCase() === lowerCaseWord
  );
  // Accept a match by the last part only if it is unique, because two handlers of a service may have methods of the
  // same name.
  const match = methods.find((method) => memberOf(method) === word || method.name === word) ??
    (methodsMatchingLastPart.length === 1 ? methodsMatchingLastPart[0] : undefined);
  if (match !== undefined) return match;
  const unlistedEndpoint = methods.length === 0 ? unlistedMethod(records[0]!, word) : undefined;
  if (unlistedEndpoint !== undefined) return unlistedEndpoint;
  if (/^[^.\s]+\.[^.\s]+$/.test(word)) return undefined;
  throw noSuchMethod(records, word);
}

/** Returns the error for a method that no record lists. The error suggests the most similar method. */
export function noSuchMethod(records: readonly ServiceRecord[], word: string): CommandError {
  const { name } = records[0]!;
  const memberNames = methodsOf(records).map(memberOf);
  const suggestion = nearest(memberOfEndpoint(word), memberNames);
  return new CommandError(
    `${name} has no method ${word}; ${
      memberNames.length === 0 ? "its record names none" : `it has ${memberNames.join(", ")}`
    }${suggestion === undefined ? "" : `. Did you mean ${suggestion}?`}`,
    {
      next: memberNames.length === 0
        ? `name its endpoint: muon call ${name} Handler.Method`
        : `muon get ${name}`,
    },
  );
}

/** Builds an endpoint record for a method of a program that was registered without a list of its methods. */
function unlistedMethod({ name: service, nodes }: ServiceRecord, word: string): EndpointRecord | undefined {
  const isMemberName = /^\w+$/.test(word) && nodes.some(({ metadata }) => metadata.muon === "connect");
  if (!isMemberName && !/^\w+\.\w+$/.test(word)) return undefined;
  const endpointName = isMemberName ? endpointOf(service, word) : word;
  return {
    name: endpointName,
    request: null,
    response: null,
    metadata: { member: memberOfEndpoint(endpointName) },
  };
}

/** Returns the usual name of an endpoint on a typed client: `hello` for `Greeter.Hello`. */
export function memberOfEndpoint(endpoint: string): string {
  return endpoint.slice(endpoint.indexOf(".") + 1).replace(
    /^[A-Z](?![A-Z])/,
    (letter) => letter.toLowerCase(),
  );
}

/** The minimum length of a node's short id. Short ids get longer if that is needed to tell the nodes apart. */
const MIN_SHORT_ID_LENGTH = 8;

/**
 * Returns the short id under which tables show each node: its id without the service's name, truncated as far as the
 * ids stay unique.
 */
export function shortIds(records: readonly ServiceRecord[]): ReadonlyMap<Node, string> {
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
export function findNode(records: readonly ServiceRecord[], word: string): Node {
  const { name } = records[0]!;
  const nodes = records.flatMap((record) => record.nodes);
  const matchingNodes = nodes.filter((node) =>
    node.address === word || node.id === word || node.id.startsWith(word) ||
    idWithoutService(name, node).startsWith(word)
  );
  if (matchingNodes.length === 1) return matchingNodes[0]!;
  const shortIdByNode = shortIds(records);
  const idListOf = (listedNodes: readonly Node[]) =>
    listedNodes.map((node) => shortIdByNode.get(node)).join(", ");
  throw matchingNodes.length === 0
    ? new CommandError(`${name} has no node ${word}; it has ${idListOf(nodes)}`, { next: `muon get ${name}` })
    : wrongUse(
      `${matchingNodes.length} nodes of ${name} begin with ${word}: ${idListOf(matchingNodes)}`,
      "write more of the id",
    );
}

function idWithoutService(service: string, { id }: Node): string {
  return id.startsWith(`${service}-`) ? id.slice(service.length + 1) : id;
}

function compareNaturally(a: string, b: string): number {
  return a.localeCompare(b, "en", { numeric: true });
}
