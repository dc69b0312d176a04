/**
 * The sites that the program serves, each on a port of its own.
 *
 * @module
 */

import { type Context, Hono } from "hono";
import { basicAuth } from "hono/basic-auth";
import { defineWeb, staticFiles, typedCalls, type Web } from "../../../../web/site/mod.ts";
import { chosenAt, note } from "./middleware.ts";
import { ownRoutes } from "./routes.ts";

/** A site, and the edition of its service. */
export interface Site {
  readonly web: Web | undefined;
  readonly edition: 2027 | undefined;
}

function application(prefix: string): Hono {
  const app = new Hono();
  for (const position of [0, 1, 2, 3]) app.use(chosenAt(position, app));
  app.use(`${prefix}/admin/*`, basicAuth({ username: "ada", password: "secret" }));
  for (const path of ["/users/1", "/orders/secret"]) {
    app.use(prefix + path, async (c, _) => await c.text("guarded", 403));
  }
  const orders = new Hono().use(
    "/:order",
    (c, next) => (note(c, "sub-app", { fields: c.req.param() }), next()),
  );
  return app
    .route(`${prefix}/orders`, orders)
    .route(`${prefix}/own`, ownRoutes())
    .get(`${prefix}/orders/own`, (c) => c.text("the route wins"))
    .get(`${prefix}/inner`, (c) => app.request(`${prefix}/orders/7`, {}, c.env))
    .post(`${prefix}/inner`, (c) => app.request(`${prefix}/orders`, c.req.raw, c.env));
}

// The programs run in the folder of the release, so both serve the same files.
const COMMON = { hosts: ["shop.example"], expose: "shop.echo", handlers: [typedCalls, staticFiles("docs")] };
const metadata = { user: (c: Context) => c.get("user") };

/** Returns the sites by their names. */
export function sites(server: "native" | undefined): Record<string, Site> {
  const common = { ...COMMON, server };
  const customized = application("/api")
    .notFound((c) => (note(c, "notFound"), c.html("<p>Nothing here</p>", 404)))
    .onError((error, c) => (note(c, "onError", { error }), c.json({ problem: error.message }, 502)));
  return {
    noSite: { edition: undefined, web: undefined },
    noApp: { edition: undefined, web: defineWeb(common) },
    noApp2027: { edition: 2027, web: defineWeb(common) },
    onlyRoutes: { edition: 2027, web: defineWeb({ ...common, app: new Hono().route("/own", ownRoutes()) }) },
    app: { edition: undefined, web: defineWeb({ ...common, app: application(""), metadata }) },
    app2027: { edition: 2027, web: defineWeb({ ...common, app: application(""), metadata }) },
    customized: {
      edition: 2027,
      web: defineWeb({
        ...common,
        app: customized,
        metadata,
        prefix: "/api",
        cors: ["https://app.example"],
        trustedProxies: 1,
        errors: ({ status, method, path, header }) => ({
          body: { status, method, path, tag: header("x-tag") },
        }),
      }),
    },
  };
}
