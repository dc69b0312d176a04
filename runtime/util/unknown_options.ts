/**
 * The unknown options of decorators and functions that released programs may call with options of their own, so that these
 * cannot simply be refused. A new function refuses unknown options with `checkNames`.
 *
 * @module
 */

import { distance } from "./suggest.ts";

/** An option that muon does not know. */
export interface UnknownOption {
  /** Its name. */
  readonly option: string;
  /** The known name that is close to it. @default {none is close} */
  readonly meant?: string | undefined;
}

/** The options that a function knows. */
export interface KnownOptions<Name> {
  /** The name of the function. */
  readonly of: string;
  /** All its options. */
  readonly names: readonly Name[];
  /** Whether correct code passes it objects with further members, so that only a close name is a mistake. @default {false} */
  readonly takesMore?: boolean;
}

/** Makes the compiler demand the names that a list lacks. */
type Complete<T, Name> = [keyof T & string] extends [Name] ? unknown
  : { readonly missing: Exclude<keyof T & string, Name> };

/** The most unknown options that a process looks at. A program may pass objects with any keys. */
const MOST_SEEN = 1_000;
const seen = new Set<string>();
/** The warnings for names that are close to none. `undefined`: they are written at once. */
let withheld: string[] | undefined = [];

/** Returns the unknown names in an object. */
export function unknownOptionsOf(given: object, names: readonly string[]): UnknownOption[] {
  return Object.keys(given).filter((key) => !names.includes(key))
    .map((option) => ({
      option,
      meant: names.find((name) => isClose(option.toLowerCase(), name.toLowerCase())),
    }));
}

/**
 * Warns once of each unknown option of a function that is close to a known one. The warning goes to the console, because
 * most of these functions run before there is a log.
 *
 * @param given The options. An instance of a class is not looked at, as a context may stand for `{ signal }`.
 */
export function warnOfNames<T extends object, const Name extends string>(
  given: T | undefined,
  { of, names, takesMore = false }: KnownOptions<Name> & Complete<T, NoInfer<Name>>,
): void {
  if (typeof given !== "object" || given === null || given.constructor?.name !== "Object") return;
  for (const key of Object.keys(given)) {
    if (names.includes(key as Name) || seen.size >= MOST_SEEN || seen.has(`${of} ${key}`)) continue;
    seen.add(`${of} ${key}`);
    const { meant } = unknownOptionsOf({ [key]: true }, names)[0]!;
    const warning = `muon: the unknown option ${JSON.stringify(key)} of ${of} has no effect`;
    if (meant !== undefined) console.warn(`${warning}; did you mean "${meant}"?`);
    else if (takesMore) continue;
    else if (withheld === undefined) console.warn(warning);
    else withheld.push(warning);
  }
}

/** Makes {@link warnOfNames} also warn of names that are close to none, including those that it has seen already. */
export function warnOfAllNames(): void {
  for (const warning of withheld ?? []) console.warn(warning);
  withheld = undefined;
}

/** Whether two names differ by one letter, by two if they are long, or by the order of two neighbours. */
function isClose(given: string, known: string): boolean {
  const most = known.length < 8 ? 1 : 2;
  if (Math.abs(given.length - known.length) > most) return false;
  const at = [...given].findIndex((letter, index) => letter !== known[index]);
  return distance(given, known) <= most ||
    given.slice(0, at) + given[at + 1] + given[at] + given.slice(at + 2) === known;
}
