/**
 * Adds the members that Hono 5 has removed to the application that `service.app` provides. In a project without a lock
 * file, routes that were written when muon came with Hono 4 run on Hono 5. Hono's own classes are not changed.
 *
 * @module
 */

import type { Context, Env, Handler, Hono } from "hono";

/** The functions of Hono 5 that replace the removed members. */
interface Replacements {
  mount(...application: unknown[]): Handler;
  routePath(context: Context): string;
  matchedRoutes(context: Context): unknown[];
}

/**
 * The modules with the replacements. They are imported through a variable: Hono 4 lacks the first module, so a literal
 * `import()` would break the bundler of a project that has Hono 4.
 */
const REPLACEMENT_MODULES: readonly string[] = ["hono/mount", "hono/route"];

/** Adds `mount` and `fire` to a new application of Hono 5, and `routePath` and `matchedRoutes` to its requests. */
export async function keepHono4Members<E extends Env>(app: Hono<E>): Promise<void> {
  if (Reflect.has(app, "mount")) return;
  const pendingImports = REPLACEMENT_MODULES.map((name) =>
    import(/* webpackIgnore: true */ /* @vite-ignore */ name)
  );
  // Ignore a failed import: a bundle lacks these modules, and routes that were written for Hono 5 must still work
  // there.
  const modules = await Promise.all(pendingImports).catch((): undefined => undefined);
  if (modules === undefined) return;
  const replacements: Replacements = Object.assign({}, ...modules);
  addToApplication(app, replacements);
  addToRequests(app, replacements);
}

function addToApplication<E extends Env>(app: Hono<E>, replacements: Replacements): Hono<E> {
  const originalBasePath = app.basePath.bind(app);
  return Object.assign(app, {
    basePath: (path: string) => addToApplication(originalBasePath(path), replacements),
    mount: (path: string, ...application: unknown[]) =>
      app.all(path.replace(/\/?$/, "/*"), replacements.mount(...application)),
    fire: () =>
      addEventListener("fetch", (received) => {
        const event = received as unknown as Context["event"];
        event.respondWith(app.fetch(event.request, undefined, event as never));
      }),
  });
}

/**
 * Adds the removed members to each request, by wrapping every handler, including that of `notFound`. A middleware would
 * be simpler, but would appear among the matched routes.
 */
function addToRequests<E extends Env>(app: Hono<E>, { routePath, matchedRoutes }: Replacements): void {
  const { router, notFound } = app;
  const addRemovedMembers = (context: Context): Context => {
    if (!Reflect.has(context.req, "routePath")) {
      Object.defineProperties(context.req, {
        routePath: { get: () => routePath(context) },
        matchedRoutes: { get: () => matchedRoutes(context) },
      });
    }
    return context;
  };
  app.notFound = (handler) => notFound((context) => handler(addRemovedMembers(context)));
  app.router = {
    get name() {
      return router.name;
    },
    add: (method, path, [handler, route]) =>
      router.add(method, path, [(context, next) => handler(addRemovedMembers(context), next), route]),
    match: (method, path) => router.match(method, path),
  };
}
