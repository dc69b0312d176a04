/**
 * The endpoints through which a caller reaches the workflows of a contract.
 *
 * @module
 */

import { readMethod } from "../../decorators/endpoint.ts";
import { Problems } from "../../decorators/problems.ts";
import type { ServiceDefinition } from "../../runtime/model/definition.ts";
import { declaredMethodsOf } from "./endpoints.ts";
import { settingsOf, type WorkflowOptions } from "./options.ts";

/** Clients cache by definition, so a contract must always give the same one. */
const DEFINITIONS = new WeakMap<ServiceDefinition, ServiceDefinition>();

/**
 * Returns a definition whose endpoints are the operations of a contract's workflows.
 *
 * @throws {TypeError} If the options of a workflow are invalid.
 */
export function workflowEndpointsOf(contract: ServiceDefinition): ServiceDefinition {
  let definition = DEFINITIONS.get(contract);
  if (definition !== undefined) return definition;
  const { name, handler, workflows = {} } = contract;
  const problems = new Problems();
  const endpoints = Object.entries(workflows).flatMap(([workflow, options]) =>
    // Only the server knows whether a run remembers its cause, and its record says so.
    declaredMethodsOf(workflow, { ...settingsOf(options as WorkflowOptions), remembersCauses: false })
      .map(({ member, note }) =>
        readMethod(note, { handler, member, at: `workflow "${workflow}"`, problems })
      )
  );
  problems.throwAny(`The contract of "${name}" is not valid`);
  DEFINITIONS.set(contract, definition = { ...contract, endpoints });
  return definition;
}
