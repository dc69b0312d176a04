/**
 * Inspects classes without running their code.
 *
 * @module
 */

/** Any class. */
// deno-lint-ignore ban-types
export type Class = Function;

/** Returns a class and all its base classes, starting with the root of the hierarchy. */
export function lineage(cls: Class): Class[] {
  const classes: Class[] = [];
  for (let current: unknown = cls; typeof current === "function" && current !== Function.prototype;) {
    classes.unshift(current);
    current = Object.getPrototypeOf(current);
  }
  return classes;
}

/** Finds the property descriptor of a member in an object or its prototypes, without running any getter. */
export function descriptorOf(holder: object | null, member: string): PropertyDescriptor | undefined {
  for (
    let current = holder;
    current !== null && current !== undefined;
    current = Object.getPrototypeOf(current)
  ) {
    const descriptor = Object.getOwnPropertyDescriptor(current, member);
    if (descriptor !== undefined) return descriptor;
  }
  return undefined;
}

/** Returns the name of a class, for messages. */
export function nameOf(cls: Class): string {
  return cls.name === "" ? "(anonymous)" : cls.name;
}
