/**
 * A REST route at the public port, beside Hono with the same handler and the same two schemas.
 *
 * @module
 */
import { type Goal, PER_CALL, perCall, type Question, type Variant } from "../question.ts";
import type { Routed } from "./routes.ts";

/** The names of the variants. */
export const SERVERS = {
  hono: "Hono",
  muon: "muon",
  web: "muon with web",
  honoMiddleware: "Hono with a middleware",
  middleware: "muon with a middleware",
} as const;

function askAbout(workload: Routed, { what, calls }: { what: string; calls: number }): Question {
  const load = { script: "rest/load.ts", args: [workload] };
  const hono = (name: string, mode: string): Variant => (
    { name, kind: "peer", server: { script: "peers/hono_rest.ts", args: [workload, mode] }, load }
  );
  const muon = (name: string, mode: string): Variant => (
    { name, kind: "muon", server: { script: "rest/muon.ts", args: [workload, mode] }, load }
  );
  return {
    name: `rest_${workload}`,
    asks: `What does a request to a REST route cost the server: ${what}?`,
    calls,
    quickCalls: 50,
    inflight: 16,
    rounds: 15,
    warmupRounds: 12,
    variants: [
      hono(SERVERS.hono, "plain"),
      muon(SERVERS.muon, "plain"),
      muon(SERVERS.web, "web"),
      hono(SERVERS.honoMiddleware, "middleware"),
      muon(SERVERS.middleware, "middleware"),
    ],
    measures: [{ ...PER_CALL.find(({ key }) => key === "server")!, digits: 1, ratio: true }],
    baseline: SERVERS.hono,
    figures: perCall,
    goals: [SERVERS.muon, SERVERS.web].map((name): Goal => ({
      says: `the server's CPU for a request to ${name}, as a multiple of Hono's`,
      measure: "server",
      divide: name,
      by: SERVERS.hono,
      atMost: { bun: 1.15, deno: 1.15, node: 1 },
    })),
  };
}

export default [
  askAbout("hello", { what: "the greeter, as a GET with a parameter in its path", calls: 3_000 }),
  askAbout("order", { what: "an order of 1 kB each way, as a POST", calls: 1_500 }),
] as readonly Question[];
