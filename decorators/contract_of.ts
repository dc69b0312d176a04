/**
 * The code that `contract` and `proto` share: it checks the workflows, and builds a service definition from the
 * endpoints.
 *
 * @module
 */

import { DEFAULT_VERSION, type ServiceDefinition } from "../runtime/base/model/definition.ts";
import { errorsProblem } from "../runtime/base/model/error_options.ts";
import { valueText } from "../runtime/base/model/errors.ts";
import { checkNames } from "../runtime/base/model/policy.ts";
import { schemaProblem } from "../runtime/base/schema/schema.ts";
import type { MethodContracts, WorkflowContracts } from "./contract_types.ts";
import type { MissingFieldFinder } from "./internal/missing_fields.ts";
import type { WorkflowContract } from "./workflow_contract.ts";
import type { Problems } from "./problems.ts";
import { readable } from "./internal/readable.ts";

/** The fields of a service definition that differ from one contract to another. */
export interface ContractFields
  extends Pick<ServiceDefinition, "name" | "handler" | "endpoints" | "type" | "file"> {
  /** The methods as the user wrote them. @default {none: they come from a `.proto` file} */
  readonly methods?: MethodContracts;
  /** Lets the client for browsers check an output. @default {none: that client cannot use the contract} */
  readonly "~missingField"?: MissingFieldFinder;
  /** The workflows as the user wrote them, not yet checked. */
  readonly workflows: WorkflowContracts | undefined;
}

/**
 * Returns the definition of a contract.
 *
 * @param problems The mistakes that have already been found in the contract's methods.
 * @throws {TypeError} If there is a mistake in the contract's methods or workflows.
 */
export function contractOf(
  { workflows = {}, ...fields }: ContractFields,
  problems: Problems,
): ServiceDefinition {
  for (const [member, workflow] of validEntriesOf(workflows, "workflow", problems)) {
    const problemLocation = `workflow "${member}"`;
    problems.try(() => checkNames(workflow, { names: WORKFLOW_CONTRACT_OPTIONS, of: problemLocation }));
    problems.add(
      schemaProblem(workflow, "input") ?? schemaProblem(workflow, "output") ??
        schemaProblem(workflow, "view") ?? errorsProblem(workflow),
      `${problemLocation}: `,
    );
    if (fields.endpoints.some((endpoint) => endpoint.member === member)) {
      problems.add(`${problemLocation} has the name of a method: rename one`);
    }
  }
  problems.throwAny(`The contract of "${fields.type ?? fields.name}" is not valid`);
  return readable({
    ...fields,
    version: DEFAULT_VERSION,
    metadata: {},
    forward: [],
    subscriptions: [],
    isContract: true,
    workflows,
  });
}

/**
 * Returns the name and options of each method or workflow. An entry whose options are not an object is left out, and
 * added to `problems`.
 */
export function validEntriesOf<T>(
  optionsByName: Readonly<Record<string, T>>,
  noun: "method" | "workflow",
  problems: Problems,
): [member: string, options: T][] {
  if (!isObject(optionsByName)) {
    problems.add(
      `the ${noun}s must be { name: { input, output } }: current value is ${valueText(optionsByName)}`,
    );
    return [];
  }
  return Object.entries(optionsByName).filter(([member, options]) => {
    if (isObject(options)) return true;
    problems.add(`${noun} "${member}" must be { input, output }: current value is ${valueText(options)}`);
    return false;
  });
}

function isObject(value: unknown): boolean {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** The names of the options of a {@link WorkflowContract}. */
export const WORKFLOW_CONTRACT_OPTIONS: readonly (keyof WorkflowContract)[] = [
  "input",
  "output",
  "view",
  "errors",
  "signals",
  "description",
  "http",
  "expose",
];
