/**
 * Joins the imports of a built file.
 *
 * A merged file has the declarations of all its chunks, and each lists every export of the chunk that it imports. A
 * runtime parses and links all those names at each start, although the file uses less than a third of them.
 *
 * @module
 */

/** As esbuild writes it. The names of chunks set it apart from the imports in the templates of `muon new`. */
const CHUNK_IMPORT = /^import (?:\{([^}]*)\} from )?"(\.[\w./]*\/(?:shared-\d+|chunk-[A-Z\d]{8})\.js)";\n+/gm;

/**
 * Returns the code with one declaration for each imported chunk, without the names that occur nowhere else. That
 * declaration replaces the first import of the chunk, so the modules are evaluated in the same order.
 */
export function joinChunkImports(code: string): string {
  const words = new Set(code.replaceAll(CHUNK_IMPORT, "").match(/[\w$]+/g));
  const namesByPath = new Map<string, readonly string[]>();
  for (const [, list = "", path] of code.matchAll(CHUNK_IMPORT)) {
    const names = list.split(",").map((name) => name.trim());
    const used = names.filter((name) => words.has(name.split(" as ").at(-1)!));
    namesByPath.set(path!, [...namesByPath.get(path!) ?? [], ...used]);
  }
  return code.replaceAll(CHUNK_IMPORT, (_declaration, _list, path: string) => {
    const names = namesByPath.get(path);
    if (names === undefined) return "";
    namesByPath.delete(path);
    return names.length === 0 ? `import "${path}";\n` : `import { ${names.join(", ")} } from "${path}";\n`;
  });
}
