/** The context that a Hono route gets from `contextOf`, at each door. */
// test: every runtime
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { inspect } from "node:util";
import { Hono } from "hono";
import { cors } from "hono/cors";
import { streamText } from "hono/streaming";
import { z } from "zod";
import { edge } from "../../edge/mod.ts";
import { createService, fetchHandler, jsonLogger, Method, Service, SILENT, Subscribe } from "../../mod.ts";
import { kv, setTokenCookie, transaction } from "../../os/mod.ts";
import { inMemory } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { contextOf, defineWeb, openRoute } from "../../web/site/mod.ts";
import { siteDoors } from "../support/entry_points.ts";

const signals = [];
const events = [];

@Service("bank")
class Bank {
  @Method({ output: z.any() })
  seen(_, ctx) {
    return ctx.metadata.toJSON();
  }

  @Method()
  login(_, ctx) {
    setTokenCookie(ctx, "new");
    ctx.setHeader({ "set-cookie": "b=2" });
  }

  @Method()
  async hang(_, { signal }) {
    signals.push(signal);
    await new Promise((resolve) => signal.addEventListener("abort", resolve));
  }
}

@Service("mail")
class Mail {
  @Subscribe("paid", { everyNode: true })
  paid(_, ctx) {
    events.push(ctx.metadata.toJSON());
  }
}

const TRACE = "4bf92f3577b34da6a3ce929d0e0e4736";
const bank = (c) => contextOf(c).client("bank");

test("calls carry the user and the trace by the rules of a method", async () => {
  const app = new Hono().use("/partner", cors({ origin: "https://partner.example", credentials: true }));
  app.use(openRoute({ crossSite: true }));
  app.all("/inner", (c) => app.request("/seen", { headers: { cookie: c.req.header("cookie") } }, c.env));
  app.all("/:page", async (c) => c.json(await bank(c).seen()));
  const web = defineWeb({ app, trustedProxies: 1, metadata: { user: () => "ada", role: () => undefined } });
  await using site = await siteDoors([Bank], web);
  const sent = {
    cookie: "a=1; __Host-muon-token=t",
    traceparent: `00-${TRACE}-00f067aa0ba902b7-01`,
    "x-forwarded-for": "198.51.100.1, 203.0.113.9",
    "idempotency-key": "k",
    ...Object.fromEntries(
      ["user", "role", "muon-account", "muon-client-address", "muon-fence"].map((key) => [key, "x"]),
    ),
  };
  const [known, token] = [{ cookie: "a=1", user: "ada" }, { authorization: "Bearer t" }];
  const other = { "sec-fetch-site": "same-site", "sec-fetch-mode": "navigate" };
  const cases = [
    ["GET /seen", {}, { ...known, ...token }],
    ["GET /seen", { authorization: "Bearer h", "x-api-key": "k" }, {
      ...known,
      authorization: "Bearer h",
      "x-api-key": "k",
    }],
    ["POST /seen", { "sec-fetch-site": "same-origin" }, { ...known, ...token }],
    ["POST /partner", { origin: "https://partner.example" }, { ...known, ...token }],
    ["GET /seen", { ...other, "sec-fetch-dest": "document" }, known],
    ["GET /seen", { ...other, "sec-fetch-dest": "iframe" }, {}],
    ["POST /seen", { origin: "https://partner.example", authorization: "Basic YTpi" }, {}],
    ["POST /inner", { origin: "https://partner.example" }, {}],
  ];
  await site.each(async (door) => {
    for (const [line, headers, expected] of cases) {
      const { traceparent, ...seen } = JSON.parse(
        (await door.send(line, { headers: { ...sent, ...headers } })).text,
      );
      assert.deepEqual(seen, { ...expected, "muon-client-address": "203.0.113.9" }, JSON.stringify(headers));
      assert.match(traceparent, new RegExp(`^00-${TRACE}-.*-01$`));
    }
  });
});

test("a route passes cookies on, and its call ends when the user leaves", async () => {
  const app = new Hono().get("/hang", async (c) => c.json(await bank(c).hang().catch(() => 0))).get(
    "/login",
    async (c) => {
      const [ctx, call] = [contextOf(c), bank(c).login()];
      await call;
      ctx.setHeader(await call.header);
      ctx.setHttpStatus(201);
      return c.text("in");
    },
  );
  await using site = await siteDoors([Bank], defineWeb({ app }));
  await site.each(async ({ address }) => {
    const response = await fetch(`http://${address}/login`);
    const cookies = response.headers.getSetCookie().map((cookie) => cookie.split(";")[0]);
    assert.deepEqual([response.status, await response.text(), cookies], [201, "in", [
      "__Host-muon-token=new",
      "b=2",
    ]]);
    const leave = new AbortController();
    const waiting = fetch(`http://${address}/hang`, leave).catch(() => {});
    await until(() => signals.length === 1);
    leave.abort();
    await waiting;
    await until(() => signals[0].aborted);
    assert.equal(signals.pop().reason.status, "canceled");
  });
});

test("with fetchHandler, a route uses the store, the broker and the log of its process, in one trace", async () => {
  const [visits, lines] = [kv("visits", z.int()), []];
  const app = new Hono().get("/pay/:id", async (c) => {
    await transaction(contextOf(c), (tx) => tx.use(visits).set("a", 1));
    await contextOf(c).publish("paid", 1);
    contextOf(c).log.info("paid", { forwarded: contextOf(c).metadata.get("x-forwarded-for") });
    return c.json(await contextOf(c).detach().call("bank", "Bank.Seen"));
  });
  const log = jsonLogger((line) => lines.push(JSON.parse(line)));
  await using service = createService({ ...inMemory({ isolated: true }), log, web: defineWeb({ app }) })
    .handle(Bank).handle(Mail);
  const handler = fetchHandler(service);
  await service.start();
  lines.length = 0;
  const headers = { cookie: "__Host-muon-token=t", "x-forwarded-for": "203.0.113.9" };
  const seen = await (await handler(new Request("http://localhost/pay/7", { headers }), {
    clientAddress: "198.51.100.1",
  })).json();
  await until(() => events.length === 1);
  const trace = seen.traceparent.slice(3, 35);
  assert.deepEqual(lines.map((line) => [line.method, line.trace, line.forwarded]), [[
    "GET /pay/:id",
    trace,
    undefined,
  ]]);
  assert.deepEqual([Object.keys(events[0]), events[0].traceparent.slice(3, 35)], [["traceparent"], trace]);
  assert.deepEqual([seen.authorization, await service.use(visits).get("a")], ["Bearer t", 1]);
});

test("on the edge, a resource stays open until the body and the work of waitUntil have ended", async () => {
  const steps = [];
  const pool = { name: "pool", open: () => ({ [Symbol.dispose]: () => void steps.push("closed") }) };
  const work = () => setImmediate().then(() => void steps.push("used"));
  const app = new Hono().use((c, next) => (contextOf(c).use(pool), next()))
    .get("/stream", (c) => streamText(c, (stream) => stream.write("a").then(work)))
    .get("/later", (c) => (c.executionCtx.waitUntil(work()), c.body(null)))
    .get("/fails", () => work().then(() => assert.fail()));
  const worker = edge(Bank, { log: SILENT, web: defineWeb({ app }) });
  for (const path of ["stream", "later", "fails"]) {
    await (await worker.fetch(new Request(`http://localhost/${path}`))).text();
    await until(() => steps.length === 2);
    assert.deepEqual(steps.splice(0), ["used", "closed"], path);
  }
});

test("outside of a site, or after the response, contextOf says what to do", async () => {
  let kept;
  const app = new Hono().get("/", (c) => (kept = c).body(null));
  const web = defineWeb({ app });
  await app.request("/");
  assert.throws(() => contextOf(kept), /defineWeb/);
  await edge(Bank, { log: SILENT, web }).fetch(new Request("http://localhost/"));
  assert.throws(() => contextOf(kept), /before the route returns/);
});

test("a log of c.env shows no header", async () => {
  const web = defineWeb({ app: new Hono().get("/", (c) => c.text(inspect(c.env, { depth: 6 }))) });
  const request = new Request("http://localhost/", { headers: { authorization: "Bearer hunter2" } });
  assert.doesNotMatch(await (await edge(Bank, { log: SILENT, web }).fetch(request, {})).text(), /hunter2/);
});
