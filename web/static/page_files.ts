/**
 * The files of the dashboard and of `/docs`. This is how a checkout serves them: as they are, with Preact and htm from `node_modules`, so that a
 * change is there when the page is loaded again. The build replaces this module by one that contains them, bundled.
 *
 * `/docs` has the forms and the styles of the dashboard, so the files of both pages are in the dashboard's folder.
 *
 * @module
 */

import { importApart } from "../../runtime/system/async_context.ts";

/** A file, as a browser gets it. */
export interface PageFile {
  /** Its media type. */
  readonly type: string;
  /** Its text. */
  readonly text: string;
}

/** Packages that the page imports. */
const PACKAGES = ["preact", "preact/hooks", "htm"];
const TYPES: Readonly<Record<string, string>> = {
  css: "text/css; charset=utf-8",
  html: "text/html; charset=utf-8",
  js: "text/javascript; charset=utf-8",
};

/**
 * Reads a file of the page.
 *
 * @param name `index.html`, or `packages/preact.js` for a package.
 * @returns `undefined`, if there is none.
 */
export async function pageFile(name: string): Promise<PageFile | undefined> {
  const type = TYPES[name.slice(name.lastIndexOf(".") + 1)];
  const wanted = PACKAGES.find((each) => name === `packages/${each}.js`);
  if (type === undefined || (wanted === undefined && !/^\w+\.\w+$/.test(name))) return undefined;
  // In a project that links a clone, Deno fetches a package only when it is imported.
  if (wanted !== undefined) await importApart(() => import(wanted));
  const url = wanted === undefined
    ? new URL(`../../toolkit/dashboard/page/${name}`, import.meta.url).href
    : import.meta.resolve(wanted);
  try {
    const text = await process.getBuiltinModule("node:fs/promises").readFile(new URL(url), "utf8");
    return { type, text: type === TYPES.js ? withPaths(text, name) : text };
  } catch {
    return undefined;
  }
}

/** A browser finds modules by their paths, not by the names of packages. */
function withPaths(text: string, file: string): string {
  const root = "../".repeat(file.split("/").length - 1) || "./";
  return text.replaceAll(
    /(\bfrom\s*)"([\w/]+)"/g,
    (all, from, name) => PACKAGES.includes(name) ? `${from}"${root}packages/${name}.js"` : all,
  );
}
