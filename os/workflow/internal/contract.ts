/**
 * The endpoints through which a caller reaches the workflows of a contract.
 *
 * @module
 */

import { readMethod } from "../../../decorators/endpoint.ts";
import { Problems } from "../../../decorators/problems.ts";
import type { ServiceDefinition } from "../../../runtime/base/model/definition.ts";
import { declaredMethodsOf } from "../endpoints.ts";
import { type WorkflowOptions, workflowSettingsOf } from "../options.ts";

/**
 * The endpoint definition that was derived from each contract. Clients are cached by definition object, so a contract
 * must always yield the same object.
 */
const DEFINITIONS_BY_CONTRACT = new WeakMap<ServiceDefinition, ServiceDefinition>();

/**
 * Returns a definition whose endpoints are the operations of a contract's workflows.
 *
 * @throws {TypeError} If the options of a workflow are invalid.
 */
export function workflowEndpointsOf(contract: ServiceDefinition): ServiceDefinition {
  let definition = DEFINITIONS_BY_CONTRACT.get(contract);
  if (definition !== undefined) return definition;
  const { name, handler, workflows = {} } = contract;
  const problems = new Problems();
  const endpoints = Object.entries(workflows).flatMap(([workflow, options]) =>
    declaredMethodsOf(workflow, workflowSettingsOf(options as WorkflowOptions))
      .map(({ member, note }) =>
        readMethod(note, { handler, member, at: `workflow "${workflow}"`, problems })
      )
  );
  problems.throwAny(`The contract of "${name}" is not valid`);
  DEFINITIONS_BY_CONTRACT.set(contract, definition = { ...contract, endpoints });
  return definition;
}
