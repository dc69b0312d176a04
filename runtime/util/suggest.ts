/**
 * Suggests the nearest known word for a misspelt one.
 *
 * @module
 */

/** Maximum number of wrong letters. With more, a suggestion would only confuse. */
const MOST_STEPS = 3;

/**
 * Returns the word that needs the fewest letters changed, added or removed, at most three; `undefined` if no word is
 * that close. Case is ignored.
 *
 * @param word The misspelt word.
 * @param words The known words.
 *
 * @example
 * ```ts
 * nearest("--registy", ["--registry", "--broker"]); // "--registry"
 * ```
 */
export function nearest(word: string, words: readonly string[]): string | undefined {
  let best: string | undefined;
  // At most half of the letters after the last dot may be wrong. Otherwise a short word would match almost any other.
  let least = 1 + Math.min(MOST_STEPS, Math.floor((word.length - 1 - word.lastIndexOf(".")) / 2));
  for (const candidate of words) {
    // The difference in length is the least number of steps. This check avoids slow comparisons with long input.
    if (Math.abs(word.length - candidate.length) >= least) continue;
    const steps = distance(word.toLowerCase(), candidate.toLowerCase());
    if (steps < least) [best, least] = [candidate, steps];
  }
  return best;
}

/**
 * Returns the nearest word as a question, for the end of an error message; empty if no word is close.
 *
 * @example
 * ```ts
 * didYouMean("etdc", ["etcd", "memory"]); // '; did you mean "etcd"?'
 * ```
 */
export function didYouMean(word: string, words: readonly string[]): string {
  const found = nearest(word, words);
  return found === undefined ? "" : `; did you mean ${JSON.stringify(found)}?`;
}

/** The warning for an unknown option that is close to a known one. */
export const MISSPELT_OPTION = "an unknown option has no effect, and is probably misspelt";

/** An option that muon does not know. */
export interface UnknownOption {
  /** Its name. */
  readonly option: string;
  /** The known name that is close to it. @default {none is close} */
  readonly meant?: string | undefined;
}

/** Returns the unknown names in an object. */
export function unknownOptionsOf(given: object, names: readonly string[]): UnknownOption[] {
  return Object.keys(given).filter((key) => !names.includes(key))
    .map((option) => ({ option, meant: nearest(option, names) }));
}

/** The most unknown options that a process looks at. A program may pass objects with any keys. */
const MOST_SEEN = 1_000;
const seenOptions = new Set<string>();

/** Makes the compiler demand the names that a list lacks. */
type Complete<T, Name> = [keyof T & string] extends [Name] ? unknown
  : { readonly missing: Exclude<keyof T & string, Name> };

/**
 * Warns once on the console of each unknown option that is close to a known one. It is for functions that have always
 * ignored unknown options, which may be the program's own; most of them run before there is a log. A new function refuses
 * unknown options with `checkNames`.
 *
 * @param given The options. An instance of a class is not looked at, as a context may stand for `{ signal }`.
 * @param known `of`: name of the function. `names`: all its options.
 */
export function warnOfNames<T extends object, const Name extends string>(
  given: T | undefined,
  { names, of }: { readonly names: readonly Name[]; readonly of: string } & Complete<T, NoInfer<Name>>,
): void {
  if (typeof given !== "object" || given === null || given.constructor?.name !== "Object") return;
  for (const option of Object.keys(given)) {
    if (
      names.includes(option as Name) || seenOptions.size >= MOST_SEEN || seenOptions.has(`${of} ${option}`)
    ) continue;
    seenOptions.add(`${of} ${option}`);
    const question = didYouMean(option, names);
    if (question !== "") {
      console.warn(`muon: the unknown option ${JSON.stringify(option)} of ${of} has no effect${question}`);
    }
  }
}

/**
 * Describes the first unknown name in an object, for an error message; `undefined` if all names are known.
 *
 * @example
 * ```ts
 * unknownName({ timout: 5 }, { names: ["timeout", "retries"], of: "policy" });
 * // '"timout" of policy; there are timeout, retries; did you mean "timeout"?'
 * ```
 */
export function unknownName(
  given: object,
  { names, of }: { readonly names: readonly string[]; readonly of?: string },
): string | undefined {
  const name = unknownOptionsOf(given, names)[0]?.option;
  if (name === undefined) return undefined;
  return `${JSON.stringify(name)}${of === undefined ? "" : ` of ${of}`}; there are ${names.join(", ")}${
    didYouMean(name, names)
  }`;
}

/** Levenshtein's distance, row by row. Source: V. I. Levenshtein, 1966; Wagner and Fischer, 1974. */
export function distance(a: string, b: string): number {
  let row = Array.from({ length: b.length + 1 }, (_, i) => i);
  for (let i = 1; i <= a.length; i++) {
    const next = [i];
    for (let j = 1; j <= b.length; j++) {
      next[j] = Math.min(row[j]! + 1, next[j - 1]! + 1, row[j - 1]! + (a[i - 1] === b[j - 1] ? 0 : 1));
    }
    row = next;
  }
  return row[b.length]!;
}
