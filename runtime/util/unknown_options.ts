/**
 * Warns of unknown options of decorators and functions. These options cannot simply be refused, because existing
 * programs may pass extra options of their own. A new function should refuse unknown options with `checkNames` instead.
 *
 * @module
 */

import { distance } from "./suggest.ts";

/** An option that muon does not know. */
export interface UnknownOption {
  /** The name of the unknown option. */
  readonly option: string;
  /** The similar known name that the user has probably meant. @default {none is close} */
  readonly meant?: string | undefined;
}

/** The options that a function knows. */
export interface KnownOptions<Name> {
  /** The name of the function. */
  readonly of: string;
  /** The names of all options of the function. */
  readonly names: readonly Name[];
  /**
   * Whether correct code may pass objects with further properties. If so, only a name that is similar to a known name
   * counts as a mistake. @default {false}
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
 * The withheld warnings about names that are not similar to any known name. If `undefined`, such warnings are written
 * immediately.
 */
let withheldWarnings: string[] | undefined = [];

/** Returns the unknown option names in an object, each with a similar known name if there is one. */
export function unknownOptionsOf(given: object, names: readonly string[]): UnknownOption[] {
  return Object.keys(given).filter((key) => !names.includes(key))
    .map((option) => ({
      option,
      meant: names.find((name) => isSimilar(option.toLowerCase(), name.toLowerCase())),
    }));
}

/**
 * Warns once about each unknown option of a function that is similar to a known option. The warning goes to the
 * console, because most of these functions run before there is a logger.
 *
 * @param given The options. An instance of a class is not checked, because a context may be passed in place of `{
 *   signal }`.
 */
export function warnOfNames<T extends object, const Name extends string>(
  given: T | undefined,
  { of, names, takesMore = false }: KnownOptions<Name> & RequireAllNames<T, NoInfer<Name>>,
): void {
  if (typeof given !== "object" || given === null || given.constructor?.name !== "Object") return;
  for (const key of Object.keys(given)) {
    if (
      names.includes(key as Name) || seenOptions.size >= MAX_SEEN_OPTIONS || seenOptions.has(`${of} ${key}`)
    ) continue;
    seenOptions.add(`${of} ${key}`);
    const { meant } = unknownOptionsOf({ [key]: true }, names)[0]!;
    const warning = `muon: the unknown option ${JSON.stringify(key)} of ${of} has no effect`;
    if (meant !== undefined) console.warn(`${warning}; did you mean "${meant}"?`);
    else if (takesMore) continue;
    else if (withheldWarnings === undefined) console.warn(warning);
    else withheldWarnings.push(warning);
  }
}

/**
 * Makes {@link warnOfNames} also warn about names that are not similar to any known name, including the names that it
 * has already seen.
 */
export function warnOfAllNames(): void {
  for (const warning of withheldWarnings ?? []) console.warn(warning);
  withheldWarnings = undefined;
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
