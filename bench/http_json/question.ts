/**
 * JSON over HTTP, `curl`'s way in.
 *
 * The load writes requests that were made beforehand, and costs the same with any server. Hono runs on each runtime's
 * own server, on Node on `@hono/node-server`.
 *
 * @module
 */
import { PER_CALL, perCall, type Question } from "../question.ts";

const HONO = "bare Hono";
const CHECKED = "Hono, input checked by zod";
const MUON = { plain: "muon, validation both ways", full: "muon, all features on" } as const;

const hono = (mode: string) => ({
  server: { script: "peers/hono.ts", args: ["server", mode] },
  load: { script: "http_json/load.ts", args: ["/call"] },
});
const muon = (mode: string) => ({
  server: { script: "unary/muon.ts", args: ["server", mode] },
  load: { script: "http_json/load.ts", args: ["/bench.greeter.Greeter/Hello"] },
});

const question: Question = {
  name: "http_json",
  asks:
    "What does a JSON call over HTTP/1.1 cost the server, `{name}` → `{greeting}`, on 64 connections kept alive?",
  calls: 100_000,
  inflight: 64,
  variants: [
    { name: HONO, kind: "peer", ...hono("unchecked") },
    { name: CHECKED, kind: "peer", ...hono("inputChecked") },
    { name: MUON.plain, kind: "muon", ...muon("plain") },
    { name: MUON.full, kind: "muon", ...muon("full") },
  ],
  measures: PER_CALL.map((measure) => ({
    ...measure,
    ratio: ["server", "p50", "rate"].includes(measure.key),
  })),
  baseline: HONO,
  figures: perCall,
  goals: [{
    says: "the server's CPU a call ≤ 1.5 × that of Hono with zod",
    measure: "server",
    divide: MUON.full,
    by: CHECKED,
    atMost: 1.5,
  }],
};
export default question;
