/**
 * Merges definitions that have the same name into one service: several classes, or the services of one `.proto`
 * package.
 *
 * @module
 */

import type { ServiceDefinition } from "./definition.ts";
import { storedNameOf } from "./job.ts";
import { qualifiedMember } from "./internal/names.ts";

/**
 * Checks that a process can serve a definition in addition to the definitions that it already serves.
 *
 * @throws {TypeError} If a served definition has the same name, and the two cannot be merged into one service.
 */
export function checkMergeable(definition: ServiceDefinition, served: readonly ServiceDefinition[]): void {
  for (const otherDefinition of served) {
    const problem = otherDefinition.name === definition.name
      ? conflictOf(definition, otherDefinition)
      : undefined;
    if (problem !== undefined) {
      throw new TypeError(`Cannot serve "${definition.name}": two of its classes ${problem}`);
    }
  }
}

function conflictOf(definition: ServiceDefinition, other: ServiceDefinition): string | undefined {
  if (definition.version !== other.version) {
    return `have the versions ${other.version} and ${definition.version}. Give them the same version: a second ` +
      "version needs a process of its own";
  }
  for (const [key, value] of Object.entries(definition.metadata)) {
    if ((other.metadata[key] ?? value) !== value) return `have different values for the metadata "${key}"`;
  }
  const otherNames = new Set(namesOf(other, definition));
  const repeatedName = namesOf(definition, other).find((name) => otherNames.has(name));
  return repeatedName && `have "${repeatedName}". Rename one of them`;
}

/** Returns the names that must be unique in a service, because calls, records or stored data have them without a class. */
function namesOf(definition: ServiceDefinition, other: ServiceDefinition): string[] {
  const { type, endpoints, subscriptions, jobs = [] } = definition;
  // A client that has only the type of a class finds an endpoint by its method's name. A `.proto` client does not.
  const hasOnlyProtoClients = type !== undefined && other.type !== undefined;
  return [
    ...jobs.flatMap((job) => [job.member, storedNameOf(job)]),
    ...subscriptions.map(({ member }) => member),
    ...endpoints.flatMap(({ name, member, addedHandler }) =>
      hasOnlyProtoClients && addedHandler === undefined ? [name] : [member, name]
    ),
  ];
}

/**
 * Returns one merged definition for each service name, for use in records and descriptions. If two handlers have a
 * method of the same name, the handler's name is added to both: `shopGet` and `cartGet`.
 *
 * The interceptors of each class move to its endpoints, so that a description has their guards. Do not serve the result:
 * each class has its own options and implementation.
 */
export function mergeDefinitions(definitions: readonly ServiceDefinition[]): ServiceDefinition[] {
  return [...Map.groupBy(definitions, ({ name }) => name).values()].map(merge);
}

function merge(definitions: readonly ServiceDefinition[]): ServiceDefinition {
  if (definitions.length === 1) return definitions[0]!;
  const { name, version, handler } = definitions[0]!;
  const endpointsByMember = Map.groupBy(
    definitions.flatMap(({ endpoints }) => endpoints),
    ({ member }) => member,
  );
  const usedResources = [...new Set(definitions.flatMap((definition) => definition.uses ?? []))];
  return {
    name,
    version,
    handler,
    metadata: Object.fromEntries(definitions.flatMap(({ metadata }) => Object.entries(metadata))),
    forward: [],
    endpoints: definitions.flatMap(({ handler, endpoints, interceptors = [] }) =>
      endpoints.map((endpoint) => ({
        ...endpoint,
        interceptors: [interceptors, endpoint.interceptors ?? []].flat(),
        ...endpointsByMember.get(endpoint.member)!.length > 1 &&
          { member: qualifiedMember(handler, endpoint.member) },
      }))
    ),
    jobs: definitions.flatMap(({ jobs = [] }) => jobs),
    subscriptions: definitions.flatMap(({ subscriptions }) => subscriptions),
    ...(usedResources.length === 0 ? {} : { uses: usedResources }),
  };
}
