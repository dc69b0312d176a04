/**
 * Turns the `import()`s of the build for the edge into static imports.
 *
 * A Worker is bundled into one file. esbuild then wraps each module that an `import()` can reach in a function, even if
 * it drops that `import()` as unused, and V8 parses the wrapped code twice. Without the wrappers, an isolate starts about
 * a tenth faster. The chunks stay as they are, so a bundler still leaves out those that a program does not use.
 *
 * @module
 */

import { readFile, writeFile } from "node:fs/promises";
import { dirname, resolve } from "node:path";

/** The imports of other chunks, as esbuild writes them when it minifies. */
const STATIC_IMPORT = /\b(?:from|import)"(\.\.?\/[^"]+\.js)"/g;
const LAZY_IMPORT = /\bimport\("(\.\.?\/[^"]+\.js)"\)/g;

/**
 * Rewrites the minified files that some entries reach. An `import()` stays if a static import would close a cycle,
 * because a chunk could then run before the chunks that it needs.
 *
 * @param entries Absolute paths.
 */
export async function makeImportsStatic(entries: readonly string[]): Promise<void> {
  const files = new Map<string, { readonly code: string; readonly imports: string[] }>();
  const reached = new Set(entries);
  for (const file of reached) {
    const code = await readFile(file, "utf8");
    const find = (pattern: RegExp): string[] =>
      Array.from(code.matchAll(pattern), ([, specifier]) => resolve(dirname(file), specifier!));
    const imports = find(STATIC_IMPORT);
    files.set(file, { code, imports });
    for (const imported of [...imports, ...find(LAZY_IMPORT)]) reached.add(imported);
  }
  const loads = (from: string, to: string): boolean => {
    const loaded = new Set([from]);
    for (const file of loaded) for (const imported of files.get(file)!.imports) loaded.add(imported);
    return loaded.has(to);
  };
  for (const [file, { code, imports }] of files) {
    const added: string[] = [];
    const rewritten = code.replaceAll(LAZY_IMPORT, (original, specifier: string) => {
      const target = resolve(dirname(file), specifier);
      if (loads(target, file)) return original;
      imports.push(target);
      const name = `staticImport${added.length}`;
      added.push(`import*as ${name} from"${specifier}";`);
      return `Promise.resolve(${name})`;
    });
    if (added.length > 0) await writeFile(file, added.join("") + rewritten);
  }
}
