/**
 * The code of a page: its blocks of TypeScript, and what they print.
 *
 * @module
 */

/** A block of TypeScript. */
export interface Snippet {
  /** The line of the page on which it begins. */
  readonly line: number;
  readonly code: string;
  /** Its name, if its first line is a comment that begins with one: `// main.ts`. */
  readonly file: string | undefined;
  /** What it prints: the block of text that follows it, with nothing but space between. */
  readonly output: string | undefined;
}

/**
 * Finds the blocks of TypeScript of a page.
 *
 * @param markdown The page.
 */
export function snippetsOf(markdown: string): Snippet[] {
  const found: Snippet[] = [];
  const blocks = [...markdown.matchAll(/^```(\w+)\n([\s\S]*?)^```$/gm)];
  for (const [index, block] of blocks.entries()) {
    const [whole, language, code = ""] = block;
    // The files of other test runners run in test_recipes_test.ts.
    if (language !== "ts" || /^\/\/ \w+\.(test|config)\.ts\n/.test(code)) continue;
    // The manual of 0.1.0 has files for database layers, which need more packages.
    if (code.startsWith("// db/")) continue;
    // The file of the guide to Drizzle runs in package/drizzle_test.ts.
    if (code.startsWith("// shop/")) continue;
    // So do the files for Next.js and Sentry, which run in platforms/.
    if (/^\/\/ (app|src)\//.test(code)) continue;
    const next = blocks[index + 1];
    const between = markdown.slice(block.index + whole.length, next?.index);
    found.push({
      line: markdown.slice(0, block.index).split("\n").length,
      code,
      file: /^\/\/ (\w+\.ts)\b/.exec(code)?.[1],
      output: next?.[1] === "text" && between.trim() === "" ? next[2] : undefined,
    });
  }
  return found;
}

/** Returns all code blocks of a page. A block whose first line is a comment with a path is that file. */
export function blocksOf(markdown: string): { language: string; code: string; path: string | undefined }[] {
  return [...markdown.matchAll(/^```(\w+)\n([\s\S]*?)^```$/gm)].map(([, language = "", code = ""]) => ({
    language,
    code,
    path: /^(?:\/\/|#) ([\w/.]+\.\w+)\n/.exec(code)?.[1],
  }));
}
