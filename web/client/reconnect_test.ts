/** The client opens an endless stream again, unless its handler has ended or refused it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Hono } from "hono";
import * as z from "zod";
import { contract } from "../../decorators/contract.ts";
import { edge } from "../../edge/mod.ts";
import { connect, type Context, createService, Method, MuonError, Service, SILENT } from "../../mod.ts";
import { IN_PROCESS } from "../../tests/support/entry_points.ts";
import { defineWeb, typedCalls } from "../site/mod.ts";
import { CallError, createClient } from "./mod.ts";
import { testGateway } from "../../tests/support/gateway.ts";

/** What the next calls do after their first item. */
let ends = [];

@Service("prices")
class Prices {
  @Method({ output: z.string(), http: "GET /prices", endless: true })
  async *watch(_, { metadata, signal }: Context) {
    const token = metadata.get("authorization") ?? "open";
    if (token.endsWith("expired")) throw new MuonError("unauthenticated", "expired");
    yield token;
    await (ends.shift() ?? (() => new Promise((resolve) => signal.addEventListener("abort", resolve))))();
  }

  @Method({ output: z.string(), http: "GET /report" })
  async *report() {
    yield* ["open", "more"];
  }
}

@Service("other")
class Other {
  @Method({})
  nothing() {}
}

const web = defineWeb({ handlers: [typedCalls] });
const throwing = (...error) => () => Promise.reject(new MuonError(...error));
const readerOf = (t, call) => {
  const items = call[Symbol.asyncIterator]();
  t.after(() => call.cancel());
  return async () => (await items.next()).value;
};

/** Records the pauses of the client, and runs `atPause` in place of each. */
function pausesOf(t, atPause = () => {}) {
  const { setTimeout } = globalThis;
  const pauses = [];
  globalThis.setTimeout = (resume, ms, ...rest) =>
    new Error().stack.includes("reopen.ts")
      ? void Promise.resolve(atPause(pauses.push(ms))).then(resume)
      : setTimeout(resume, ms, ...rest);
  t.after(() => globalThis.setTimeout = setTimeout);
  return pauses;
}

/** Returns a client, each of whose requests first takes the next fault of a list. */
function clientOf(faults, options = {}, named = "prices") {
  const site = edge(Prices, { log: SILENT, web });
  const fetch = async (request) => {
    const fault = request.url.includes("/routes") ? undefined : faults.shift();
    return await (fault ?? ((respond) => respond()))(() => site.fetch(request), request);
  };
  return createClient(named, { url: "http://localhost", routes: true, fetch, ...options });
}

/** The response ends after some events, with or without an error of the network. */
const cutOff = (events, { error, without = "none" } = {}) => async (respond) => {
  const response = await respond();
  await response.body.cancel();
  response.headers.delete(without);
  const parts = [new TextEncoder().encode(events)];
  const pull = (out) => parts.length > 0 ? out.enqueue(parts.pop()) : error ? out.error(error) : out.close();
  return new Response(new ReadableStream({ pull }, { highWaterMark: 0 }), response);
};
const FIRST = 'data: "first"\n\n';
const offline = () => Promise.reject(new TypeError("Failed to fetch"));
const page = (status) => () => new Response("<h1>A proxy</h1>", { status });
/** Sites that get the client's request in place of the right one. */
const withoutService = (_, request) => edge(Other, { log: SILENT, web }).fetch(request);
const failingApp = new Hono().use((c) => c.text("no login check", 500));
const failedLoginCheck = (_, request) =>
  edge(Prices, { log: SILENT, web: defineWeb({ app: failingApp, handlers: [typedCalls] }) }).fetch(request);

test("after a crash, the stream is opened again for as long as it takes", async (t) => {
  const pauses = pausesOf(t);
  const outage = Array(10).fill([
    offline,
    ...[502, 504, 429, 500, 404].map(page),
    withoutService,
    failedLoginCheck,
  ]).flat();
  const next = readerOf(
    t,
    clientOf([cutOff(""), cutOff(FIRST, { error: new TypeError("reset") }), ...outage]).watch(),
  );
  assert.deepEqual([await next(), await next(), pauses.length], ["first", "open", 82]);
  assert.ok(pauses.every((ms) => ms >= 1_000 && ms <= 3_000) && new Set(pauses).size > 1, `${pauses}`);
});

test("it needs `reconnect` on, and the word of the site or of the contract that the method is endless", async (t) => {
  pausesOf(t);
  const silentSite = () => [cutOff(FIRST, { without: "muon-endless" })];
  const contractOf = (endless) =>
    contract("prices", { watch: { http: "GET /prices", kind: "server", endless } });
  const calls = {
    "cut off": [
      clientOf([cutOff(FIRST)], { reconnect: false }).watch(),
      clientOf([cutOff(FIRST)]).report(),
      clientOf(silentSite(), {}, contractOf(false)).watch(),
    ],
    "open": [clientOf(silentSite(), {}, contractOf(true)).watch()],
  };
  for (const [expected, all] of Object.entries(calls)) {
    for (const next of all.map((call) => readerOf(t, call))) {
      assert.equal(await next(), "first");
      assert.match(await next().catch(String), new RegExp(expected));
    }
  }
  await assert.rejects(readerOf(t, clientOf([offline], {}, contractOf(true)).watch())(), {
    status: "unavailable",
  });
});

test("only the first item of the loop has a time limit", async (t) => {
  pausesOf(t);
  const limits = [];
  const noting = (fault) => (respond, request) => {
    limits.push(request.headers.get("connect-timeout-ms"));
    return fault(respond);
  };
  // The site applies a method's own timeout to each call.
  const error = { id: "muon.client", status: "deadline_exceeded", detail: "late" };
  const late = cutOff(`event: error\ndata: ${JSON.stringify(error)}\n\n`);
  const faults = [cutOff(FIRST), late, (respond) => respond()].map(noting);
  const next = readerOf(t, clientOf(faults, { timeout: 9_000 }).watch());
  assert.deepEqual([await next(), await next(), limits], ["first", "open", ["9000", null, null]]);
  await assert.rejects(readerOf(t, clientOf([late]).watch())(), { status: "deadline_exceeded" });
});

test("the loop ends if the handler ends or refuses the stream", async (t) => {
  const pauses = pausesOf(t);
  ends = [() => {}];
  assert.deepEqual(await Array.fromAsync(clientOf([]).watch()), ["open"]);
  for (const status of ["unavailable", "resource_exhausted", "unauthenticated"]) {
    ends = [throwing(status, "closed")];
    await assert.rejects(Array.fromAsync(clientOf([]).watch()), { status, detail: "closed" });
  }
  assert.equal(pauses.length, 0);
  await assert.rejects(Array.fromAsync(clientOf([cutOff(FIRST), page(403)]).watch()), {
    status: "permission_denied",
  });
});

test("after its token has expired, the stream goes on only with a new token", async (t) => {
  pausesOf(t);
  const error = { id: "muon.permission", status: "unauthenticated", detail: "ended", notProcessed: false };
  const expiry = cutOff(`${FIRST}event: error\ndata: ${JSON.stringify(error)}\n\n`);
  const refusal = () => Response.json({ ...error, id: "muon.auth", notProcessed: true }, { status: 401 });
  let current = "old";
  const renewing = readerOf(
    t,
    clientOf([expiry], { token: ({ renew }) => renew ? current = "new" : current }).watch(),
  );
  assert.deepEqual([await renewing(), await renewing()], ["first", "Bearer new"]);
  await assert.rejects(Array.fromAsync(clientOf([expiry, refusal], { token: "old" }).watch()), {
    status: "unauthenticated",
  });
});

test("the function for the token may fail for the network, but its own refusal is final", async (t) => {
  pausesOf(t);
  const failures = [new TypeError("Failed to fetch"), new CallError("unavailable", "away")];
  for (const last of [undefined, new Error("signed out"), new CallError("unauthenticated", "signed out")]) {
    const results = [undefined, ...failures, last];
    const token = () => {
      const failure = results.shift();
      return failure ? Promise.reject(failure) : "good";
    };
    const next = readerOf(t, clientOf([cutOff(FIRST)], { token }).watch());
    assert.equal(await next(), "first");
    assert.equal(await next().catch((error) => error.cause), last ?? "Bearer good");
  }
});

test("behind a gateway, the client reconnects after a lost service, but not after the handler's own error", async (t) => {
  await using service = createService(IN_PROCESS).handle(Prices);
  await service.start();
  await using mesh = await connect(IN_PROCESS);
  let cause;
  // The gateway's first call loses its connection.
  const call = (...args) => {
    if (args[1] !== "Prices.Watch" || cause !== undefined) return mesh.call(...args);
    cause = new MuonError("unavailable", "the connection to 10.0.0.7 was closed", { id: "muon.transport" });
    const items = (async function* () {
      yield "first";
      throw cause;
    })();
    return Object.assign(Promise.resolve(items), { cancel() {} });
  };
  const failing = new Proxy(mesh, {
    get: (_, name) => name === "call" ? call : mesh[name]?.bind?.(mesh) ?? mesh[name],
  });
  await using gateway = await testGateway({ mesh: failing, web });
  const pauses = pausesOf(t);
  ends = [throwing("unavailable", "closed")];
  const next = readerOf(t, clientOf([], { fetch: gateway.fetch }).watch());
  assert.deepEqual([await next(), await next()], ["first", "open"]);
  await assert.rejects(next(), { status: "unavailable", detail: "closed" });
  assert.equal(pauses.length, 1);
});
