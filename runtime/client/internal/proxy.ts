/**
 * The typed client: an object whose members are the service's methods.
 *
 * @module
 */

import { type CallOptions, type Client, RESERVED_MEMBERS } from "../../base/model/call.ts";
import type { ServiceDefinition } from "../../base/model/definition.ts";

/** A method of a typed client: makes a call. */
export type ClientMethod = (input?: unknown, options?: CallOptions) => unknown;

/**
 * Creates a client of a service. Its prototype is a Proxy. When a method is first used, it becomes an own property of
 * the client, so that later calls bypass the Proxy.
 *
 * Awaiting, printing or comparing a client, or passing it to a framework, makes no call. With a definition, the client
 * has the members that are defined. Without one, it has every member except {@link RESERVED_MEMBERS} and names that do
 * not begin with a letter, such as `$$typeof`. It also has what every object has, such as `toString`.
 *
 * @param service Name of the service, or its definition.
 * @param method Creates the method for a member when the member is first used.
 *
 * @example
 * ```ts
 * const greeter = createProxy<Greeter>("greeter", (member) => (input) => mesh.call("greeter", endpointOf(member), input));
 * await greeter.hello({ name: "John" });
 * ```
 */
export function createProxy<T>(
  service: string | ServiceDefinition<T>,
  method: (member: string) => ClientMethod,
): Client<T> {
  const definition = typeof service === "string" ? undefined : service;
  const lookup = new Proxy({}, {
    get(_target, member, receiver) {
      if (typeof member === "symbol" || !isMember(member, definition)) return inherited(member);
      const value = method(member);
      // Tests can replace the method. A frozen client, for example in a store, cannot keep the method and creates it
      // each time.
      Reflect.defineProperty(receiver as object, member, { value, writable: true, configurable: true });
      return value;
    },
    has: () => false,
    // `vi.spyOn(client, "hello")` needs this.
    getOwnPropertyDescriptor(_target, member) {
      if (typeof member === "symbol" || !isMember(member, definition)) return undefined;
      return { value: method(member), writable: true, configurable: true };
    },
  });
  return Object.create(lookup) as Client<T>;
}

const RESERVED: ReadonlySet<string> = new Set(RESERVED_MEMBERS);

function isMember(name: string, definition: ServiceDefinition | undefined): boolean {
  if (definition === undefined) return !RESERVED.has(name) && /^\p{L}/u.test(name);
  return name !== "then" && definition.endpoints.some(({ member }) => member === name);
}

/** Returns a member that every object has, except `constructor`: with one, a client would look like a plain object. */
function inherited(name: string | symbol): unknown {
  return name === "constructor" || name === "__proto__" ? undefined : Reflect.get(Object.prototype, name);
}
