/**
 * Contracts: what the callers and the server of a service share. This module imports no code of a server or a client, so a
 * contract can be a package of its own, and a page can load it.
 *
 * ```ts
 * import { contract } from "@muon/muon/contract";
 *
 * export const Users = contract("users", { get: { input: Id, output: User, http: "GET /users/:id" } });
 * ```
 *
 * @module
 */

import {
  checkHandlerName,
  checkServiceName,
  type EndpointDefinition,
  handlerOf,
  pascalCase,
  type ServiceDefinition,
} from "../runtime/base/model/definition.ts";
import { checkNames } from "../runtime/base/model/policy.ts";
import type {
  CheckedMethods,
  Contract,
  ContractOptions,
  MethodContracts,
  WorkflowContracts,
} from "./contract_types.ts";
import { contractOf, validEntriesOf } from "./contract_of.ts";
import { CALL_OPTIONS, checkCallable, checkEndpointNames, readMethod } from "./endpoint.ts";
import { missingFieldFinder } from "./internal/missing_fields.ts";
import { Problems } from "./problems.ts";

export type { WorkflowContract } from "./workflow_contract.ts";
export type { Calls, Contract, ContractOptions, MethodContract } from "./contract_types.ts";

const RENAME_HINT = `the option name: "…"`;
const METHOD_OPTIONS: readonly string[] = ["input", "output", "kind", "name", "upload", ...CALL_OPTIONS];

/**
 * Creates the definition of a service from schemas. Callers are typed with the values as they arrive over the network,
 * regardless of the implementation's return types. A class with `@Service(contract)` does not compile unless it has
 * every method of the contract.
 *
 * @param name Name under which the service is registered and called.
 * @param methods The options of each method, as for `@Method`. A streaming method needs `kind`. `interceptors` are not
 *   allowed here, because they belong to the server.
 * @throws {TypeError} If a name or an option is invalid. The message lists all mistakes.
 *
 * @example
 * ```ts
 * export const Users = contract("users", { get: { input: Id, output: User, idempotent: true } });
 *
 * @Service(Users)
 * class UserService {
 *   get({ id }: Input<typeof Id>) {
 *     return { id, name: "Ada" };
 *   }
 * }
 *
 * const user = await mesh.client(Users).get({ id: "7" });
 * ```
 */
export function contract<
  const M extends MethodContracts,
  const W extends WorkflowContracts = Record<never, never>,
>(
  name: string,
  methods: M & NoInfer<CheckedMethods<M>>,
  options?: ContractOptions<W>,
): Contract<M, NoInfer<W>>;
export function contract(
  name: string,
  methods: MethodContracts,
  options: ContractOptions = {},
): ServiceDefinition {
  checkServiceName(name);
  checkNames(options, { names: ["handler", "workflows"], of: "contract" });
  const problems = new Problems();
  const handlerName = options.handler === undefined ? handlerOf(name) : pascalCase(String(options.handler));
  problems.try(() => checkHandlerName(handlerName, name, `contract("${name}", methods, { handler: "…" })`));
  const endpoints: EndpointDefinition[] = [];
  for (const [member, method] of validEntriesOf(methods, "method", problems)) {
    const problemLocation = `method "${member}"`;
    checkCallable(member, { at: problemLocation, problems });
    if ("interceptors" in method) {
      problems.add(
        `${problemLocation}: interceptors belong to the server: write @Intercept(…) above the method of the class`,
      );
    } else problems.try(() => checkNames(method, { names: METHOD_OPTIONS, of: problemLocation }));
    endpoints.push(
      readMethod(method, { handler: handlerName, member, way: RENAME_HINT, at: problemLocation, problems }),
    );
  }
  checkEndpointNames(endpoints, problems, RENAME_HINT);
  return contractOf(
    {
      name,
      handler: handlerName,
      endpoints,
      methods,
      workflows: options.workflows,
      "~missingField": missingFieldFinder(methods),
    },
    problems,
  );
}

// This empty export makes the compiler load the type names that users' declaration files need for inferred types.
export type {} from "./contract_inferred.ts";
