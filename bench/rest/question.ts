/**
 * A browser's requests to a site, beside Hono with the same middleware, handlers and schemas.
 *
 * @module
 */
import { type Goal, PER_CALL, perCall, type Question, type Variant } from "../question.ts";

/** The names of the variants. */
export const SERVERS = {
  hono: "Hono",
  orpc: "oRPC in Hono",
  port: "muon",
  native: "muon, native",
  handler: "muon as fetchHandler",
} as const;

const ROUTES = {
  get: "a GET of a method",
  query: "a GET of a method with a query",
  post: "a POST of 1 kB to a method",
  own: "a GET of a route of the application",
  page: "a GET of a page of 100 kB",
} as const;

/** The name of a route of the site. */
export type RouteName = keyof typeof ROUTES;

type Form = Exclude<keyof typeof SERVERS, "hono" | "orpc">;

/** @param goals For each form, the most CPU on Bun and Deno, as a multiple of Hono's. */
function askAbout(
  route: RouteName,
  goals: Readonly<Partial<Record<Form, number>>>,
): Question {
  const load = { script: "rest/load.ts", args: [route] };
  const forms = Object.keys(goals) as Form[];
  const orpc: Variant = { name: SERVERS.orpc, kind: "peer", server: { script: "peers/orpc_rest.ts" }, load };
  return {
    name: `rest_middleware_${route}`,
    asks: `What does ${ROUTES[route]} cost the server, with middleware?`,
    // On Node, `fetchHandler` runs on `@hono/node-server`.
    packages: "peers",
    calls: 2_000,
    quickCalls: 50,
    inflight: 32,
    rounds: 15,
    // Bun compiles a server's code for about 50,000 requests.
    warmupRounds: 25,
    variants: [
      { name: SERVERS.hono, kind: "peer", server: { script: "peers/hono_rest.ts" }, load },
      ...route === "own" || route === "page" ? [] : [orpc],
      ...forms.map((form): Variant => (
        { name: SERVERS[form], kind: "muon", server: { script: "rest/muon.ts", args: [form] }, load }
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
      atMost: { bun: goals[form]!, deno: goals[form]! },
    })),
  };
}

export default [
  askAbout("get", { native: 1.5, handler: 1.8, port: 3 }),
  askAbout("query", { native: 1.5 }),
  askAbout("post", { native: 1.5, handler: 1.8, port: 3 }),
  askAbout("own", { native: 1.3 }),
  askAbout("page", { native: 1.3 }),
] as readonly Question[];
