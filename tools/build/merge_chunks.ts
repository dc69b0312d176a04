/**
 * Merges the chunks of a bundle that are always loaded together.
 *
 * @module
 */

import { build, type BuildOptions, type Metafile, type Plugin } from "esbuild";
import { writeFile } from "node:fs/promises";
import { dirname, join, relative, resolve, sep } from "node:path";
import { type Chunk, groupSmallChunks } from "./small_chunks.ts";

/**
 * esbuild creates a chunk for each set of entries that share code, and counts every `import()` as an entry. That makes
 * many small files, which are slow to load. This merges all chunks that the same programs load at startup, and small ones
 * among the others.
 *
 * @param first The build with `splitting`. `folder`: where it was written. `from`: where the paths in its metafile
 * start. `metafile`: its metafile.
 * @param programs What each kind of program loads at its start: a public entry, and the modules that it always loads
 * with `import()`. Paths as in the metafile.
 * @param options Options of the second build. `outdir` is required. `portable`: users bundle entries for the edge.
 *
 * @example
 * ```ts
 * await mergeChunks({ folder, from: source, metafile }, [["mod.js", "late.js"], ["edge.js"]], { outdir: "dist" });
 * ```
 */
export async function mergeChunks(
  { folder, from, metafile }: { readonly folder: string; readonly from: string; readonly metafile: Metafile },
  programs: readonly (readonly string[])[],
  { portable = false, ...options }: BuildOptions & { readonly portable?: boolean },
): Promise<void> {
  const outputs = new Map(
    Object.entries(metafile.outputs)
      .filter(([file]) => file.endsWith(".js"))
      .map(([file, output]) => [resolve(from, file), output]),
  );
  /** Returns the programs that reach each file, through static imports or through all. */
  const reachedBy = (through: "static" | "all"): Map<string, number[]> => {
    const reached = new Map<string, number[]>();
    for (const [program, entries] of programs.entries()) {
      const visit = (file: string) => {
        const by = reached.get(file) ?? [];
        if (by.includes(program)) return;
        reached.set(file, [...by, program]);
        for (const { path, kind, external } of outputs.get(file)!.imports) {
          if ((through === "all" || kind === "import-statement") && external !== true) {
            visit(resolve(from, path));
          }
        }
      };
      for (const [file, { entryPoint }] of outputs) if (entries.includes(entryPoint ?? "")) visit(file);
    }
    return reached;
  };
  const loadedBy = reachedBy("static");
  // A user's bundler follows `import()`, too. No entry may gain imports by the merge that it cannot have on the edge.
  const bundledBy = reachedBy("all");
  const needsNode = (file: string): boolean => {
    const reached = new Set([file]);
    for (const each of reached) {
      for (const { path, external } of outputs.get(each)!.imports) {
        if (path.startsWith("node:")) return true;
        if (external !== true) reached.add(resolve(from, path));
      }
    }
    return false;
  };

  const groups = new Map<string, string[]>();
  for (const [file, { entryPoint }] of outputs) {
    const key = [loadedBy.get(file), ...portable ? [bundledBy.get(file), needsNode(file)] : []].join(" ");
    if (loadedBy.has(file) && entryPoint === undefined) groups.set(key, [...groups.get(key) ?? [], file]);
  }
  /** For each chunk: the merged file, and the names of the chunk's exports there. */
  const merged = new Map<string, { readonly into: string; readonly names: readonly string[] }>();
  const others = [...outputs].flatMap(([file, { entryPoint }]) =>
    portable && entryPoint === undefined && !loadedBy.has(file) ? file : []
  );
  const together = [...groups.values(), ...groupSmallChunks(chunksOf(outputs, from), others)];
  const files = [...outputs.keys()].filter((file) => !together.some((chunks) => chunks.includes(file)));
  for (const [index, chunks] of together.entries()) {
    const into = join(folder, "chunks", `shared-${index + 1}.js`);
    const taken = new Set<string>();
    const lines = chunks.map((file, at) => {
      const names = outputs.get(file)!.exports.map((name) => {
        const free = taken.has(name) ? `${name}_${at}` : name;
        taken.add(free);
        return free;
      });
      merged.set(file, { into, names });
      return reexport(outputs.get(file)!.exports, names, `./${specifierOf(dirname(into), file)}`);
    });
    await writeFile(into, lines.join("\n"));
    files.push(into);
  }

  const redirect: Plugin = {
    name: "merged chunks",
    setup({ onResolve, onLoad }) {
      onResolve({ filter: /^\.{1,2}\// }, ({ path, importer, resolveDir, kind, namespace }) => {
        if (kind === "entry-point") return undefined;
        const file = resolve(resolveDir, path);
        const target = merged.get(file);
        if (namespace === "renamed" || target === undefined) return { path, external: true };
        if (target.into === importer || target.into === merged.get(importer)?.into) return undefined;
        // The path to the merged file depends on the folder of the importer.
        const suffix = `?${specifierOf(folder, resolveDir)}`;
        const inside = specifierOf(folder, file);
        return { path: inside, namespace: "renamed", suffix, pluginData: resolveDir, sideEffects: false };
      });
      onLoad({ filter: /.*/, namespace: "renamed" }, ({ path, pluginData: resolveDir }) => {
        const file = resolve(folder, path);
        const { into, names } = merged.get(file)!;
        const from = specifierOf(resolveDir, into);
        const contents = reexport(
          names,
          outputs.get(file)!.exports,
          from.startsWith(".") ? from : `./${from}`,
        );
        return { contents, resolveDir };
      });
    },
  };
  await build({
    ...options,
    entryPoints: files,
    outbase: folder,
    bundle: true,
    plugins: [redirect],
    // Bare imports only set the order of evaluation. These files load the merged file through another import.
    logOverride: { "ignored-bare-import": "silent" },
  });
}

/** Returns a relative path as an import writes it: with `/` on every system. */
function specifierOf(from: string, to: string): string {
  return relative(from, to).replaceAll(sep, "/");
}

function chunksOf(
  outputs: ReadonlyMap<string, Metafile["outputs"][string]>,
  from: string,
): Map<string, Chunk> {
  const chunks = new Map([...outputs].map(([file, output]) => {
    const own = output.imports.filter(({ kind, external }) =>
      kind === "import-statement" && external !== true
    );
    return [file, {
      bytes: output.bytes,
      imports: own.map(({ path }) => resolve(from, path)),
      loadedBy: new Set<string>(),
      leadsOn: own.length < output.imports.length,
    }];
  }));
  for (const [entry, { entryPoint }] of outputs) {
    const loaded = new Set(entryPoint === undefined ? [] : [entry]);
    for (const file of loaded) {
      chunks.get(file)!.loadedBy.add(entry);
      for (const imported of chunks.get(file)!.imports) loaded.add(imported);
    }
  }
  return chunks;
}

function reexport(names: readonly string[], as: readonly string[], from: string): string {
  const list = names.map((name, at) => name === as[at] ? name : `${name} as ${as[at]}`);
  return `export { ${list.join(", ")} } from ${JSON.stringify(from)};`;
}
