/**
 * The middleware of the site. A request names those that it passes in its header `x-use`. So one application has every
 * order of them, and a request that names none leaves its body, its signal and its response untouched.
 *
 * @module
 */

import type { Context, MiddlewareHandler } from "hono";
import { basicAuth } from "hono/basic-auth";
import { bearerAuth } from "hono/bearer-auth";
import { bodyLimit } from "hono/body-limit";
import { cache } from "hono/cache";
import { compress } from "hono/compress";
import { contextStorage } from "hono/context-storage";
import { getCookie, setCookie } from "hono/cookie";
import { cors } from "hono/cors";
import { csrf } from "hono/csrf";
import { etag } from "hono/etag";
import { HTTPException } from "hono/http-exception";
import { ipRestriction } from "hono/ip-restriction";
import { logger } from "hono/logger";
import { methodOverride } from "hono/method-override";
import { prettyJSON } from "hono/pretty-json";
import { requestId } from "hono/request-id";
import { routePath } from "hono/route";
import { secureHeaders } from "hono/secure-headers";
import { timeout } from "hono/timeout";
import { setMetric, timing } from "hono/timing";
import { appendTrailingSlash, trimTrailingSlash } from "hono/trailing-slash";
import { getConnInfo } from "../../../../web/site/mod.ts";
import { journal } from "./journal.ts";

/** Adds an event of a request to the journal. */
export function note(c: Context, event: string, facts?: Record<string, unknown>): void {
  journal.note(c.req.header("x-tag"), event, facts);
}

/** Returns the result of a function, or the name of its error: the texts are those of the runtime. */
export async function outcomeOf(read: () => unknown): Promise<unknown> {
  try {
    return await read();
  } catch (error) {
    return `throws ${(error as Error).name}`;
  }
}

/** Returns all that Hono tells about a request, except its body. */
export function factsOf(c: Context): Record<string, unknown> {
  const { url, path, method, raw } = c.req;
  return {
    line: [method, url, path],
    headers: raw.headers,
    cookies: getCookie(c),
    fields: [c.req.param(), c.req.queries()],
    routes: [routePath(c), routePath(c, -1)],
    client: [getConnInfo(c), c.env.peer, c.env.remoteAddr?.hostname, c.env.stopping?.aborted],
    variables: c.var,
  };
}

function before(act: (c: Context) => unknown): MiddlewareHandler {
  return async (c, next) => {
    await act(c);
    await next();
  };
}

function after(act: (c: Context) => unknown): MiddlewareHandler {
  return async (c, next) => {
    await next();
    await act(c);
  };
}

function reads(read: (c: Context) => unknown): (c: Context) => Promise<void> {
  return async (c) => note(c, "read", { value: await outcomeOf(() => read(c)), used: c.req.raw.bodyUsed });
}

function fail(error: unknown): never {
  throw error;
}

function withBody({ req: { method } }: Context, body: string): RequestInit {
  return method === "GET" || method === "HEAD" ? {} : { body };
}

function responseFacts({ res, error, finalized }: Context): Record<string, unknown> {
  return {
    response: [res.status, res.statusText, res instanceof Response, finalized],
    headers: res.headers,
    error,
  };
}

// Only Deno has a storage for Hono's `cache`, and that one outlasts the process.
const storage = {
  match: (key: string) => Promise.resolve(journal.cache.get(key)?.clone()),
  put: async (key: string, response: Response) =>
    void journal.cache.set(key, new Response(await response.arrayBuffer(), response)),
};
Object.defineProperty(globalThis, "caches", { value: { open: () => Promise.resolve(storage) } });

const BUILT_IN: Record<string, MiddlewareHandler> = {
  requestId: requestId({ generator: () => "generated" }),
  secureHeaders: secureHeaders({ contentSecurityPolicy: { defaultSrc: ["'self'"] } }),
  cors: cors({ origin: "https://app.example", credentials: true, exposeHeaders: ["x-late"] }),
  corsForAll: cors(),
  csrf: csrf(),
  etag: etag(),
  compress: compress({ threshold: 8 }),
  bodyLimit: bodyLimit({ maxSize: 40 }),
  basicAuth: basicAuth({ username: "ada", password: "secret" }),
  bearerAuth: bearerAuth({ token: "secret" }),
  ipRestriction: ipRestriction(getConnInfo, { allowList: ["127.0.0.0/8"] }),
  timeout: timeout(3_600_000),
  logger: (c, next) =>
    logger((line) => note(c, "logger", { line: line.replace(/ [\d,.]+m?s$/, "") }))(c, next),
  prettyJSON: prettyJSON(),
  trimTrailingSlash: trimTrailingSlash(),
  appendTrailingSlash: appendTrailingSlash(),
  timing: (c, next) => timing({ total: false })(c, () => (setMetric(c, "region", "eu"), next())),
  contextStorage: contextStorage(),
  cache: cache({ cacheName: "site", wait: true, vary: ["accept", "muon-call"] }),
};

const OF_REQUESTS: Record<string, MiddlewareHandler> = {
  look: before((c) => note(c, "look", factsOf(c))),
  lookLate: after((c) => note(c, "lookLate", factsOf(c))),
  lookAtRaw: before((c) => {
    const { raw } = c.req;
    note(c, "lookAtRaw", { facts: [raw instanceof Request, raw.body === null, raw.bodyUsed, raw.redirect] });
  }),
  signal: before((c) => note(c, "signal", { aborted: c.req.raw.signal.aborted })),
  signIn: before((c) => c.set("user", "ada")),
  json: before(reads((c) => c.req.json())),
  text: before(reads((c) => c.req.text())),
  bytes: before(reads((c) => c.req.arrayBuffer())),
  form: before(reads((c) => c.req.parseBody())),
  rawText: before(reads((c) => c.req.raw.text())),
  rawStream: before(reads((c) => new Response(c.req.raw.body).arrayBuffer())),
  cloneText: before(reads((c) => c.req.raw.clone().text())),
  textLate: after(reads((c) => c.req.text())),
  cloneRequest: before((c) => c.req.raw = c.req.raw.clone()),
  copyRequest: before((c) => c.req.raw = new Request(c.req.raw)),
  copyAsInit: before((c) => c.req.raw = new Request(c.req.url, c.req.raw)),
  replaceHeaders: before((c) => {
    c.req.raw = new Request(c.req.raw, { headers: { ...c.req.header(), "x-added": "copy" } });
  }),
  editHeaders: before(reads((c) => c.req.raw.headers.set("x-added", "edit"))),
  replaceBody: before((c) => c.req.raw = new Request(c.req.raw, withBody(c, '{"sku":"replaced"}'))),
  replaceUrl: before((c) => c.req.raw = new Request(new URL("/admin/report", c.req.url), c.req.raw)),
  replaceQuery: before((c) => c.req.raw = new Request(new URL("?q=replaced", c.req.url), c.req.raw)),
};

const OF_RESPONSES: Record<string, MiddlewareHandler> = {
  resEarly: before((c) => note(c, "resEarly", responseFacts(c))),
  res: after((c) => note(c, "res", responseFacts(c))),
  headersEarly: before((c) => {
    for (const name of ["x-early", "vary", "cache-control", "content-type"]) c.header(name, "early");
    setCookie(c, "early", "1");
  }),
  headersLate: after((c) => {
    for (const name of ["x-late", "vary", "cache-control"]) c.header(name, "late", { append: true });
    setCookie(c, "late", "1", { expires: new Date(0) });
  }),
  statusEarly: before((c) => c.status(202)),
  editResponse: after(reads((c) => c.res.headers.set("x-late", "café"))),
  cloneResponse: after(reads((c) => c.res.clone().arrayBuffer())),
  wrapResponse: after((c) => c.res = new Response(c.res.body, c.res)),
  pipeResponse: after((c) => c.res = new Response(c.res.body?.pipeThrough(new TransformStream()), c.res)),
  bufferResponse: after(async (c) => c.res = new Response(c.res.body && await c.res.arrayBuffer(), c.res)),
  replaceResponse: after((c) => {
    c.res = undefined;
    c.res = new Response("replaced", { status: 203 });
  }),
  respond: (c) => Promise.resolve(c.text("from the middleware", 418)),
  redirect: (c) => Promise.resolve(c.redirect("/login")),
  forget: () => Promise.resolve(),
  throwEarly: before(() => fail(new RangeError("early"))),
  throwLate: after((c) => {
    // Hono would copy the length into the response for the error, whose end would then never come.
    c.header("content-length", undefined);
    fail(new RangeError("late"));
  }),
  throwHttp: before(() => fail(new HTTPException(402, { message: "pay first" }))),
  delay: before(() => new Promise((resolve) => setImmediate(resolve))),
};

/** Middleware that never waits for the client, so that any request can pass any of them. */
export const MIDDLEWARE: Readonly<Record<string, MiddlewareHandler>> = {
  ...BUILT_IN,
  ...OF_REQUESTS,
  ...OF_RESPONSES,
};

/** Middleware for particular conversations. */
const SCRIPTED: Record<string, MiddlewareHandler> = {
  pause: before(() => journal.pause()),
  announce: before(() => journal.announce()),
  awaitAbort: before((c) => journal.abortOf(c.req.raw.signal)),
  awaitAbortOfClone: before((c) => journal.abortOf(c.req.raw.clone().signal)),
  signalLate: after(reads(({ req: { raw: { signal } } }) => [signal.aborted, signal.reason?.name])),
  shortTimeout: timeout(1),
  inherited: before(reads((c) => Request.prototype.text.call(c.req.raw))),
  throwText: before(() => fail("no Error")),
  consumeResponse: after(reads((c) => c.res.text())),
};

/** Returns the middleware that runs the entry of `x-use` at a position. */
export function chosenAt(
  position: number,
  app: Parameters<typeof methodOverride>[0]["app"],
): MiddlewareHandler {
  const all: typeof SCRIPTED = {
    ...MIDDLEWARE,
    ...SCRIPTED,
    methodOverride: methodOverride({ app, header: "x-method" }),
  };
  return async (c, next) => {
    using _ = journal.working();
    const name = c.req.header("x-use")?.split(" ")[position];
    if (name === undefined) return await next();
    note(c, `${name} begins`);
    const response = await all[name]!(c, next);
    note(c, `${name} ends`);
    return response;
  };
}
