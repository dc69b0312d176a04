/**
 * Serves the page `/docs`, on which people read the API and try it.
 *
 * @module
 */

import { importApart } from "../../runtime/base/system/async_context.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import type { BareAnswer } from "../../runtime/base/http/host.ts";
import { type GatewayHandler, withPaths, withPublicRequests } from "../routing/handler.ts";

/** Serves the page `/docs` and its files. */
export const docsPage: GatewayHandler = /* @__PURE__ */ withPublicRequests(
  async ({ path }) => path === "/docs/" || await fileAt(path) !== undefined,
  /* @__PURE__ */ withPaths(
    ["GET /docs"],
    async ({ request, path }): Promise<BareAnswer | undefined> => {
      if (request.method !== "GET" && request.method !== "HEAD") return undefined;
      if (path === "/docs/") return { status: 308, headers: { location: "../docs" }, body: null };
      const file = await fileAt(path);
      return file && { status: 200, headers: { "content-type": file.type }, body: utf8(file.text) };
    },
  ),
);

/**
 * Returns the file of the docs page at a path. The page refers to its files by relative paths, so that a proxy may
 * serve it under a prefix.
 */
async function fileAt(path: string) {
  const name = path === "/docs"
    ? "docs.html"
    : /^\/(?:docs\/(?=\w+\.\w+$)|(?:docs\/)?(?=packages\/))(.+)$/.exec(path)?.[1];
  if (name === undefined) return undefined;
  // Load the files lazily: every site imports this module, but few need the files.
  return await (await importApart(() => import("../static/page_files.ts"))).pageFile(name);
}
