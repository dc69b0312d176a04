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
  const name = Object.keys(given).find((key) => !names.includes(key));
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

/** The length from which a name with two wrong letters still counts as a misspelling of a known name. */
const MIN_LENGTH_FOR_TWO_TYPOS = 10;

/**
 * Whether `name` is probably a misspelling of `knownName`. The test is stricter than the one that suggests a flag,
 * because an unknown name may be correct: `SENDER` is not a misspelling of `SERVER`.
 */
export function isMisspelling(name: string, knownName: string): boolean {
  const sortLetters = (word: string): string => [...word].sort().join("");
  const isReordered = sortLetters(name) === sortLetters(knownName);
  const maxDistance = isReordered || knownName.length >= MIN_LENGTH_FOR_TWO_TYPOS
    ? 2
    : knownName.length > 3
    ? 1
    : 0;
  return distance(name, knownName) <= maxDistance;
}
