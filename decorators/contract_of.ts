/**
 * What `contract` and `proto` have in common: the definition around the endpoints, and the workflows.
 *
 * @module
 */

import { DEFAULT_VERSION, type ServiceDefinition } from "../runtime/model/definition.ts";
import { errorsProblem } from "../runtime/model/error_options.ts";
import { valueText } from "../runtime/model/errors.ts";
import { checkNames } from "../runtime/model/policy.ts";
import { schemaProblem } from "../runtime/model/schema/schema.ts";
import { WORKFLOW_CONTRACT_OPTIONS } from "../runtime/model/workflow.ts";
import type { MethodContracts, WorkflowContracts } from "./contract_types.ts";
import type { Problems } from "./problems.ts";
import { readable } from "./readable.ts";

/** The parts in which contracts differ. */
export interface ContractParts
  extends Pick<ServiceDefinition, "name" | "handler" | "endpoints" | "type" | "file"> {
  /** The methods as they were written. @default {none: they come from a file} */
  readonly methods?: MethodContracts;
  /** The workflows as they were written, not checked yet. */
  readonly workflows: WorkflowContracts | undefined;
}

/**
 * Returns the definition of a contract.
 *
 * @param problems The mistakes in its methods.
 * @throws {TypeError} If there is a mistake in its methods or workflows.
 */
export function contractOf(
  { workflows = {}, ...parts }: ContractParts,
  problems: Problems,
): ServiceDefinition {
  for (const [member, workflow] of entriesOf(workflows, "workflow", problems)) {
    const at = `workflow "${member}"`;
    problems.try(() => checkNames(workflow, { names: WORKFLOW_CONTRACT_OPTIONS, of: at }));
    problems.add(
      schemaProblem(workflow, "input") ?? schemaProblem(workflow, "output") ?? errorsProblem(workflow),
      `${at}: `,
    );
    if (parts.endpoints.some((endpoint) => endpoint.member === member)) {
      problems.add(`${at} has the name of a method: rename one`);
    }
  }
  problems.throwAny(`The contract of "${parts.type ?? parts.name}" is not valid`);
  return readable({
    ...parts,
    version: DEFAULT_VERSION,
    metadata: {},
    forward: [],
    subscriptions: [],
    isContract: true,
    workflows,
  });
}

/** Returns the methods or workflows that are objects, with their names. The others are mistakes. */
export function entriesOf<T>(
  all: Readonly<Record<string, T>>,
  what: "method" | "workflow",
  problems: Problems,
): [member: string, options: T][] {
  if (!isObject(all)) {
    problems.add(`the ${what}s must be { name: { input, output } }: current value is ${valueText(all)}`);
    return [];
  }
  return Object.entries(all).filter(([member, options]) => {
    if (isObject(options)) return true;
    problems.add(`${what} "${member}" must be { input, output }: current value is ${valueText(options)}`);
    return false;
  });
}

function isObject(value: unknown): boolean {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
