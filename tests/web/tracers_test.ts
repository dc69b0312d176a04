/** Tracers instrument `node:http`, so the requests of an application must pass it while one runs. */
// test: every runtime
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { get, Server } from "node:http";
import { connect, constants } from "node:http2";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { Hono } from "hono";
import { Method, Service } from "../../mod.ts";
import { ifApplicable, notApplicable } from "../../testing/conformance/not_applicable.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { defineWeb } from "../../web/site/mod.ts";
import { publicDoor, siteDoors } from "../support/entry_points.ts";

const spans = new AsyncLocalStorage<string>();

/** Opens a span for each request, in the way of OpenTelemetry and Sentry. */
function instrumentHttp(): Disposable {
  const { emit } = Server.prototype;
  Server.prototype.emit = function (event, ...args) {
    const proceed = () => emit.call(this, event, ...args);
    return event === "request" ? spans.run(`${args[0].method} ${args[0].url}`, proceed) : proceed();
  };
  return { [Symbol.dispose]: () => void delete Server.prototype.emit };
}

@Service("shop")
class Shop {
  @Method({ http: "POST /orders" })
  order() {}
}

test("each request of a site with an application runs in the span of a tracer", async () => {
  using _ = instrumentHttp();
  const app = new Hono()
    .use(async (c, next) => {
      await next();
      c.header("x-span", spans.getStore() ?? "none");
    })
    .get("/page", (c) => c.text("page"));
  await using site = await siteDoors([Shop], defineWeb({ app }), { native: false });
  await site.each(async ({ address }) => {
    for (const [method, path] of [["GET", "/page"], ["POST", "/orders"]]) {
      const response = await fetch(`http://${address}${path}`, { method });
      await response.text();
      assert.equal(response.headers.get("x-span"), `${method} ${path}`);
    }
  });
});

test("withScope opens the scope of a site's request within that span", async () => {
  using _ = instrumentHttp();
  const app = new Hono().get("/page", (c) => c.text(spans.getStore() ?? "none"));
  await using site = await publicDoor([Shop], { web: defineWeb({ app }), withScope: (begin) => begin() });
  assert.equal((await site.send("GET /page")).text, "GET /page");
});

test("a request's scope has no values of the start or of earlier requests, over HTTP/1.1 and HTTP/2", async () => {
  const settings = new AsyncLocalStorage<string>();
  const app = new Hono().get("/page", (c) => {
    const seen = settings.getStore() ?? "none";
    settings.enterWith("of an earlier request");
    return c.text(seen);
  });
  const options = { web: defineWeb({ app }), withScope: (begin) => begin() };
  await using site = await settings.run("start", () => publicDoor([Shop], options));
  assert.equal((await site.send("GET /page")).text, "none");
  const session = connect(`http://${site.address}`);
  try {
    const page = () => text(session.request({ ":path": "/page" }));
    assert.deepEqual([...await Promise.all([page(), page()]), await page()], ["none", "none", "none"]);
  } finally {
    session.destroy();
  }
});

test("a request without withScope does not get the values of the start", async () => {
  const user = new AsyncLocalStorage<string>();
  const app = new Hono().get("/page", (c) => c.text(user.getStore() ?? "none"));
  await using site = await user.run("admin", () => publicDoor([Shop], { web: defineWeb({ app }) }));
  assert.equal((await site.send("GET /page")).text, "none");
});

test(
  "on Deno, a native site has no values of another server's request",
  ifApplicable(async () => {
    if (!("Deno" in globalThis)) notApplicable("only Deno.serve shares one context among its servers");
    const user = new AsyncLocalStorage<string>();
    const app = new Hono().get("/page", (c) => c.text(user.getStore() ?? "none"));
    const web = defineWeb({ app, server: "native" });
    await using site = await user.run("start", () => publicDoor([Shop], { web }));
    await using other = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, () => {
      user.enterWith("ann");
      return new Response("logged in");
    });
    await (await fetch(`http://127.0.0.1:${other.addr.port}`)).text();
    assert.equal((await site.send("GET /page")).text, "none");
  }),
);

test("a request that imports a module leaves its values to no later request", async () => {
  const user = new AsyncLocalStorage<string>();
  let imports = 0;
  @Service("lazy")
  class Lazy {
    @Method({ http: "GET /who" })
    async who() {
      const seen = user.getStore() ?? "nobody";
      await user.run("ann", () => import(`data:text/javascript,export default ${++imports}`));
      return seen;
    }
  }
  const app = new Hono().use((_, next) => next());
  const seen = [];
  const web = defineWeb({ app });
  for (const options of [{}, { web: defineWeb() }, { web }, { web, withScope: (begin) => begin() }]) {
    await using site = await publicDoor([Lazy], options);
    const session = connect(`http://${site.address}`);
    using _ = { [Symbol.dispose]: () => session.destroy() };
    // The second round reuses the connections of `fetch` and of the session.
    for (let round = 0; round < 2; round++) {
      seen.push(
        (await site.send("GET /who")).text,
        await (await fetch(`http://${site.address}/who`)).text(),
        await text(session.request({ ":path": "/who" })),
      );
    }
  }
  assert.deepEqual(seen, Array(24).fill('"nobody"'));
});

test("the values of an import reach neither a method's WebSocket nor a listener for the end of a call", async () => {
  const user = new AsyncLocalStorage<string>();
  const seen = [];
  const note = () => seen.push(user.getStore() ?? "nobody");
  let imports = 0;
  const load = () => user.run("ann", () => import(`data:text/javascript,export const n = ${++imports}`));
  @Service("feed")
  class Feed {
    @Method({ http: "GET /feed" })
    async *watch(_, { signal }) {
      note();
      signal.addEventListener("abort", note);
      const aborted = once(signal, "abort");
      yield 1;
      await aborted;
    }
  }
  const web = defineWeb({ app: new Hono().use((_, next) => next()) });
  await using site = await publicDoor([Feed], { web });
  const session = connect(`http://${site.address}`);
  using _ = { [Symbol.dispose]: () => session.destroy() };
  // Each begins a call, and returns the function that ends the call.
  const clients = [
    () => {
      const socket = new WebSocket(`ws://${site.address}/feed`);
      socket.onopen = () => socket.send("{}");
      return () => socket.close();
    },
    () => {
      const request = get(`http://${site.address}/feed`, { agent: false }).on("error", () => {});
      return () => request.destroy();
    },
    () => {
      const stream = session.request({ ":path": "/feed" }).on("error", () => {});
      return () => stream.close(constants.NGHTTP2_CANCEL);
    },
  ];
  for (const begin of [...clients, ...clients]) {
    await load();
    const end = begin();
    await until(() => seen.length % 2 === 1);
    await load();
    end();
    await until(() => seen.length % 2 === 0);
  }
  assert.deepEqual(seen, Array(12).fill("nobody"));
});

test("the router's result has the route of a method before any handler runs, which is when Sentry reads it", async () => {
  for (const app of [new Hono(), new Hono().use((_, next) => next())]) {
    await using site = await siteDoors([Shop], defineWeb({ app, prefix: "/api" }));
    const match = app.router.match.bind(app.router);
    const patterns = [];
    app.router.match = (method, path) => {
      const result = match(method, path);
      patterns.push(result[0].at(-1)[0][1].path);
      return result;
    };
    await site.each(async (door) => {
      await door.send("POST /api/orders");
      await app.request("/unknown");
      await door.send("GET /unknown");
      assert.deepEqual(patterns.splice(0), ["/api/orders", "/*", "/*"]);
    });
  }
});
