/**
 * `@Service`: makes a class a service.
 *
 * @module
 */

import type { ImplementedBy, ServiceDefinition } from "../runtime/base/model/definition.ts";
import { valueText } from "../runtime/base/model/errors.ts";
import {
  given,
  isStandard,
  notesOfClass,
  notesOfContext,
  optionsProblem,
  unknownOptionProblems,
} from "./bag.ts";
import type { ServiceOptions } from "./options.ts";
import type { ServiceDecorator } from "./types.ts";

const OPTIONS: Readonly<Record<keyof ServiceOptions, true>> = {
  version: true,
  metadata: true,
  handler: true,
  forward: true,
  passOn: true,
  interceptors: true,
  uses: true,
};

/**
 * Makes a class a service. Mistakes are reported together when the service starts.
 *
 * A subclass without `@Service` is the same service as its base class. A subclass with `@Service` is a service of its
 * own, with the endpoints of both classes. It inherits no options except `interceptors`, so that no authentication is
 * lost, and `uses`.
 *
 * @param name Name under which the service is registered and called: `greeter`, `acme.user-ledger`.
 * @param options See {@link ServiceOptions}.
 * @throws {TypeError} If it is used on anything but a class, or without a name.
 *
 * @example
 * ```ts
 * @Service("greeter", { version: "1.0.0", metadata: { type: "helloworld" } })
 * class Greeter {
 *   @Method({ input: HelloRequest, output: HelloReply })
 *   hello({ name }: { name: string }) {
 *     return { greeting: `Hello ${name}` };
 *   }
 * }
 * ```
 */
export function Service(name: string, options?: ServiceOptions): ServiceDecorator;
/**
 * Makes a class the implementation of a definition, such as a contract or a service of a `.proto` file. A missing or wrong
 * method is a type error. The definition lists the endpoints, so the class has no `@Method`. It may have the other
 * decorators, and `@Intercept` for the guards of a method.
 *
 * @example
 * ```ts
 * @Service(ShopService, { version: "1.0.0" })
 * class Shop {
 *   getItem({ id }: GetItemRequest) {
 *     return { id, name: "thing" };
 *   }
 * }
 * ```
 */
export function Service<T, I = T>(
  definition: ImplementedBy<T, I>,
  options?: Omit<ServiceOptions, "handler">,
): ServiceDecorator<I & object>;
export function Service(service: string | ServiceDefinition, options: ServiceOptions = {}): ServiceDecorator {
  const definition = typeof service === "object" && Array.isArray(service?.endpoints) ? service : undefined;
  const name = definition?.name ?? service as string;
  if (typeof name === "function") {
    throw new TypeError(
      `@Service at class "${(name as { name: string }).name}" must say the service's name: ` +
        `write @Service("name")`,
    );
  }
  const problem = optionsProblem(options, '@Service("name", { version: "1.0.0" })');
  if (problem !== undefined) throw new TypeError(`@Service(${valueText(name)}): ${problem}`);
  const { version, metadata, handler, forward } = options;
  return (...args: unknown[]): void => {
    const [target, context] = args;
    const standard = isStandard(context);
    if (typeof target !== "function" || (standard ? context.kind !== "class" : context !== undefined)) {
      const member = String(standard ? context.name : context);
      throw new TypeError(
        `@Service("${name}") stands at member "${member}": it belongs at the class; a method takes @Method()`,
      );
    }
    const notes = standard ? notesOfContext(context) : notesOfClass(target);
    notes.services.push({
      name,
      definition,
      unknownOptions: unknownOptionProblems(options, OPTIONS),
      version,
      metadata,
      handler,
      forward,
      ...given(options, ["interceptors", "uses", "passOn"]),
    });
  };
}
