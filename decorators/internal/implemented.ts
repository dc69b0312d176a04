/**
 * Checks and merges classes that implement an existing definition: `@Service(definition)`.
 *
 * @module
 */

import {
  DEFAULT_VERSION,
  type EndpointDefinition,
  type ServiceDefinition,
} from "../../runtime/base/model/definition.ts";
import { type Interceptor, interceptorsProblem } from "../../runtime/base/model/interceptor.ts";
import { WORKFLOW_CONTRACT_OPTIONS } from "../contract_of.ts";
import type { WorkflowContract } from "../workflow_contract.ts";
import type { Problems } from "../problems.ts";

/** What the members of an implementing class declare. It does not include the options of `@Service`. */
export interface Implementation {
  /** The endpoints that the `@Method` and `@Workflow` decorators of the class create. */
  readonly endpoints: readonly EndpointDefinition[];
  /** The options of each `@Workflow`, by member. */
  readonly workflows: ReadonlyMap<string, WorkflowContract | undefined>;
  /** The interceptors that `@Intercept` lists, by member. */
  readonly interceptors: ReadonlyMap<string, readonly Interceptor[]>;
  /** Whether a member is an async generator. */
  isGenerator(member: string): boolean;
}

/** Checks a class against the definition that it implements. */
export function checkImplementation(
  definition: ServiceDefinition,
  implementation: Implementation,
  problems: Problems,
): void {
  const definitionLabel = `the definition of ${definition.type ?? definition.name}`;
  const definedMembers = new Set(definition.endpoints.map(({ member }) => member));
  for (const { member, addedHandler } of implementation.endpoints) {
    if (addedHandler === undefined) {
      problems.add(
        `member "${member}" has @Method, but ${definitionLabel} lists the endpoints: remove @Method, and write @Intercept ` +
          "for its interceptors",
      );
    } else if (definedMembers.has(member)) {
      problems.add(`a workflow adds "${member}", which ${definitionLabel} has, too: rename one`);
    }
  }
  for (const member of implementation.interceptors.keys()) {
    if (implementation.workflows.has(member)) {
      problems.add(
        `member "${member}" has @Intercept, but is a workflow: write the option interceptors of @Workflow`,
      );
    } else if (!definedMembers.has(member)) {
      problems.add(`member "${member}" has @Intercept, but ${definitionLabel} has no such method`);
    }
  }
  for (const member of implementation.workflows.keys()) {
    if (definedMembers.has(member)) {
      problems.add(
        `member "${member}" has @Workflow, but is a method in ${definitionLabel}: write a member for each`,
      );
    }
  }
  if (definition.isContract !== true) return;
  for (const { member, kind } of definition.endpoints) {
    if (kind === undefined && implementation.isGenerator(member)) {
      problems.add(`member "${member}" returns a stream: write kind: "server" or "bidi" in the contract`);
    }
  }
  for (const [member, contractOptions] of Object.entries<WorkflowContract>(definition.workflows ?? {})) {
    const classOptions = implementation.workflows.get(member);
    const advice = `write @Workflow({ ...TheContract.workflows.${member} })`;
    const differingOption = WORKFLOW_CONTRACT_OPTIONS.find((option) =>
      classOptions?.[option] !== contractOptions[option]
    );
    if (classOptions === undefined) {
      problems.add(`member "${member}" is a workflow in the contract: ${advice}`);
    } else if (differingOption !== undefined) {
      problems.add(
        `member "${member}": the option ${differingOption} is not that of the contract: ${advice}`,
      );
    }
  }
}

/**
 * Merges what a class declares into the definition that the class implements. The result is the server's definition,
 * and is not marked as a contract.
 */
export function implemented(
  definition: ServiceDefinition,
  classDefinition: ServiceDefinition,
  addedInterceptors: Implementation["interceptors"],
): ServiceDefinition {
  const interceptors = [...definition.interceptors ?? [], ...classDefinition.interceptors ?? []];
  const uses = [...new Set([...definition.uses ?? [], ...classDefinition.uses ?? []])];
  const { isContract, methods: _methods, workflows: _workflows, ...shared } = definition as
    & ServiceDefinition
    & {
      readonly methods?: unknown;
    };
  return {
    ...isContract ? shared : definition,
    ...classDefinition,
    handler: definition.handler,
    version: classDefinition.version === DEFAULT_VERSION ? definition.version : classDefinition.version,
    metadata: { ...definition.metadata, ...classDefinition.metadata },
    forward: [...new Set([...definition.forward, ...classDefinition.forward])],
    // Copy the endpoints and subscriptions, because the result will be frozen.
    endpoints: [
      ...definition.endpoints.map((endpoint) =>
        withInterceptors(endpoint, addedInterceptors.get(endpoint.member))
      ),
      ...classDefinition.endpoints,
    ],
    subscriptions: [
      ...definition.subscriptions.map((subscription) => ({ ...subscription })),
      ...classDefinition.subscriptions,
    ],
    ...(interceptors.length === 0 ? {} : { interceptors }),
    ...(uses.length === 0 ? {} : { uses }),
  };
}

function withInterceptors(
  endpoint: EndpointDefinition,
  addedInterceptors: readonly Interceptor[] | undefined,
): EndpointDefinition {
  if (addedInterceptors === undefined) return { ...endpoint };
  // Leave an invalid list of interceptors in the definition as it is, because the server reports it.
  if (interceptorsProblem(endpoint) !== undefined) return { ...endpoint };
  return { ...endpoint, interceptors: Object.freeze([...endpoint.interceptors ?? [], ...addedInterceptors]) };
}
