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

import { build as bundle, type BuildOptions, stop } from "esbuild";
import { readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import process from "node:process";
import { bundlePage } from "./build_page.ts";
import { mergeChunks } from "./merge_chunks.ts";
import { step, tsc } from "./steps.ts";
import { ROOT } from "./runtimes.ts";

/** Folder of the programs in `package.json`. They have their own chunks, as they load less than the library. */
const PROGRAMS = "bin";

/** Modules that programs load step by step. Each has its own file, which includes the code that only it uses. */
const STEPS = [
  "toolkit/cli/main.js",
  "toolkit/cli/commands/list.js",
  "assembler.js",
  "adapters/node/mod.js",
  "runtime/registry/file/file.js",
];

/** What `muon call` loads in addition. Most other commands load the same. */
const CALL = [
  "toolkit/cli/commands/call.js",
  "runtime/service/connect.js",
  "runtime/broker/sqlite/sqlite.js",
  "runtime/transport/ws/ws.js",
  "runtime/transport/http/http.js",
  "runtime/transport/mucp/mucp.js",
];

/** What programs load at their start: a service with the defaults, one on the edge, one with plugins. */
const STARTS = [
  [
    "mod.js",
    "adapters/node/mod.js",
    "runtime/registry/file/file.js",
    "runtime/broker/sqlite/sqlite.js",
    "runtime/transport/ws/ws.js",
    "runtime/transport/http/http.js",
    "runtime/transport/mucp/mucp.js",
  ],
  ["edge.js"],
  ["plugin.js"],
];

const SHARED: BuildOptions = {
  packages: "external",
  format: "esm",
  platform: "node",
  target: "es2023",
  logLevel: "warning",
};

const [folder = "dist"] = process.argv.slice(2);
const out = resolve(ROOT, folder);

// Remove old files, so that they are not published.
await rm(out, { recursive: true, force: true });
const built = await step("build", tsc("-p", join(ROOT, "tsconfig.build.json"), "--outDir", out));
if (built) await putTogether();
process.exit(built ? 0 : 1);

/** Replaces the JavaScript files of the sources by a few bundles. */
async function putTogether(): Promise<void> {
  const { exports, bin } = JSON.parse(await readFile(join(ROOT, "package.json"), "utf8")) as {
    exports: Record<string, string | { default: string }>;
    bin: Record<string, string>;
  };
  const library = Object.values(exports).flatMap((target) =>
    typeof target === "string" ? [] : target.default.replace("./dist/", "")
  );
  const programs = Object.values(bin).map((file) => file.replace(`dist/${PROGRAMS}/`, ""));
  try {
    await writeFile(join(out, "toolkit", "web", "page.js"), await bundlePage());
    const bundles = [await split(library, "library"), await split([...programs, ...STEPS], "programs")];
    for (const file of await readdir(out, { recursive: true })) {
      if (/^(?!\.chunks).*\.js(\.map)?$/.test(file)) await rm(join(out, file));
    }
    for (const [at, outdir] of [out, join(out, PROGRAMS)].entries()) {
      const { folder, metafile, entryPoints } = bundles[at]!;
      const starts = at === 0 ? STARTS : [...entryPoints.map((file) => [file]), CALL];
      await mergeChunks({ folder, from: out, metafile }, starts, {
        ...SHARED,
        absWorkingDir: folder,
        outdir,
        // The files do not refer to their source maps, as Deno would read those at every start.
        sourcemap: "external",
      });
    }
  } finally {
    await stop();
    await rm(join(out, ".chunks"), { recursive: true, force: true });
  }
}

/** Bundles the entries. Code that several entries or an `import()` load goes into separate files. */
async function split(entryPoints: readonly string[], name: string) {
  // Inside `out`, so that the source maps contain no paths of this machine.
  const folder = join(out, ".chunks", name);
  const { metafile } = await bundle({
    ...SHARED,
    entryPoints: entryPoints.map((file) => join(out, file)),
    // So that the output contains no paths of this machine.
    absWorkingDir: out,
    outdir: folder,
    outbase: out,
    chunkNames: "chunks/[name]-[hash]",
    bundle: true,
    // Shared code exists only once, so that `instanceof` works across entries.
    splitting: true,
    sourcemap: "inline",
    metafile: true,
  });
  return { folder, metafile: metafile!, entryPoints };
}
