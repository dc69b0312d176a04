/**
 * A browser's requests to a site, beside Hono with the same middleware, handlers and schemas.
 *
 * @module
 */
import { type Goal, PER_CALL, perCall, type Question, type Variant } from "../question.ts";

/** The names of the variants. */
export const SERVERS = { hono: "Hono", port: "muon", handler: "muon as fetchHandler" } as const;

const ROUTES = {
  get: "a GET of a method",
  post: "a POST of 1 kB to a method",
  own: "a GET of a route of the application",
} as const;

/** The name of a route of the site. */
export type RouteName = keyof typeof ROUTES;

function askAbout(site: "plain" | "middleware", route: RouteName): Question {
  const hasMiddleware = site === "middleware";
  const load = { script: "rest/load.ts", args: [route] };
  const forms = hasMiddleware ? ["port", "handler"] as const : ["port"] as const;
  return {
    name: `rest_${site}_${route}`,
    asks: `What does ${ROUTES[route]} cost the server, ${hasMiddleware ? "with" : "without"} middleware?`,
    // On Node, `fetchHandler` runs on `@hono/node-server`.
    ...hasMiddleware && { packages: "peers" },
    calls: 2_000,
    quickCalls: 50,
    inflight: 32,
    rounds: 15,
    // Bun compiles a server's code for about 50,000 requests.
    warmupRounds: 25,
    variants: [
      { name: SERVERS.hono, kind: "peer", server: { script: "peers/hono_rest.ts", args: [site] }, load },
      ...forms.map((form): Variant => (
        { name: SERVERS[form], kind: "muon", server: { script: "rest/muon.ts", args: [site, form] }, load }
      )),
    ],
    measures: [{ ...PER_CALL.find(({ key }) => key === "server")!, digits: 1, ratio: true }],
    baseline: SERVERS.hono,
    figures: perCall,
    goals: forms.map((form): Goal => ({
      says: "the server's CPU for a request, as a multiple of Hono's",
      measure: "server",
      divide: SERVERS[form],
      by: SERVERS.hono,
      atMost: hasMiddleware ? 2 : { bun: 1.5, deno: 1.5, node: 1.1 },
    })),
  };
}

export default [
  askAbout("plain", "get"),
  askAbout("plain", "post"),
  askAbout("middleware", "get"),
  askAbout("middleware", "post"),
  askAbout("middleware", "own"),
] as readonly Question[];
