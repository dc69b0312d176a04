/**
 * Makes a service's definition readable as JSON and in `console.log`.
 *
 * @module
 */

import type {
  EndpointDefinition,
  ServiceDefinition,
  SubscriptionDefinition,
} from "../../runtime/base/model/definition.ts";
import type { Interceptor } from "../../runtime/base/model/interceptor.ts";
import type { AnySchema } from "../../runtime/base/schema/schema.ts";

/**
 * Freezes a definition. `JSON.stringify` and `console.log`, on Deno, Bun and Node, then show the name of a schema's
 * library instead of the schema's internals.
 *
 * @param definition Changed in place. The added properties are not enumerable, and a spread does not copy them.
 *
 * @example
 * ```ts
 * console.log(readable(definition));
 * ```
 */
export function readable<T>(definition: ServiceDefinition<T>): ServiceDefinition<T> {
  for (const endpoint of definition.endpoints) show(endpoint, () => shownEndpoint(endpoint));
  for (const subscription of definition.subscriptions) {
    show(subscription, () => shownSubscription(subscription));
  }
  Object.freeze(definition.endpoints);
  Object.freeze(definition.subscriptions);
  return show(definition, () => ({
    ...shownFunctions(definition),
    // The endpoints show the methods.
    ...definition.isContract && { methods: undefined, workflows: Object.keys(definition.workflows ?? {}) },
    endpoints: definition.endpoints.map(shownEndpoint),
    subscriptions: definition.subscriptions.map(shownSubscription),
  }));
}

// Source: https://nodejs.org/api/util.html#utilinspectcustom, which Bun has too.
const NODE_INSPECT = Symbol.for("nodejs.util.inspect.custom");
// Source: https://docs.deno.com/api/deno/~/Deno.inspect; it must return a string.
const DENO_INSPECT = Symbol.for("Deno.customInspect");

function show<T extends object>(value: T, shown: () => object): T {
  const inspected = (inspect: (value: object, options: unknown) => string, options: unknown) =>
    inspect(shown(), options);
  Object.defineProperties(value, {
    toJSON: { value: shown },
    [NODE_INSPECT]: { value: shown },
    [DENO_INSPECT]: { value: inspected },
  });
  return Object.freeze(value);
}

function shownEndpoint(endpoint: EndpointDefinition): object {
  const shown = shownSchemas(endpoint, ["input", "output"]);
  return endpoint.errors === undefined ? shown : { ...shown, errors: Object.keys(endpoint.errors) };
}

function shownSubscription(subscription: SubscriptionDefinition): object {
  return shownSchemas(subscription, ["input"]);
}

/** Replaces interceptors by their names, because JSON leaves out functions. */
function shownFunctions(value: object): Record<string, unknown> {
  const shown: Record<string, unknown> = { ...value };
  const interceptors = shown.interceptors as readonly Interceptor[] | undefined;
  if (interceptors !== undefined) shown.interceptors = interceptors.map(({ name }) => name || "(anonymous)");
  return shown;
}

function shownSchemas(value: object, keys: readonly string[]): object {
  const shown = shownFunctions(value);
  for (const key of keys) {
    const schema = shown[key] as AnySchema | undefined;
    if (schema !== undefined) shown[key] = schema["~standard"].vendor;
  }
  return shown;
}
