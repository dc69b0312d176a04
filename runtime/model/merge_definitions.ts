/**
 * Definitions with the same name and different handlers are one service. The services of one `.proto` package are an
 * example.
 *
 * @module
 */

import type { ServiceDefinition } from "./definition.ts";
import { findWorkflow, storedNameOf } from "./job.ts";
import { qualifiedMember } from "./names.ts";

/**
 * Checks that a process can serve a definition in addition to others.
 *
 * @throws {TypeError} If one of them has the same name, and the two cannot be one service.
 */
export function checkMergeable(definition: ServiceDefinition, served: readonly ServiceDefinition[]): void {
  for (const other of served) {
    const problem = other.name === definition.name ? conflictOf(definition, other) : undefined;
    if (problem !== undefined) {
      throw new TypeError(`Cannot serve "${definition.name}" twice in one process${problem}`);
    }
  }
}

function conflictOf(one: ServiceDefinition, other: ServiceDefinition): string | undefined {
  if (one.version !== other.version) return "; a second version needs a process of its own";
  if (one.handler === other.handler) {
    return "; put its methods into one class, or give each class a service name of its own";
  }
  const both = `: ${other.handler} and ${one.handler}`;
  if (one.edition !== other.edition) return `${both} have different editions. Give both the same`;
  for (const [key, value] of Object.entries(one.metadata)) {
    if ((other.metadata[key] ?? value) !== value) {
      return `${both} have different values for the metadata "${key}"`;
    }
  }
  // The runs of a workflow are stored under the names of its service and its own, without the handler.
  const shared = one.jobs?.find((job) =>
    job.workflow !== undefined &&
    (findWorkflow(other.jobs, job.member) ?? findWorkflow(other.jobs, storedNameOf(job)))
  );
  if (shared !== undefined && (one.type ?? other.type) !== undefined) {
    return `${both} both have the workflow "${shared.member}". Rename one of them`;
  }
  // A client that has only the type of a class finds endpoints by member. Clients of a .proto have its definition.
  const key = one.type === undefined || other.type === undefined ? "member" : "name";
  const clash = one.endpoints.find((a) =>
    other.endpoints.some((b) => a[key] === b[key] || a.name === b.name)
  );
  return clash && `${both} both have "${clash.member}". Rename one of them`;
}

/**
 * Returns one definition for each name, for records and descriptions. If two handlers have a member of the same name,
 * the handler's name is added to both: `shopGet` and `cartGet`.
 *
 * Do not serve the result: each handler has its own interceptors and implementation.
 */
export function mergeDefinitions(definitions: readonly ServiceDefinition[]): ServiceDefinition[] {
  return [...Map.groupBy(definitions, ({ name }) => name).values()].map(merge);
}

function merge(parts: readonly ServiceDefinition[]): ServiceDefinition {
  if (parts.length === 1) return parts[0]!;
  const { name, version, edition, handler } = parts[0]!;
  const byMember = Map.groupBy(parts.flatMap(({ endpoints }) => endpoints), ({ member }) => member);
  const uses = [...new Set(parts.flatMap((part) => part.uses ?? []))];
  return {
    name,
    version,
    ...(edition === undefined ? {} : { edition }),
    handler,
    metadata: Object.fromEntries(parts.flatMap(({ metadata }) => Object.entries(metadata))),
    forward: [],
    endpoints: parts.flatMap(({ handler, endpoints }) =>
      endpoints.map((endpoint) =>
        byMember.get(endpoint.member)!.length === 1 ? endpoint : {
          ...endpoint,
          member: qualifiedMember(handler, endpoint.member),
        }
      )
    ),
    subscriptions: parts.flatMap(({ subscriptions }) => subscriptions),
    ...(uses.length === 0 ? {} : { uses }),
  };
}
