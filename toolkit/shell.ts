/**
 * Writes commands that a user pastes into a shell.
 *
 * @module
 */

/** Quotes a word if a shell would change it. */
export function quoteForShell(word: string): string {
  return /^[\w.,/:@-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

/**
 * The tag for a command whose values are each one word, such as a topic or a path. The value of a flag is joined to it
 * with `=` if it begins with a dash, so that it is not read as a flag.
 */
export function shell(texts: TemplateStringsArray, ...words: readonly string[]): string {
  return texts.reduce((command, text, at) => {
    const word = words[at - 1]!;
    return (word.startsWith("-") ? command.replace(/(--\w+) $/, "$1=") : command) + quoteForShell(word) +
      text;
  });
}
