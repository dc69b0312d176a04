/**
 * Merges definitions that have the same name and different handlers into one service. The services of one `.proto`
 * package are an example.
 *
 * @module
 */

import type { ServiceDefinition } from "./definition.ts";
import { findWorkflow, storedNameOf } from "./job.ts";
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
      throw new TypeError(`Cannot serve "${definition.name}" twice in one process${problem}`);
    }
  }
}

function conflictOf(definition: ServiceDefinition, other: ServiceDefinition): string | undefined {
  if (definition.version !== other.version) return "; a second version needs a process of its own";
  if (definition.handler === other.handler) {
    return "; put its methods into one class, or give each class a service name of its own";
  }
  const handlerNamesSuffix = `: ${other.handler} and ${definition.handler}`;
  for (const [key, value] of Object.entries(definition.metadata)) {
    if ((other.metadata[key] ?? value) !== value) {
      return `${handlerNamesSuffix} have different values for the metadata "${key}"`;
    }
  }
  // Two handlers must not have a workflow of the same name: its runs are stored under the names of the service and the
  // workflow, without the handler's name.
  const sharedWorkflow = definition.jobs?.find((job) =>
    job.workflow !== undefined &&
    (findWorkflow(other.jobs, job.member) ?? findWorkflow(other.jobs, storedNameOf(job)))
  );
  if (sharedWorkflow !== undefined && (definition.type ?? other.type) !== undefined) {
    return `${handlerNamesSuffix} both have the workflow "${sharedWorkflow.member}". Rename one of them`;
  }
  // Compare method names (`member`) unless both definitions come from a `.proto` file. A client that has only the type
  // of a class finds endpoints by method name, while a `.proto` client has the definition.
  const key = definition.type === undefined || other.type === undefined ? "member" : "name";
  const clashingEndpoint = definition.endpoints.find((a) =>
    other.endpoints.some((b) => a[key] === b[key] || a.name === b.name)
  );
  return clashingEndpoint &&
    `${handlerNamesSuffix} both have "${clashingEndpoint.member}". Rename one of them`;
}

/**
 * Returns one merged definition for each service name, for use in records and descriptions. If two handlers have a
 * method of the same name, the handler's name is added to both: `shopGet` and `cartGet`.
 *
 * Do not serve the result: each handler has its own interceptors and implementation.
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
    endpoints: definitions.flatMap(({ handler, endpoints }) =>
      endpoints.map((endpoint) =>
        endpointsByMember.get(endpoint.member)!.length === 1 ? endpoint : {
          ...endpoint,
          member: qualifiedMember(handler, endpoint.member),
        }
      )
    ),
    subscriptions: definitions.flatMap(({ subscriptions }) => subscriptions),
    ...(usedResources.length === 0 ? {} : { uses: usedResources }),
  };
}
