/**
 * Builds the npm package, JavaScript and declarations, into `dist/` or the given folder.
 *
 * ```
 * deno task build [folder]
 * ```
 *
 * tsc creates a file for each source. esbuild then bundles the JavaScript: code that is loaded together is in one file,
 * and code that is loaded later or only by some entries is in others. Many small files would slow down the start.
 *
 * @module
 */

import { build as bundle, type BuildOptions, type Metafile, stop, transform } from "esbuild";
import { readFileSync, writeFileSync } from "node:fs";
import { copyFile, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import process from "node:process";
import { joinChunkImports } from "./chunk_imports.ts";
import { bundlePage } from "./page.ts";
import { EDGE_CHUNKS, EDGE_EXPORTS, EDGE_FOLDER, EDGE_STARTS, forEdge } from "./edge.ts";
import { mergeChunks } from "./merge_chunks.ts";
import { unbuiltFiles } from "../npm/unbuilt.ts";
import { pruneDeclarations } from "./prune_declarations.ts";
import { makeImportsStatic } from "./static_imports.ts";
import { step } from "../check/steps.ts";
import { currentRuntime, ROOT } from "../runtimes.ts";

/** The programs in `package.json`. They are in the folder `bin`, and share the library's chunks. */
const MAINS = ["toolkit/cli/muon.js", "toolkit/codegen/protoc_main.js"];

/** What every process with the defaults loads. */
const DEFAULTS = ["assembler.js", "engines/sqlite/broker/sqlite.js"];

/** What `muon call` loads. The other commands load most of it. */
const CALL = [
  ...DEFAULTS,
  "adapters/node/mod.js",
  "toolkit/cli/muon.js",
  "toolkit/cli/main.js",
  "toolkit/cli/commands/call.js",
  "runtime/service/connect.js",
  "runtime/registry/file/file.js",
];

/** What programs load at their start: a service with the defaults on each runtime, one on the edge, one with plugins. */
const STARTS = [
  ["mod.js", ...DEFAULTS, "adapters/node/mod.js"],
  ["mod.js", ...DEFAULTS, "adapters/bun/mod.js", "adapters/deno/mod.js"],
  ["edge/mod.js"],
  ["plugin.js"],
];

/** These entries share no chunks with the library, which a page would have to load whole. */
const BROWSER = [
  "web/client/mod.js",
  "web/client/queries.js",
  "web/client/sockets.js",
  "decorators/contract.js",
];

/** It is bundled, so that the packed package need not depend on it: see `prepack` in `npm/lifecycle.mjs`. */
const CBOR_X = join(ROOT, "node_modules", "cbor-x");
/** Its router is bundled, so that patterns of middleware are compared alike whichever release of Hono a project has. */
const HONO = join(ROOT, "node_modules", "hono");

/** The modules of other packages that the build contains. */
const BUNDLED: Record<string, string> = {
  "cbor-x/encode": join(CBOR_X, "encode.js"),
  "hono/router/trie-router": join(HONO, "dist", "router", "trie-router", "index.js"),
  "hono/utils/mime": join(HONO, "dist", "utils", "mime.js"),
};

/** The doc comments of members, which the declarations have, too, and the names of merged chunks. */
const COMMENTS = /^ *\/\*\*(?:[^*]|\*(?!\/))*\*\/\n|^\/\/ (?:renamed:)?chunks\/.*\n/gm;
/** With the character after it. */
const INDENTATION = /^ +.?/gm;
const WRAPPED_IMPORT = /import\(__rewriteRelativeImportExtension\((?=\s*\/\* webpackIgnore)/g;

const SHARED: BuildOptions = {
  packages: "external",
  format: "esm",
  platform: "node",
  target: "es2023",
  logLevel: "warning",
};

const [folder = "dist"] = process.argv.slice(2);
const out = resolve(ROOT, folder);

const { exports, peerDependencies, peerDependenciesMeta } = JSON.parse(
  await readFile(join(ROOT, "package.json"), "utf8"),
) as {
  exports: Record<string, string | { default: string }>;
  peerDependencies: object;
  peerDependenciesMeta: object;
};
const library = Object.values(exports).flatMap((target) =>
  typeof target === "string" ? [] : target.default.replace("./dist/", "")
);

// Remove old files, so that they are not published.
await rm(out, { recursive: true, force: true });
// On this runtime, as an install from git has none of the pinned ones.
const built = await step("build", [
  process.execPath,
  ...currentRuntime() === "deno" ? ["run", "-A"] : [],
  join(ROOT, "node_modules", "typescript", "bin", "tsc"),
  ...["-p", join(ROOT, "tsconfig.build.json"), "--outDir", out],
]);
if (built) {
  await putTogether();
  await pruneDeclarations(out, library.map((file) => file.replace(/\.js$/, ".d.ts")));
  await copyFile(join(CBOR_X, "LICENSE"), join(out, "cbor-x.LICENSE"));
  await copyFile(join(HONO, "LICENSE"), join(out, "hono.LICENSE"));
}
process.exit(built ? 0 : 1);

/** Replaces the JavaScript files of the sources by a few bundles. */
async function putTogether(): Promise<void> {
  try {
    await writeFile(join(out, "web", "static", "page_files.js"), await bundlePage());
    await unwrapImports();
    const { folder, metafile } = await split();
    const sources = (await readdir(out, { recursive: true })).filter((file) =>
      /^(?!\.chunks).*\.js$/.test(file)
    );
    // A Worker serves no dashboard.
    await writeFile(
      join(out, "web", "static", "page_files.js"),
      await bundlePage(["main.js", "index.html", "style.css"]),
    );
    await buildForEdge();
    const browser = await bundle({
      ...SHARED,
      entryPoints: BROWSER,
      outdir: out,
      outbase: out,
      allowOverwrite: true,
      absWorkingDir: out,
      bundle: true,
      alias: BUNDLED,
      write: false,
    });
    for (const file of sources) await rm(join(out, file));
    await mergeChunks({ folder, from: out, metafile }, [...STARTS, CALL], {
      ...SHARED,
      absWorkingDir: folder,
      outdir: out,
      portable: true,
    });
    for (const { path, text } of browser.outputFiles!) await writeFile(path, text);
    const bundles = (await readdir(out, { recursive: true }))
      .filter((file) => file.endsWith(".js") && !file.startsWith(EDGE_FOLDER)).map((file) => join(out, file));
    // All at once, so that esbuild never waits for the next file. Synchronous calls keep only one file open.
    await Promise.all(bundles.map(async (path) => {
      writeFileSync(path, markForBun(await shorten(joinChunkImports(readFileSync(path, "utf8")))));
    }));
    await writeUnbuiltFiles(metafile);
  } finally {
    await stop();
    await rm(join(out, ".chunks"), { recursive: true, force: true });
  }
}

/**
 * tsc wraps a computed argument of `import()` in a call. That would hide the comments for users' bundlers, and hide
 * `@deno/kv` from Bun. The imports that have such comments name no source of muon, so they need no rewriting.
 */
async function unwrapImports(): Promise<void> {
  for (const file of await readdir(out, { recursive: true })) {
    if (!file.endsWith(".js")) continue;
    const code = await readFile(join(out, file), "utf8");
    const unwrapped = code.replaceAll(WRAPPED_IMPORT, "import((");
    if (unwrapped !== code) await writeFile(join(out, file), unwrapped);
  }
}

/** Makes a file smaller, but keeps the names and the lines, which stack traces show. */
async function shorten(code: string): Promise<string> {
  const minified = async (code: string) => (await transform(code, { minifyWhitespace: true })).code;
  const meaning = await minified(code);
  // Only the lines of templates are still indented there.
  const ofTemplates = new Set(meaning.match(INDENTATION));
  const unindented = (text: string): string =>
    text.replaceAll(INDENTATION, (start) => ofTemplates.has(start) ? start : start.trimStart());
  const withoutComments = code.replaceAll(COMMENTS, "");
  for (const shorter of [unindented(withoutComments), withoutComments, unindented(code)]) {
    // What matches may be a part of a template.
    if (shorter === code || await minified(shorter) === meaning) return shorter;
  }
  return code;
}

/**
 * Tells Bun that a file needs no transpiling, which takes a third of a start with an empty cache, as in a container. Bun
 * reads such a file as Latin-1.
 */
function markForBun(code: string): string {
  return /^#!|[^\0-\x7f]/.test(code) ? code : `// @bun\n${code}`;
}

/** Bundles the entries. Code that several entries or an `import()` load goes into separate files. */
async function split() {
  // Inside `out`, so that the comments in the output contain no paths of this machine.
  const folder = join(out, ".chunks");
  const { metafile } = await bundle({
    ...SHARED,
    entryPoints: [...library, ...MAINS].map((file) => ({
      in: join(out, file),
      out: `${MAINS.includes(file) ? "bin/" : ""}${file.replace(/\.js$/, "")}`,
    })),
    // So that the output contains no paths of this machine.
    absWorkingDir: out,
    outdir: folder,
    outbase: out,
    chunkNames: "chunks/[name]-[hash]",
    bundle: true,
    // Shared code exists only once, so that `instanceof` works across entries.
    splitting: true,
    alias: BUNDLED,
    metafile: true,
  });
  return { folder, metafile: metafile! };
}

/** Writes the build of `tools/build/edge.ts` in this folder. Users bundle it again, so only what their bundles all have is merged. */
async function buildForEdge(): Promise<void> {
  const entries = Object.entries(exports).flatMap(([name, target]) =>
    typeof target !== "string" && EDGE_EXPORTS.test(name) ? target.default.replace("./dist/", "") : []
  );
  const [folder, outdir] = [join(out, ".chunks", EDGE_FOLDER), join(out, EDGE_FOLDER)];
  // With a twin, an entry keeps no code of its own, which each program that imports it would get. The twin must not
  // name the entry's namespace: that object would keep every export in users' bundles.
  await writeFile(join(out, "twin.js"), 'export * from "./mod.js"; export * from "./os/mod.js";');
  const { metafile } = await bundle({
    ...SHARED,
    entryPoints: [...entries, ...EDGE_CHUNKS, "twin.js"].map((file) => join(out, file)),
    absWorkingDir: out,
    outdir: folder,
    outbase: out,
    chunkNames: "chunks/[name]-[hash]",
    bundle: true,
    splitting: true,
    alias: BUNDLED,
    plugins: [forEdge(out)],
    metafile: true,
  });
  const options = { ...SHARED, absWorkingDir: folder, outdir, minify: true };
  await mergeChunks({ folder, from: out, metafile: metafile! }, EDGE_STARTS, options);
  for (const file of [...EDGE_CHUNKS, "twin.js", "../twin.js"]) await rm(join(outdir, file));
  // Bundlers skip these imports of chunks without side effects, and warn about each.
  for (const file of await readdir(outdir, { recursive: true })) {
    if (!file.endsWith(".js")) continue;
    const code = await readFile(join(outdir, file), "utf8");
    await writeFile(join(outdir, file), code.replaceAll(/(?<=^|[;}])import"\.[^"]+\.js";/g, ""));
  }
  // The lazy modules of the other entries are mostly drivers, of which a program should run only those that it uses.
  await makeImportsStatic(["edge/mod.js", "mod.js"].map((file) => join(outdir, file)));
  // Outside of node_modules, Vite looks for optional packages only in the nearest manifest, and only if that has a name.
  const manifest = {
    name: "@muon/muon-workerd",
    private: true,
    type: "module",
    sideEffects: false,
    peerDependencies,
    peerDependenciesMeta,
  };
  await writeFile(join(outdir, "package.json"), `${JSON.stringify(manifest)}\n`);
}

async function writeUnbuiltFiles({ outputs }: Metafile): Promise<void> {
  const entries = Object.values(outputs).flatMap(({ entryPoint = "", exports }) =>
    library.includes(entryPoint)
      ? { source: entryPoint.replace(/\.js$/, ".ts"), hasDefault: exports.includes("default") }
      : []
  );
  for (const [file, text] of unbuiltFiles(entries)) {
    await writeFile(join(out, file), text, { mode: text.startsWith("#!") ? 0o755 : 0o644 });
  }
}
