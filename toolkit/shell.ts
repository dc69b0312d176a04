/**
 * Writes commands that a user pastes into a shell.
 *
 * @module
 */

/** Quotes a word if a shell would change it. */
export function quoteForShell(word: string): string {
  return /^[\w.,/:@-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

/** The tag for a command whose values are each one word, such as a topic or a path. */
export function shell(texts: TemplateStringsArray, ...words: readonly string[]): string {
  return String.raw({ raw: texts }, ...words.map(quoteForShell));
}
