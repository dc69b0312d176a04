/**
 * Classes that implement a definition: `@Service(definition)`.
 *
 * @module
 */

import {
  DEFAULT_VERSION,
  type EndpointDefinition,
  type ServiceDefinition,
} from "../runtime/model/definition.ts";

/** Returns one problem for each `@Method` of a class that implements a definition. */
export function implementationProblems(
  { type, name }: ServiceDefinition,
  decorated: readonly EndpointDefinition[],
): string[] {
  if (decorated.some(({ addedHandler }) => addedHandler !== undefined)) {
    return [
      `@Workflow adds endpoints, but the definition of ${
        type ?? name
      } lists them all: move it to a class of its own`,
    ];
  }
  return decorated.map(({ member }) =>
    `member "${member}" has @Method, but the definition of ${
      type ?? name
    } lists the endpoints: remove @Method`
  );
}

/** Adds the options and subscriptions of a class to the definition that it implements. */
export function implemented(definition: ServiceDefinition, own: ServiceDefinition): ServiceDefinition {
  const interceptors = [...definition.interceptors ?? [], ...own.interceptors ?? []];
  const uses = [...new Set([...definition.uses ?? [], ...own.uses ?? []])];
  return {
    ...definition,
    ...own,
    handler: definition.handler,
    version: own.version === DEFAULT_VERSION ? definition.version : own.version,
    metadata: { ...definition.metadata, ...own.metadata },
    forward: [...new Set([...definition.forward, ...own.forward])],
    // Copies, because the result is frozen.
    endpoints: definition.endpoints.map((endpoint) => ({ ...endpoint })),
    subscriptions: [...definition.subscriptions.map((one) => ({ ...one })), ...own.subscriptions],
    ...(interceptors.length === 0 ? {} : { interceptors }),
    ...(uses.length === 0 ? {} : { uses }),
  };
}
