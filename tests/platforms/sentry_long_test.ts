/** The recipe of docs/guides/logs_and_tracing.md, with Sentry's package and a mock of Sentry's server. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { createGunzip } from "node:zlib";
import { USERS_BY_ERROR } from "../fixtures/failing_handlers.ts";
import { filesOf, projectWith, writeFiles } from "./toolchain.ts";

const PROGRAM = `import { sentry } from "./sentry.js";
import * as Sentry from "@sentry/node";
import { failEverywhere } from "./failing_handlers.js";

await failEverywhere((id) => Sentry.setUser({ id }), { ...sentry, transport: process.argv[2] });
// Loses the reports that the stop has not sent.
process.exit(0);`;

async function mockOfSentry() {
  const errors = [];
  const server = createServer(async (request, response) => {
    const body = request.headers["content-encoding"] === "gzip" ? request.pipe(createGunzip()) : request;
    const items = (await text(body)).split("\n").filter(Boolean).map((line) => JSON.parse(line));
    errors.push(...items.filter((item) => item.exception !== undefined));
    response.end("{}");
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  return {
    errors,
    dsn: `http://key@127.0.0.1:${server.address().port}/1`,
    [Symbol.dispose]: () => server.close(),
  };
}

// Sentry 10 keeps its scopes in the context of OpenTelemetry, in which muon also starts spans.
for (const version of ["10", "11.27.0"]) {
  test(`Sentry ${version} gets each error once, with its own user`, async () => {
    await using project = await projectWith([`@sentry/node@${version}`, "typescript@5.9"]);
    await writeFiles(project, {
      ...await filesOf("logs_and_tracing.md"),
      "src/failing_handlers.ts": await readFile(
        new URL("../fixtures/failing_handlers.ts", import.meta.url),
        "utf8",
      ),
      "src/main.ts": PROGRAM,
    });
    await project.sh(
      "npx tsc --strict --skipLibCheck --module nodenext --target es2022 --lib esnext src/main.ts",
    );
    for (const runtime of ["node", "bun", "deno run -A"]) {
      for (const [transport, sampleRate] of [["ws", ""], ["http", ""], ["http", "1"]]) {
        using sentry = await mockOfSentry();
        await project.sh(`${runtime} src/main.js ${transport}`, {
          env: { SENTRY_DSN: sentry.dsn, SENTRY_TRACES_SAMPLE_RATE: sampleRate, no_proxy: "127.0.0.1" },
        });
        const reports = sentry.errors.map((
          { exception, user },
        ) => [exception.values.at(-1).value, user?.id ?? "nobody"]);
        const how = { runtime, transport, sampleRate };
        assert.deepEqual({ how, reports: reports.sort() }, {
          how,
          reports: Object.entries(USERS_BY_ERROR).sort(),
        });
      }
    }
  });
}

const TRACED_SITE = `import * as Sentry from "@sentry/node";

const spans = [];
const beforeSendSpan = (span) => (spans.push(span), span);
Sentry.init({ tracesSampleRate: 1, tracePropagationTargets: [], enableOpenTelemetrySetup: true, beforeSendSpan });
const { createService } = await import("@muon/muon");
const { defineWeb } = await import("@muon/muon/web");
const { Hono } = await import("hono");
const { Shop } = await import("./shop.js");

const service = createService({
  registry: "memory",
  broker: "memory",
  publicAddress: "127.0.0.1:0",
  withScope: (begin) => Sentry.withIsolationScope(begin),
  web: defineWeb({ app: new Hono().use((_, next) => next()) }),
}).handle(Shop);
await service.start();
const url = "http://" + service.publicAddress + "/orders";
const { trace } = await (await Sentry.suppressTracing(() => fetch(url))).json();
await service.stop();
await Sentry.flush(30_000);
const nameOf = (id) => spans.find((span) => span.span_id === id)?.name;
const ofTrace = spans.filter((span) => span.trace_id === trace && /^(GET|shop)/.test(span.name));
console.log(JSON.stringify(ofTrace.map((span) => [span.name, nameOf(span.parent_span_id)]).sort()));
process.exit(0);`;

const SHOP = `import { type Context, Method, Service } from "@muon/muon";
import * as z from "zod";

@Service("shop")
export class Shop {
  @Method({ http: "GET /orders", output: z.object({ trace: z.string() }) })
  async find(_: void, ctx: Context) {
    await ctx.call("shop", "Shop.Count", {});
    return { trace: ctx.metadata.get("traceparent")!.slice(3, 35) };
  }

  @Method()
  count() {}
}`;

test("Sentry 11 gets a request with its route, its method and that method's call as one trace", async () => {
  await using project = await projectWith(["@sentry/node@11.27.0", "hono", "typescript@5.9"]);
  await writeFiles(project, { "site.js": TRACED_SITE, "shop.ts": SHOP });
  await project.sh("npx tsc --strict --skipLibCheck --module nodenext --target es2022 --lib esnext shop.ts");
  using sentry = await mockOfSentry();
  await using site = project.start("node site.js", {
    env: { SENTRY_DSN: sentry.dsn, no_proxy: "127.0.0.1" },
  });
  assert.equal(await site.exited, 0, site.stderr);
  assert.doesNotMatch(site.stderr, /SentryPropagator/);
  assert.deepEqual(JSON.parse(site.stdout), [
    ["GET /orders", null],
    ["shop/Shop.Count", "shop/Shop.Count"],
    ["shop/Shop.Count", "shop/Shop.Find"],
    ["shop/Shop.Find", "GET /orders"],
  ]);
});

const SITE = `
const { createService, Method, Service } = await import("@muon/muon");
const { defineWeb } = await import("@muon/muon/web");
const { Hono } = await import("hono");

@Service("shop")
class Shop {
  @Method({ http: "GET /orders/:id" })
  find({ id }) {
    throw id === "bug" ? new Error("a bug") : new MuonError("not_found", "no such order");
  }
}

const service = createService({
  registry: "memory",
  broker: "memory",
  publicAddress: "127.0.0.1:0",
  onError: (error) => Sentry.captureException(error),
  web: defineWeb({ server: "native", app: new Hono().use((_, next) => next()) }),
}).handle(Shop);
await service.start();
for (const id of ["7", "bug"]) await fetch("http://" + service.publicAddress + "/orders/" + id);
await service.stop();
await Sentry.flush(30_000);
process.exit(0);`;

test("with the guide's filter, Sentry gets a site's bug once and with its route, and no 404", async () => {
  await using project = await projectWith(["@sentry/bun@11.27.0", "hono"]);
  const guide = await readFile(new URL("../../docs/guides/logs_and_tracing.md", import.meta.url), "utf8");
  const [, filter] = /```js\n([^`]*honoIntegration[^`]*)```/.exec(guide);
  await writeFiles(project, { "site.ts": `import * as Sentry from "@sentry/bun";\n${filter}${SITE}` });
  using sentry = await mockOfSentry();
  await project.sh("bun site.ts", { env: { SENTRY_DSN: sentry.dsn, no_proxy: "127.0.0.1" } });
  const reports = sentry.errors.map((
    { exception, transaction },
  ) => [exception.values.at(-1).value, transaction]);
  assert.deepEqual(reports, [["a bug", "GET /orders/:id"]]);
});
