/**
 * Refuses the unknown options of functions, so that a misspelt option cannot pass.
 *
 * @module
 */

import { distance, unknownName } from "./suggest.ts";

/** The options that a function knows. */
export interface KnownOptions<Name> {
  /** The name of the function. */
  readonly of: string;
  /** The names of all options of the function. */
  readonly names: readonly Name[];
  /**
   * Whether correct code may pass objects with further properties. If so, a name is refused only if it is similar to a
   * known name that the object lacks. @default {false}
   */
  readonly takesMore?: boolean;
}

/** A type that causes a compile error if a list of names lacks some keys of `T`. */
type RequireAllNames<T, Name> = [keyof T & string] extends [Name] ? unknown
  : { readonly missing: Exclude<keyof T & string, Name> };

/**
 * Checks the names of a function's options.
 *
 * @param given The options. A context is not checked, because it may be passed in place of `{ signal }`. Nor is any other
 *   instance of a class.
 * @throws {TypeError} If a name is refused.
 */
export function checkOptionNames<T extends object, const Name extends string>(
  given: T | undefined,
  known: KnownOptions<Name> & RequireAllNames<T, NoInfer<Name>>,
): void {
  if (typeof given !== "object" || given === null || given.constructor?.name !== "Object") return;
  const unknown = known.takesMore ? misspeltName(given, known) : unknownName(given, known);
  if (unknown !== undefined && !isContext(given)) throw new TypeError(`Unknown option ${unknown}`);
}

/** Whether a plain object is a context, such as the result of `fakeContext`. */
function isContext(given: object): boolean {
  return "signal" in given && typeof Reflect.get(given, "use") === "function";
}

/** Describes the first name that is similar to a known name which the object lacks, for an error message. */
function misspeltName(given: object, { of, names }: KnownOptions<string>): string | undefined {
  for (const key of Object.keys(given)) {
    if (names.includes(key)) continue;
    const meant = names.find((name) => !(name in given) && isSimilar(key.toLowerCase(), name.toLowerCase()));
    if (meant !== undefined) return `${JSON.stringify(key)} of ${of}; did you mean "${meant}"?`;
  }
  return undefined;
}

/**
 * Whether two names are similar: they differ by one character, by two if the known name is long, or by a swap of two
 * adjacent characters.
 */
function isSimilar(given: string, knownName: string): boolean {
  const maxDistance = knownName.length < 8 ? 1 : 2;
  if (Math.abs(given.length - knownName.length) > maxDistance) return false;
  const firstDifference = [...given].findIndex((letter, index) => letter !== knownName[index]);
  return distance(given, knownName) <= maxDistance ||
    given.slice(0, firstDifference) + given[firstDifference + 1] + given[firstDifference] +
          given.slice(firstDifference + 2) === knownName;
}
