/**
 * Creates the instances of services on the edge. They are created at the first request, because workerd has no
 * bindings, timers or random values in global scope.
 *
 * @module
 */

import { type Class, nameOf } from "./internal/reflect.ts";
import { checkTakesNoArguments, definitionOf, scan, type Scanned } from "./scan.ts";

/** The key of the function that creates the instance. Any name might be that of a static member of the user's class. */
const CREATE_INSTANCE = Symbol.for("muon.edge.create");

type Environment = Readonly<Record<string, unknown>>;

/**
 * Passes variables and bindings to the constructor of a service on the edge.
 *
 * @param service The decorated class.
 * @param create Called at the first request, and again when the environment has changed.
 * @returns What `edge`, `leanEdge`, `cloudflare` and `deno` take in place of the class.
 * @throws {TypeError} If the class is not a service.
 *
 * @example
 * ```ts
 * export default edge(fromEnv(Payments, (env: Env) => new Payments(env.DB, env.API_KEY)));
 * ```
 */
export function fromEnv<T extends object, E = Environment>(
  service: new (...args: never[]) => T,
  create: (environment: E) => T,
): new () => T {
  definitionOf(service);
  const callText = `fromEnv(${nameOf(service)}, …)`;
  if (typeof create !== "function") {
    throw new TypeError(`${callText} needs a function that returns an instance`);
  }
  // Return a subclass, because it inherits the definition of the service. The platform's entry point needs that
  // definition while its module loads.
  class FromEnv extends (service as new (...args: never[]) => object) {
    constructor() {
      super(throwTypeError(`${callText} works only on the edge`));
    }

    static [CREATE_INSTANCE](environment: E): T {
      const instance = create(environment);
      return instance instanceof service
        ? instance
        : throwTypeError(`${callText} must return an instance of that class, and no promise`);
    }
  }
  return FromEnv as unknown as new () => T;
}

/**
 * Checks a service now, and returns a function that later creates and scans the instance for an environment. A class
 * without `fromEnv` gets a single instance, which keeps its state when the environment changes.
 *
 * @throws {TypeError} If the argument is not a service, or if its constructor takes arguments.
 */
export function scanLater(service: object): (environment: Environment) => Scanned<object> {
  const { name } = definitionOf(service);
  const { [CREATE_INSTANCE]: create } = service as {
    readonly [CREATE_INSTANCE]?: (environment: Environment) => object;
  };
  if (create !== undefined) return (environment) => scan(create(environment));
  if (typeof service === "function") checkTakesNoArguments(service as Class, name, ", or use fromEnv");
  let scanResult: Scanned<object> | undefined;
  return () => scanResult ??= scan(service);
}

function throwTypeError(message: string): never {
  throw new TypeError(message);
}
