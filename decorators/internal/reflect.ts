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
  for (
    let currentClass: unknown = cls;
    typeof currentClass === "function" && currentClass !== Function.prototype;
  ) {
    classes.unshift(currentClass);
    currentClass = Object.getPrototypeOf(currentClass);
  }
  return classes;
}

/** Finds the property descriptor of a member in an object or its prototypes, without running any getter. */
export function descriptorOf(holder: object | null, member: string): PropertyDescriptor | undefined {
  for (
    let currentObject = holder;
    currentObject !== null && currentObject !== undefined;
    currentObject = Object.getPrototypeOf(currentObject)
  ) {
    const descriptor = Object.getOwnPropertyDescriptor(currentObject, member);
    if (descriptor !== undefined) return descriptor;
  }
  return undefined;
}

/** Returns the name of a class, for messages. */
export function nameOf(cls: Class): string {
  return cls.name === "" ? "(anonymous)" : cls.name;
}
