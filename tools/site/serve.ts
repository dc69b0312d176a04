/**
 * Serves the built site on loopback, as a host of static files would. VitePress's own preview would listen on all
 * addresses.
 *
 * @module
 */

import { Hono } from "hono-4";
import { serveStatic } from "hono-4/deno";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";

/**
 * Serves a folder, and prints its address.
 *
 * @param base The path of the site, with a slash at both ends.
 */
export function serve(root: string, base: string): void {
  const inSite = (path: string) => path.slice(base.length - 1);
  const app = new Hono()
    .get(`${base}*`, (context, next) => {
      const { pathname, search } = new URL(context.req.url);
      const has = (end: string) => !pathname.endsWith("/") && existsSync(join(root, inSite(pathname) + end));
      if (has(".html")) return context.redirect(`${pathname}.html${search}`);
      return has("/index.html") ? context.redirect(`${pathname}/${search}`) : next();
    })
    // A browser would download `text/markdown`.
    .get(
      `${base}*`,
      serveStatic({ root, rewriteRequestPath: inSite, mimes: { md: "text/plain; charset=utf-8" } }),
    )
    .notFound((context) => context.html(readFileSync(join(root, "404.html"), "utf8"), 404));
  Deno.serve({
    hostname: "127.0.0.1",
    port: 0,
    onListen: ({ port }) => console.log(`Open http://127.0.0.1:${port}${base} and stop with Ctrl-C.`),
  }, app.fetch);
}
