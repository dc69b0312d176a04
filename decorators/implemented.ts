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
import { type Interceptor, interceptorsProblem } from "../runtime/model/interceptor.ts";
import { WORKFLOW_CONTRACT_OPTIONS, type WorkflowContract } from "../runtime/model/workflow.ts";
import type { Problems } from "./problems.ts";

/** What the class has, beside the options of `@Service`. */
export interface Implementation {
  /** The endpoints of its `@Method`s and `@Workflow`s. */
  readonly endpoints: readonly EndpointDefinition[];
  /** The options of each `@Workflow`, by member. */
  readonly workflows: ReadonlyMap<string, WorkflowContract | undefined>;
  /** The lists of `@Intercept`, by member. */
  readonly interceptors: ReadonlyMap<string, readonly Interceptor[]>;
  /** Whether a member is an async generator. */
  isGenerator(member: string): boolean;
}

/** Checks a class against the definition that it implements. */
export function checkImplementation(
  definition: ServiceDefinition,
  own: Implementation,
  problems: Problems,
): void {
  const of = `the definition of ${definition.type ?? definition.name}`;
  const listed = new Set(definition.endpoints.map(({ member }) => member));
  for (const { member, addedHandler } of own.endpoints) {
    if (addedHandler === undefined) {
      problems.add(
        `member "${member}" has @Method, but ${of} lists the endpoints: remove @Method, and write @Intercept ` +
          "for its interceptors",
      );
    } else if (listed.has(member)) {
      problems.add(`a workflow adds "${member}", which ${of} has, too: rename one`);
    }
  }
  for (const member of own.interceptors.keys()) {
    if (own.workflows.has(member)) {
      problems.add(
        `member "${member}" has @Intercept, but is a workflow: write the option interceptors of @Workflow`,
      );
    } else if (!listed.has(member)) {
      problems.add(`member "${member}" has @Intercept, but ${of} has no such method`);
    }
  }
  for (const member of own.workflows.keys()) {
    if (listed.has(member)) {
      problems.add(`member "${member}" has @Workflow, but is a method in ${of}: write a member for each`);
    }
  }
  if (definition.isContract !== true) return;
  for (const { member, kind } of definition.endpoints) {
    if (kind === undefined && own.isGenerator(member)) {
      problems.add(`member "${member}" returns a stream: write kind: "server" or "bidi" in the contract`);
    }
  }
  for (const [member, declared] of Object.entries(definition.workflows ?? {})) {
    const written = own.workflows.get(member);
    const advice = `write @Workflow({ ...TheContract.workflows.${member} })`;
    const other = WORKFLOW_CONTRACT_OPTIONS.find((option) => written?.[option] !== declared[option]);
    if (written === undefined) problems.add(`member "${member}" is a workflow in the contract: ${advice}`);
    else if (other !== undefined) {
      problems.add(`member "${member}": the option ${other} is not that of the contract: ${advice}`);
    }
  }
}

/** Adds what a class has to the definition that it implements. The result is the server's, and no contract. */
export function implemented(
  definition: ServiceDefinition,
  own: ServiceDefinition,
  added: Implementation["interceptors"],
): ServiceDefinition {
  const interceptors = [...definition.interceptors ?? [], ...own.interceptors ?? []];
  const uses = [...new Set([...definition.uses ?? [], ...own.uses ?? []])];
  const { isContract, methods: _methods, workflows: _workflows, ...shared } = definition as
    & ServiceDefinition
    & {
      readonly methods?: unknown;
    };
  return {
    ...isContract ? shared : definition,
    ...own,
    handler: definition.handler,
    version: own.version === DEFAULT_VERSION ? definition.version : own.version,
    metadata: { ...definition.metadata, ...own.metadata },
    forward: [...new Set([...definition.forward, ...own.forward])],
    // Copies, because the result is frozen.
    endpoints: [
      ...definition.endpoints.map((endpoint) => intercepted(endpoint, added.get(endpoint.member))),
      ...own.endpoints,
    ],
    subscriptions: [...definition.subscriptions.map((one) => ({ ...one })), ...own.subscriptions],
    ...(interceptors.length === 0 ? {} : { interceptors }),
    ...(uses.length === 0 ? {} : { uses }),
  };
}

function intercepted(
  endpoint: EndpointDefinition,
  added: readonly Interceptor[] | undefined,
): EndpointDefinition {
  if (added === undefined) return { ...endpoint };
  // The server reports an invalid list of the definition.
  if (interceptorsProblem(endpoint) !== undefined) return { ...endpoint };
  return { ...endpoint, interceptors: Object.freeze([...endpoint.interceptors ?? [], ...added]) };
}
