/**
 * Serves the files of the dashboard and of `/docs` in a checkout of muon. They are served unbundled, with Preact and
 * htm from `node_modules`, so that a change shows when the page is reloaded. The build replaces this module with a
 * module that contains the bundled files.
 *
 * `/docs` uses the forms and the styles of the dashboard, so the files of both pages are in the dashboard's folder.
 *
 * @module
 */

import { importApart } from "../../runtime/base/system/async_context.ts";

/** A file, as a browser gets it. */
export interface PageFile {
  /** Its media type. */
  readonly type: string;
  /** Its text. */
  readonly text: string;
}

/** Packages that the page imports. */
const PACKAGES = ["preact", "preact/hooks", "htm"];
const CONTENT_TYPES: Readonly<Record<string, string>> = {
  css: "text/css; charset=utf-8",
  html: "text/html; charset=utf-8",
  js: "text/javascript; charset=utf-8",
};

/**
 * Reads a file of the page.
 *
 * @param name `index.html`, or `packages/preact.js` for a package.
 * @returns `undefined` if there is no such file.
 */
export async function pageFile(name: string): Promise<PageFile | undefined> {
  const type = CONTENT_TYPES[name.slice(name.lastIndexOf(".") + 1)];
  const packageName = PACKAGES.find((candidate) => name === `packages/${candidate}.js`);
  if (type === undefined || (packageName === undefined && !/^\w+\.\w+$/.test(name))) return undefined;
  // Import the package first, because in a project that links a clone of muon, Deno fetches a package only when it is
  // imported.
  if (packageName !== undefined) await importApart(() => import(packageName));
  const url = packageName === undefined
    ? new URL(`../../toolkit/dashboard/page/${name}`, import.meta.url).href
    : import.meta.resolve(packageName);
  try {
    const text = await process.getBuiltinModule("node:fs/promises").readFile(new URL(url), "utf8");
    return { type, text: type === CONTENT_TYPES.js ? rewritePackageImports(text, name) : text };
  } catch {
    return undefined;
  }
}

/** Rewrites the imports of packages to relative paths, because a browser finds modules by path and not by package name. */
function rewritePackageImports(text: string, file: string): string {
  const relativeRoot = "../".repeat(file.split("/").length - 1) || "./";
  return text.replaceAll(
    /(\bfrom\s*)"([\w/]+)"/g,
    (statement, from, name) =>
      PACKAGES.includes(name) ? `${from}"${relativeRoot}packages/${name}.js"` : statement,
  );
}
