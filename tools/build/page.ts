/**
 * Bundles the pages of `muon web` and `muon api` into one module, which replaces `web/static/page_files.ts` in the npm package.
 *
 * @module
 */

import { build, type Plugin } from "esbuild";
import { readFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { ROOT } from "../runtimes.ts";

const PAGE = join(ROOT, "toolkit", "dashboard", "page");

/**
 * Minifies the templates of the page's scripts, which esbuild leaves as they are. htm ignores indentation and the line
 * breaks around tags, and reads `<//>` as any closing tag.
 */
const MINIFY_TEMPLATES: Plugin = {
  name: "minify templates",
  setup: ({ onLoad }) =>
    onLoad({ filter: /[\\/]page[\\/]\w+\.js$/ }, async ({ path }) => ({
      contents: (await readFile(path, "utf8"))
        .replaceAll(/^ +/gm, "")
        .replaceAll(/(?<=[>}`])\n(?=<)|(?<=>)\n(?=\$\{|`)/g, "")
        .replaceAll(/<\/\w+>/g, "<//>"),
    })),
};

/**
 * Returns the source of a module with the page's files, minified, and with Preact and htm inside.
 *
 * @param without The names of the files to leave out.
 */
export async function bundlePage(without: readonly string[] = []): Promise<string> {
  const { outputFiles } = await build({
    entryPoints: ["main.js", "docs.js", "style.css", "docs.css"].map((file) => join(PAGE, file)),
    absWorkingDir: PAGE,
    outdir: PAGE,
    bundle: true,
    // Both pages have Preact and the forms.
    splitting: true,
    chunkNames: "shared",
    minify: true,
    format: "esm",
    target: "es2023",
    write: false,
    logLevel: "warning",
    plugins: [MINIFY_TEMPLATES],
  });
  const files: Record<string, { readonly type: string; readonly text: string }> = {};
  for (const { path, text } of outputFiles) {
    const type = path.endsWith(".css") ? "text/css" : "text/javascript";
    files[basename(path)] = { type: `${type}; charset=utf-8`, text };
  }
  for (const name of ["index.html", "docs.html"]) {
    files[name] = { type: "text/html; charset=utf-8", text: await readFile(join(PAGE, name), "utf8") };
  }
  for (const name of without) delete files[name];
  return `const files = new Map(Object.entries(${JSON.stringify(files)}));\n` +
    "export const pageFile = async (name) => files.get(name);\n";
}
