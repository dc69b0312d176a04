/**
 * Derives the names of handlers, endpoints and members from each other.
 *
 * @module
 */

/**
 * Converts a name to PascalCase: splits it at `-`, `_` and spaces, and capitalizes the first letter of each part.
 *
 * @example
 * ```ts
 * pascalCase("getURL"); // "GetURL"
 * pascalCase("v2-list"); // "V2List"
 * ```
 */
export function pascalCase(name: string): string {
  return name.split(/[-_ ]+/).map((part) => part.charAt(0).toUpperCase() + part.slice(1)).join("");
}

/**
 * Returns the handler name of a service: the part of its name after the last dot, in PascalCase.
 *
 * @example
 * ```ts
 * handlerOf("acme.user-ledger"); // "UserLedger"
 * ```
 */
export function handlerOf(service: string): string {
  return pascalCase(service.slice(service.lastIndexOf(".") + 1));
}

/**
 * Returns the name of an endpoint from the names of its service and its method.
 *
 * @example
 * ```ts
 * endpointOf("greeter", "hello"); // "Greeter.Hello"
 * ```
 */
export function endpointOf(service: string, member: string): string {
  return `${handlerOf(service)}.${pascalCase(member)}`;
}

/**
 * Prefixes a method's name with its handler's name, such as `cartGet`. This is used if two handlers have a method of
 * the same name.
 */
export function qualifiedMember(handler: string, member: string): string {
  return handler.charAt(0).toLowerCase() + handler.slice(1) + pascalCase(member);
}
