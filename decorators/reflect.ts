/**
 * Inspects classes without running their code.
 *
 * @module
 */

/** Any class. */
// deno-lint-ignore ban-types
export type Class = Function;

/** Returns a class and its base classes, the topmost first. */
export function lineage(cls: Class): Class[] {
  const classes: Class[] = [];
  for (let at: unknown = cls; typeof at === "function" && at !== Function.prototype;) {
    classes.unshift(at);
    at = Object.getPrototypeOf(at);
  }
  return classes;
}

/** Finds the property descriptor of a member, so that no getter runs. */
export function descriptorOf(holder: object | null, member: string): PropertyDescriptor | undefined {
  for (let at = holder; at !== null && at !== undefined; at = Object.getPrototypeOf(at)) {
    const descriptor = Object.getOwnPropertyDescriptor(at, member);
    if (descriptor !== undefined) return descriptor;
  }
  return undefined;
}

/** Returns the name of a class, for messages. */
export function nameOf(cls: Class): string {
  return cls.name === "" ? "(anonymous)" : cls.name;
}
