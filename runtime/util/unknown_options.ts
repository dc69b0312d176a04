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
   * Whether correct code may pass objects with further properties. If so, no name is refused, and a name that is similar to a known name gets a warning. @default {false}
   */
  readonly takesMore?: boolean;
}

/** A type that causes a compile error if a list of names lacks some keys of `T`. */
type RequireAllNames<T, Name> = [keyof T & string] extends [Name] ? unknown
  : { readonly missing: Exclude<keyof T & string, Name> };

/**
 * Maximum number of distinct unknown options that a process checks. The limit is needed because a program may pass
 * objects with any keys.
 */
const MAX_SEEN_OPTIONS = 1_000;
const seenOptions = new Set<string>();

/**
 * Checks the names of a function's options.
 *
 * @param given The options. A context is not checked, because it may be passed in place of `{ signal }`. Nor is any other
 *   instance of a class.
 * @throws {TypeError} If a name is unknown, and `takesMore` is not set.
 */
export function checkOptionNames<T extends object, const Name extends string>(
  given: T | undefined,
  known: KnownOptions<Name> & RequireAllNames<T, NoInfer<Name>>,
): void {
  if (typeof given !== "object" || given === null || given.constructor?.name !== "Object") return;
  if (known.takesMore) return warnOfSimilarNames(given, known);
  const unknown = unknownName(given, known);
  if (unknown !== undefined && !isContext(given)) throw new TypeError(`Unknown option ${unknown}`);
}

/** Whether a plain object is a context, such as the result of `fakeContext`. */
function isContext(given: object): boolean {
  return "signal" in given && typeof Reflect.get(given, "use") === "function";
}

/** Warns once of each name. The warning goes to the console, because most functions run before there is a logger. */
function warnOfSimilarNames(given: object, { of, names }: KnownOptions<string>): void {
  for (const key of Object.keys(given)) {
    if (names.includes(key) || seenOptions.size >= MAX_SEEN_OPTIONS || seenOptions.has(`${of} ${key}`)) {
      continue;
    }
    seenOptions.add(`${of} ${key}`);
    const meant = names.find((name) => isSimilar(key.toLowerCase(), name.toLowerCase()));
    if (meant === undefined) continue;
    console.warn(
      `muon: the unknown option ${JSON.stringify(key)} of ${of} has no effect; did you mean "${meant}"?`,
    );
  }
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
