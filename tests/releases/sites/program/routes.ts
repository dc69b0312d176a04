/**
 * The application's own routes.
 *
 * @module
 */

import { Buffer } from "node:buffer";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { type Context, Hono } from "hono";
import { setCookie } from "hono/cookie";
import { HTTPException } from "hono/http-exception";
import { stream, streamSSE } from "hono/streaming";
import { journal } from "./journal.ts";
import { listen } from "./listen.ts";
import { factsOf, note, outcomeOf } from "./middleware.ts";

let upstream: Promise<string> | undefined;

/** Returns the URL of a server for the routes that pass on the result of `fetch`. It responds with the request that it got. */
async function upstreamUrl(): Promise<string> {
  upstream ??= listen(createServer(async (request, response) => {
    const seen = Buffer.from(`${request.method} ${request.headers.cookie} ${await text(request)}`);
    response.writeHead(202, "Taken", { "set-cookie": ["a=1", "b=2"], "content-length": seen.length }).end(
      seen,
    );
  }));
  return `http://${await upstream}/`;
}

function bytes(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}

/** Returns a stream whose parts are all there. */
function streamOf(...parts: string[]): ReadableStream {
  return new ReadableStream({
    start(controller) {
      for (const part of parts) controller.enqueue(bytes(part));
      controller.close();
    },
  });
}

/** Returns a stream that has one part, and then goes on as a source says. */
function firstAnd(source: UnderlyingDefaultSource): Response {
  const start = (controller: ReadableStreamDefaultController) => controller.enqueue(bytes("first"));
  return new Response(new ReadableStream({ start, ...source }));
}

async function inBackground(c: Context): Promise<void> {
  using _ = journal.working();
  await journal.pause();
  note(c, "background");
}

/** The routes at `/own/NAME` that respond without waiting for the client, and keep the connection. */
export const ROUTES: Readonly<Record<string, (c: Context) => Response | Promise<Response>>> = {
  json: (c) => c.json({ tea: "thé ☕" }),
  text: (c) => c.text("thé ☕"),
  html: (c) => c.html("<p>thé</p>", 201, { "X-Own": "1" }),
  large: (c) => c.text("thé ☕ ".repeat(10_000)),
  bytes: () => new Response(new Uint8Array([0, 128, 255, 13, 10]).subarray(1)),
  blob: () => new Response(new Blob(["a,b"], { type: "text/csv" })),
  plain: () => new Response("no headers"),
  emptyText: (c) => c.text(""),
  noBody: (c) => c.body(null),
  noContent: (c) => c.body(null, 204),
  reset: (c) => c.body(null, 205),
  notModified: (c) => c.body(null, 304, { etag: '"v1"' }),
  redirect: (c) => c.redirect("/thé?a=b", 303),
  fixedRedirect: () => Response.redirect("https://app.example/", 308),
  statusText: () => new Response("tea", { status: 418, statusText: "Short And Stout" }),
  rareStatus: (c) => c.text("rare", 451),
  unknownStatus: () => new Response("unknown", { status: 599 }),
  cookies: (c) => {
    setCookie(c, "a", "1", { expires: new Date(0) });
    setCookie(c, "b", "thé", { httpOnly: true });
    return c.text("cookies");
  },
  latin1: (c) => c.text("thé", 200, { "x-own": "café", "x-empty": "" }),
  ownLength: (c) => c.text("four", 200, { "content-length": "4" }),
  ownDate: (c) => c.text("dated", 200, { date: "yesterday" }),
  ownChunked: (c) => c.text("chunks", 200, { "transfer-encoding": "chunked" }),
  emptyStream: () => new Response(streamOf()),
  onePart: () => new Response(streamOf("one")),
  parts: () => new Response(streamOf("one", "", "two", "three")),
  sizedParts: () => new Response(streamOf("one", "two"), { headers: { "content-length": "6" } }),
  events: (c) =>
    streamSSE(c, async (out) => {
      for (const data of ["first", "der\nnière"]) await out.writeSSE({ data, event: "tea" });
    }),
  fetched: async () => await fetch(await upstreamUrl()),
  notFound: (c) => c.notFound(),
  throws: () => {
    throw new RangeError("of a route");
  },
  rejects: () => Promise.reject(new HTTPException(409, { message: "taken" })),
  facts: (c) => (note(c, "route", factsOf(c)), c.text("seen")),
  body: async (c) => (note(c, "route", { body: await outcomeOf(() => c.req.arrayBuffer()) }), c.text("read")),
};

/** Routes for particular conversations. */
const SCRIPTED: typeof ROUTES = {
  ownClose: (c) => c.text("bye", 200, { connection: "close" }),
  proxy: async (c) => await fetch(new Request(await upstreamUrl(), c.req.raw)),
  background: (c) => {
    c.executionCtx.waitUntil(inBackground(c));
    return c.text("accepted", 202);
  },
  echo: (c) => new Response(c.req.raw.body),
  paused: (c) =>
    stream(c, async (out) => {
      await out.write("first");
      await journal.pause();
      await out.write("last");
    }),
  silent: (c) => stream(c, () => journal.pause()),
  broken: () =>
    firstAnd({ pull: (controller) => journal.pause().then(() => controller.error(new Error("broke"))) }),
  live: (c) => {
    const work = journal.working();
    journal.announce();
    return firstAnd({ cancel: () => (note(c, "stream canceled"), work[Symbol.dispose]()) });
  },
  liveEvents: (c) =>
    streamSSE(c, async (out) => {
      using _ = journal.working();
      const aborted = new Promise<void>((resolve) => out.onAbort(resolve));
      await out.writeSSE({ data: "first" });
      await Promise.all([aborted, journal.abortOf(c.req.raw.signal)]);
      note(c, "stream and signal aborted");
    }),
  wait: async (c) => {
    using _ = journal.working();
    await journal.abortOf(c.req.raw.signal);
    note(c, "route aborted", { reason: c.req.raw.signal.reason?.name });
    return c.text("too late");
  },
  upload: async (c) => {
    using _ = journal.working();
    journal.announce();
    const body = await outcomeOf(() => c.req.text());
    note(c, "route", { hasFailed: String(body).startsWith("throws") });
    return c.text("read");
  },
};

/** Returns a sub-application with all routes. */
export function ownRoutes(): Hono {
  const app = new Hono();
  for (const [name, route] of Object.entries({ ...ROUTES, ...SCRIPTED })) app.all(`/${name}`, route);
  return app.all("/facts/:id/:rest{.+}?", ROUTES.facts!);
}
