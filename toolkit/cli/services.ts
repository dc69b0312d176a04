/**
 * What commands read from the registry, and what they say where it is not there.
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

/** A service with its records, one a version. */
export interface KnownService {
  /** Its name. */
  readonly name: string;
  /** Its versions. */
  readonly records: readonly ServiceRecord[];
}

/** Every service, by name. The http broker's subscriptions are in the registry, too, and are left out. */
export async function allServices(registry: Registry, signal?: AbortSignal): Promise<KnownService[]> {
  // The first event has all records, which a registry reads at once.
  for await (const event of registry.watch({ signal })) {
    if (event.type !== "sync") continue;
    // A watch continues while the registry is away. A lookup fails, and says why.
    if (event.services.length === 0 && registry.away) await registry.listServices({ signal });
    const byName = Map.groupBy(event.services, ({ name }) => name);
    return [...byName]
      .filter(([name]) => name !== BROKER_SERVICE)
      .map(([name, records]) => ({ name, records: records.toSorted((a, b) => order(a.version, b.version)) }))
      .sort((a, b) => order(a.name, b.name));
  }
  signal?.throwIfAborted();
  throw new CommandError(`The ${placeOf(registry)} does not respond`, {
    next: "muon doctor",
    status: "unavailable",
  });
}

/**
 * The records of a service.
 *
 * @throws {CommandError} If there is none; it suggests the nearest name.
 */
export async function findService(
  registry: Registry,
  name: string,
  signal?: AbortSignal,
): Promise<readonly ServiceRecord[]> {
  const records = await registry.getService(name, { signal });
  if (records.length > 0) return records.toSorted((a, b) => order(a.version, b.version));
  const unreadable = unreadableIn(registry, name);
  if (unreadable !== undefined) throw new CommandError(unreadable, { next: "muon doctor" });
  const why = registry.whyMissing?.(name);
  const detail = `No node of service "${name}" is known to the ${placeOf(registry)}${why ? `. ${why}` : ""}`;
  // It may be unable to list its services.
  if (registry.readOnly) {
    throw new CommandError(detail, { next: `check that it is listed in ${registry.address}` });
  }
  const names = (await allServices(registry, signal)).map((service) => service.name);
  const meant = names.find((each) => each.endsWith(`.${name}`)) ??
    // gRPC names a service with its handler: acme.shop.v1.Shop.
    names.findLast((each) => name.startsWith(`${each}.`) && /^[A-Z]/.test(name.slice(each.length + 1))) ??
    nearest(name, names);
  if (meant !== undefined) throw new CommandError(`${detail}. Did you mean ${meant}?`, { next: "muon list" });
  throw new CommandError(names.length === 0 ? `${detail}, which is empty` : detail, {
    next: names.length === 0
      ? `start the service, or name the registry that it uses: --registry, --registry_address${
        await mayRunElsewhere(registry) ? ", --namespace" : ""
      }`
      : "muon list",
  });
}

/** Describes a record that the last read skipped for its newer format; `undefined` if there is none. */
export function unreadableIn(registry: Pick<Registry, "unreadable">, service?: string): string | undefined {
  const record = registry.unreadable?.(service);
  return record && `Cannot read the registry record ${record}`;
}

/** The services that a command is about: the one that is named, or all that can be called. */
export async function servicesOf(line: CommandLine, signal: AbortSignal): Promise<readonly ServiceRecord[]> {
  const [name, extra] = withoutWord(line.words, "service");
  if (extra !== undefined) {
    throw wrongUse(`Expected one service, but also got ${extra}`, "name one service, or none for all");
  }
  const registry = await line.registry();
  if (name === undefined) {
    return (await allServices(registry, signal)).flatMap(({ records }) => records).filter(hasProtocol);
  }
  const records = await findService(registry, name, signal);
  if (!records.some(isDatabase)) return records;
  throw new CommandError(`${name} is a database, not a service`, { next: `muon get ${name}` });
}

/** Returns what a command prints instead of an empty table. */
export function nothingIn(registry: Registry): string {
  return `Nothing is registered in the ${placeOf(registry)}.\n`;
}

/** A registry for messages: `file registry`. */
export function placeOf({ name, namespace }: Pick<Registry, "name" | "namespace">): string {
  return `${name} registry${namespace === undefined ? "" : ` of the namespace "${namespace}"`}`;
}

/** Go Micro writes `get service greeter` where muon writes `get greeter`. */
export function withoutWord(words: readonly string[], word: string): readonly string[] {
  return words.length > 1 && words[0] === word ? words.slice(1) : words;
}

/** The endpoints that can be called; a record has subscriptions, too. */
export function methodsOf(records: readonly ServiceRecord[]): readonly EndpointRecord[] {
  const byName = new Map<string, EndpointRecord>();
  for (const { endpoints } of records) {
    for (const endpoint of endpoints) {
      if (endpoint.metadata.subscriber !== "true") byName.set(endpoint.name, endpoint);
    }
  }
  return [...byName.values()];
}

/** What a method is called in a command: `hello`. */
export function memberOf({ name, metadata }: EndpointRecord): string {
  return metadata.member ?? name;
}

/**
 * The endpoint that somebody means: by member (`hello`), by endpoint (`Greeter.Hello`), or by the endpoint's last part.
 *
 * @returns `undefined` for an endpoint that no record has and that may be there all the same, as `Debug.Stats`.
 * @throws {CommandError} That names the methods there are.
 */
export function findMethod(records: readonly ServiceRecord[], word: string): EndpointRecord | undefined {
  const methods = methodsOf(records);
  const lower = word.toLowerCase();
  const byLastPart = methods.filter(({ name }) => name.slice(name.indexOf(".") + 1).toLowerCase() === lower);
  // Two handlers of a service may have a method of the same name.
  const found = methods.find((method) => memberOf(method) === word || method.name === word) ??
    (byLastPart.length === 1 ? byLastPart[0] : undefined);
  if (found !== undefined) return found;
  const unlisted = methods.length === 0 ? unlistedMethod(records[0]!, word) : undefined;
  if (unlisted !== undefined) return unlisted;
  if (/^[^.\s]+\.[^.\s]+$/.test(word)) return undefined;
  throw noSuchMethod(records, word);
}

/** Returns the error for a method that no record has. It suggests the nearest one. */
export function noSuchMethod(records: readonly ServiceRecord[], word: string): CommandError {
  const { name } = records[0]!;
  const members = methodsOf(records).map(memberOf);
  const meant = nearest(memberOfEndpoint(word), members);
  return new CommandError(
    `${name} has no method ${word}; ${
      members.length === 0 ? "its record names none" : `it has ${members.join(", ")}`
    }${meant === undefined ? "" : `. Did you mean ${meant}?`}`,
    {
      next: members.length === 0 ? `name its endpoint: muon call ${name} Handler.Method` : `muon get ${name}`,
    },
  );
}

/** A method of a program that was registered without a list of its methods. */
function unlistedMethod({ name: service, nodes }: ServiceRecord, word: string): EndpointRecord | undefined {
  const isMember = /^\w+$/.test(word) && nodes.some(({ metadata }) => metadata.muon === "connect");
  if (!isMember && !/^\w+\.\w+$/.test(word)) return undefined;
  const name = isMember ? endpointOf(service, word) : word;
  return { name, request: null, response: null, metadata: { member: memberOfEndpoint(name) } };
}

/** The usual name of an endpoint on a typed client: `hello` for `Greeter.Hello`. */
export function memberOfEndpoint(endpoint: string): string {
  return endpoint.slice(endpoint.indexOf(".") + 1).replace(
    /^[A-Z](?![A-Z])/,
    (letter) => letter.toLowerCase(),
  );
}

/** Characters of an id that are shown, where they tell the nodes apart. */
const SHORT = 8;

/** How nodes are called in tables: their ids without the service's name, cut as far as that stays clear. */
export function shortIds(records: readonly ServiceRecord[]): ReadonlyMap<Node, string> {
  const bare = new Map<Node, string>();
  // The ids of other programs' nodes are names and addresses, which a cut would garble.
  const whole = new Set(records.flatMap(({ metadata, nodes }) => metadata[UNLISTED] === "true" ? nodes : []));
  for (const { name, nodes } of records) {
    for (const node of nodes) if (!whole.has(node)) bare.set(node, bareId(name, node));
  }
  const ids = [...new Set(bare.values())];
  let length = SHORT;
  while (new Set(ids.map((id) => id.slice(0, length))).size < ids.length) length++;
  return new Map(
    records.flatMap(({ nodes }) => nodes).map((node) => [node, bare.get(node)?.slice(0, length) ?? node.id]),
  );
}

/**
 * The node that somebody means: by the beginning of its id, or by its address.
 *
 * @throws {CommandError} If there is none, or more than one.
 */
export function findNode(records: readonly ServiceRecord[], word: string): Node {
  const { name } = records[0]!;
  const nodes = records.flatMap((record) => record.nodes);
  const found = nodes.filter((node) =>
    node.address === word || node.id === word || node.id.startsWith(word) ||
    bareId(name, node).startsWith(word)
  );
  if (found.length === 1) return found[0]!;
  const ids = shortIds(records);
  const shown = (some: readonly Node[]) => some.map((node) => ids.get(node)).join(", ");
  throw found.length === 0
    ? new CommandError(`${name} has no node ${word}; it has ${shown(nodes)}`, { next: `muon get ${name}` })
    : wrongUse(
      `${found.length} nodes of ${name} begin with ${word}: ${shown(found)}`,
      "write more of the id",
    );
}

function bareId(service: string, { id }: Node): string {
  return id.startsWith(`${service}-`) ? id.slice(service.length + 1) : id;
}

function order(a: string, b: string): number {
  return a.localeCompare(b, "en", { numeric: true });
}
