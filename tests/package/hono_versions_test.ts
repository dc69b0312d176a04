/** A project uses the middleware and applications of its own Hono in the packed package, whichever release it has. */
// test: once
// test: installs
// test: posix
// test: very heavy
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { ROOT } from "../../tools/runtimes.ts";
import { builtPackage, copySources } from "../support/package.ts";
import { blockWith, Project } from "../support/project.ts";

const TSC = join(ROOT, "node_modules", "typescript", "bin", "tsc");

const PROGRAM = `
import { type Context, createService, jsonLogger, Method, Service } from "@muon/muon";
import type { RouteEnv } from "@muon/muon/inferred";
import { edge } from "@muon/muon/edge";
import { createClient } from "@muon/muon/browser";
import { defineWeb, typedCalls } from "@muon/muon/web";
import { Hono } from "hono";
import { bearerAuth } from "hono/bearer-auth";
import { cors } from "hono/cors";
import { HTTPException } from "hono/http-exception";
import { z } from "zod";

@Service("shop")
class Shop {
  @Method({ input: z.object({ id: z.string() }), output: z.string(), http: "GET /c++/:id" })
  item({ id }: { id: string }) {
    return id;
  }

  @Method({ input: z.object({ text: z.string() }), output: z.string(), http: "POST /admin/notes" })
  note({ text }: { text: string }, ctx: Context) {
    return text + " by " + ctx.metadata.get("user");
  }
}

const routes = () =>
  new Hono<RouteEnv>()
    .get("/peer", (c) => c.text(typeof c.env.peer.address))
    .get("/refused", () => { throw new HTTPException(418, { message: "tea" }); })
    .get("/broken", () => { throw new Error("broken"); });

const lines: string[] = [];
const log = jsonLogger((line) => void lines.push(line));
const service = createService({ registry: "memory", broker: "memory", address: "127.0.0.1:0", log })
  .handle(Shop)
  .app((app) => app.use("/sub/*", cors()).use("/whole/*", cors()).route("/sub", routes()))
  .app(new Hono().route("/whole", routes()));
await service.start();
const paths = ["/sub", "/whole"].flatMap((app) => [app + "/peer", app + "/refused", app + "/broken"]);
for (const path of paths) {
  const response = await fetch("http://" + service.address + path);
  console.log(response.status + " " + response.headers.get("access-control-allow-origin"), await response.text());
}
console.log("logged: " + lines.filter((line) => line.includes("a route failed")).length);
await service.stop();

// The router of Hono 4.0 does not match this path.
const item = await edge([Shop], { log, web: defineWeb({ hosts: ["shop.example"] }) }).fetch(new Request("https://shop.example/c++/7"));
console.log(await item.text());

const app = new Hono<{ Variables: { user: string } }>()
  .use("*", cors())
  .use("/admin/*", bearerAuth({ token: "staff" }), async (c, next) => {
    await c.req.json();
    c.set("user", "ada");
    await next();
  })
  .route("/web", routes())
  .notFound((c) => c.text("no such page", 404));
const web = defineWeb({ app, metadata: { user: (c) => c.get("user") }, handlers: [typedCalls] });
const site = createService({ registry: "memory", broker: "memory", publicAddress: "127.0.0.1:0", log, web }).handle(Shop);
await site.start();
const url = "http://" + site.publicAddress;
for (const path of ["/web/peer", "/web/refused", "/web/broken", "/c++/7", "/missing"]) {
  const response = await fetch(url + path);
  console.log(response.status + " " + response.headers.get("access-control-allow-origin"), await response.text());
}
console.log("logged: " + lines.filter((line) => line.includes("a route failed")).length);
for (const token of ["staff", "guest"]) {
  const headers = { authorization: "Bearer " + token, "content-type": "application/json" };
  const response = await fetch(url + "/admin/notes", { method: "POST", headers, body: '{"text":"REST"}' });
  const typed = await createClient<Shop>("shop", { url, token, routes: true }).note({ text: "typed" }).catch((error) => error.status);
  console.log(response.status + " " + await response.text(), typed);
}
await site.stop();
`;

/** Methods as routes of the application. The helper `routePath` came with Hono 4.8. */
const AS_ROUTES = `
import { createService, Method, MuonError, Service, SILENT } from "@muon/muon";
import { defineWeb, getConnInfo } from "@muon/muon/web";
import { Hono } from "hono";

@Service("shop")
class Shop {
  @Method({ http: "GET /items/:id" })
  item({ id }: { id: string }) {
    if (id === "lost") throw new MuonError("not_found", "lost");
    return id;
  }
}

const helpers = "hono/route";
const { routePath } = await import(helpers).catch(() => ({ routePath: (c: any) => c.req.routePath }));
const log = SILENT;
for (const prefix of [undefined, "/api"]) {
  const app: Hono = new Hono().basePath("/api");
  app.use("*", async (c, next) => {
    if (c.req.path.endsWith("lost")) console.log(await (await app.request("/api/items/7", {}, c.env)).text());
    await next();
    console.log(routePath(c, -1), getConnInfo(c).remote.address, String(c.error?.message.includes("lost")));
  });
  const web = defineWeb({ app, prefix, trustedProxies: 0 });
  const site = createService({ registry: "memory", broker: "memory", publicAddress: "127.0.0.1:0", log, web }).handle(Shop);
  await site.start().catch((error) => console.log(/basePath/.exec(error.message)?.[0]));
  if (prefix) await (await fetch("http://" + site.publicAddress + "/api/items/lost")).text();
  await site.stop();
}
`;
const OF_AS_ROUTES = 'basePath\n/api/items/:id 127.0.0.1 undefined\n"7"\n/api/items/:id 127.0.0.1 true\n';

const OF_ROUTES = "200 * string\n418 * tea\n500 * Internal Server Error\n";
const OF_WEB = `${OF_ROUTES}200 * "7"
404 * no such page
logged: 3
200 "REST by ada" typed by ada
401 Unauthorized unauthenticated
`;
const EXPECTED = `${OF_ROUTES}${OF_ROUTES}logged: 2\n"7"\n${OF_WEB}`;

for (
  const [version, install, run] of [
    ["4.0", "npm install", "deno run -A"],
    ["4.6", "bun add", "bun"],
    ["4", "pnpm add", "bun"],
    ["5", "npm install", "deno run -A"],
  ]
) {
  test(`with Hono ${version} by ${install}, routes have the right types and responses`, async () => {
    await using project = await Project.of("greeter");
    await project.sh(`${install} ${(await builtPackage()).tarball} hono@${version} zod @types/node@26`);
    await project.write("tsconfig.json", await blockWith("docs/guides/install.md", "// tsconfig.json"));
    await project.write("routes.ts", PROGRAM);
    await project.sh(`node "${TSC}"`);
    assert.equal(await project.sh(`${run} routes.ts`), EXPECTED);
    await project.write("as_routes.ts", AS_ROUTES);
    assert.equal(await project.sh(`${run} as_routes.ts`), OF_AS_ROUTES);
    if (version === "5") {
      await project.sh("bun build --target=bun routes.ts --outfile=../bundle.js");
      assert.equal(await project.sh("bun --no-install ../bundle.js"), EXPECTED);
    }
  });
}

/** The server's own `Request` and `Response` imitate only a part of the real classes. */
const BEHIND_NODE_SERVER = `
import { serve } from "@hono/node-server";
import { createService, fetchHandler, Method, Service, SILENT } from "@muon/muon";
import { defineWeb } from "@muon/muon/web";
import { Hono } from "hono";

@Service("shop")
class Shop {
  @Method({ http: "PUT /notes" })
  put(note, ctx) {
    ctx.setHeader({ "set-cookie": "method=1" });
    return note;
  }
}

const app = new Hono().use(async (c, next) => {
  await next();
  c.res.headers.append("set-cookie", "middleware=1");
});
const service = createService({ registry: "memory", broker: "memory", log: SILENT, web: defineWeb({ hosts: [], app }) }).handle(Shop);
const handler = fetchHandler(service);
await service.start();
serve({ fetch: (request) => handler(request), hostname: "127.0.0.1", port: 0 }, async ({ port }) => {
  for (const cookie of ["theme=dark", "__Host-muon-token=a"]) {
    const response = await fetch("http://127.0.0.1:" + port + "/notes", { method: "PUT", headers: { cookie }, body: Buffer.from("[7]") });
    console.log(await response.text(), response.headers.getSetCookie().join());
  }
  process.exit();
});
`;

test("behind version 1 of @hono/node-server, a method gets its body, and no cookie is lost", async () => {
  await using project = await Project.of("greeter");
  await project.sh(`npm install ${(await builtPackage()).tarball} hono@4 @hono/node-server@1 tsx`);
  await project.write("server.ts", BEHIND_NODE_SERVER);
  assert.equal(await project.sh("node --import tsx server.ts"), "[7] method=1,middleware=1\n".repeat(2));
});

test("a Deno project that links a clone gives it its own Hono", async () => {
  await using project = await Project.of("greeter", "{}");
  await copySources(join(project.parent, "muon"));
  const config = await blockWith("docs/guides/install.md", '"scopes"');
  await project.write("deno.json", config.replaceAll("/path/to/muon", "../muon"));
  await project.write("routes.ts", PROGRAM);
  assert.equal(await project.sh("deno run -A --check routes.ts"), EXPECTED);
});
