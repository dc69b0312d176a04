/** The files of examples/other_servers, with the real libraries and the packed package. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { EventEmitter, once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { after, test } from "node:test";
import { until } from "../../testing/conformance/real_time.ts";
import { createClient } from "../../web/client/mod.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { freePorts } from "../../tools/servers/server.ts";
import { blockWith } from "../support/project.ts";
import { rawRequest } from "../support/raw_http.ts";
import { NEEDS_LINUX } from "../support/systems.ts";
import { filesOf, projectWith, writeFiles } from "./toolchain.ts";

const example = {};
for (const name of ["shop.ts", "express.ts", "fastify.ts", "lambda.ts", "cluster.ts"]) {
  example[`src/${name}`] = await readFile(join(ROOT, "examples/other_servers", name), "utf8");
}

const EXPRESS = example["src/express.ts"].replace('["/orders', '["/hook", "/me", "/prices", "/orders');
/** The example's program with a parser in front of muon. */
const withParser = (statement: string): string => EXPRESS.replace("express();", `express();\n${statement}`);

/** Further methods of the example's class. */
const METHODS = `
  @Method({ input: z.object({ body: z.base64() }), output: z.string(), http: "POST /hook", body: "body" })
  hook({ body }: { body: string }) {
    return createHash("sha256").update(body, "base64").digest("hex");
  }

  @Method({ output: z.unknown(), http: "GET /me" })
  me(_: void, ctx: Context) {
    ctx.setHeader([["set-cookie", "a=1"], ["set-cookie", "b=2"]]);
    return { address: ctx.peer.address, cookie: ctx.metadata.get("cookie"), pool: ctx.use(pool), pid: process.pid };
  }

  @Method({ output: z.number(), http: "GET /prices", endless: true })
  async *prices(_: void, { signal }: Context) {
    yield 1;
    if (!signal.aborted) await new Promise((resolve) => signal.addEventListener("abort", resolve));
    console.log("stream ended");
  }
}`;
const SHOP = `import { createHash } from "node:crypto";
let opened = 0;
const pool = { name: "pool", open: () => ++opened };
${example["src/shop.ts"].replace(/^}$/m, METHODS)}`;

/** The loop of a Lambda runtime. */
const BOOTSTRAP =
  `const api = "http://" + process.env.AWS_LAMBDA_RUNTIME_API + "/2018-06-01/runtime/invocation";
const { handler } = await import("./src/lambda.ts");
console.log("process", process.pid, "servers", process.getActiveResourcesInfo().filter((one) => /Server/.test(one)).length);
for (;;) {
  const next = await fetch(api + "/next");
  const awsRequestId = next.headers.get("lambda-runtime-aws-request-id");
  const body = JSON.stringify(await handler(await next.json(), { awsRequestId }));
  await fetch(api + "/" + awsRequestId + "/response", { method: "POST", body });
}`;

/** Serves the example's class with a site. */
const withWeb = (source: string): string =>
  `import { Hono } from "hono";\nimport { defineWeb, typedCalls } from "@muon/muon/web";\n` +
  source.replace(
    "createService({ web })",
    "createService({ web: defineWeb({ hosts: [], app: new Hono().use((_, next) => next()), handlers: [typedCalls] }) })",
  );

const project = await projectWith([
  "express@5.3.0",
  "@types/express@5",
  "fastify@5",
  "@hono/node-server@2.2.0",
  "@hono/aws-lambda@1",
  "tsx@4",
  "typescript@5.9",
]);
after(() => project[Symbol.asyncDispose]());
await writeFiles(project, {
  ...example,
  "src/shop.ts": SHOP,
  "src/express.ts": EXPRESS,
  "src/express_parser.ts": withParser(await blockWith("docs/guides/other_servers.md", "rawBody })")),
  "src/express_web.ts": withWeb(EXPRESS).replace(
    "express();",
    'express();\napp.use("/me", (_, response, next) => (response.cookie("c", "3").vary("x-own"), next()));',
  ),
  "src/fastify_web.ts": withWeb(example["src/fastify.ts"]),
  "forgetful.ts": withParser("app.use(express.json());").replace(
    "./shop",
    "./src/shop",
  ),
  "bootstrap.mjs": BOOTSTRAP,
});

const JSON_TYPE = { "content-type": "application/json" };
const ORDER = { method: "POST", headers: JSON_TYPE, body: '{"sku":"tea"}' };
const SIGNED = '{ "amount":  1.0, "name": "Zo\\u00eb ü" }';
const DIGEST = createHash("sha256").update(SIGNED).digest("hex");

async function serve(file: string) {
  const [port] = await freePorts();
  const program = project.start(`node --import tsx ${file}`, { env: { PORT: `${port}`, HOST: "127.0.0.1" } });
  const url = `http://127.0.0.1:${port}`;
  await until(() => fetch(`${url}/me`).then(({ ok }) => ok, () => false)).catch(async () => {
    await program.stop("SIGKILL");
    assert.fail(program.stdout + program.stderr);
  });
  return { program, url, port, [Symbol.asyncDispose]: () => program[Symbol.asyncDispose]() };
}

test("the guide quotes the example", async () => {
  const { "src/express.ts": quoted } = await filesOf("other_servers.md");
  assert.equal(quoted, `// src/express.ts\n${example["src/express.ts"]}`);
});

test("the files have no errors of types", async () => {
  await project.sh(
    "node node_modules/typescript/bin/tsc --noEmit --strict --skipLibCheck --target esnext --module nodenext " +
      "--allowImportingTsExtensions src/*.ts",
  );
});

for (const name of ["express", "express_parser", "express_web", "fastify", "fastify_web"]) {
  test(`${name}: bodies, cookies, streams and the stop`, async () => {
    await using server = await serve(`src/${name}.ts`);
    const { program, url } = server;
    assert.deepEqual(await (await fetch(`${url}/echo`, ORDER)).json(), { sku: "tea" });
    assert.equal(await (await fetch(`${url}/hook`, { ...ORDER, body: SIGNED })).json(), DIGEST);
    const form = { method: "POST", body: new URLSearchParams({ sku: "rice" }) };
    assert.equal(await (await fetch(`${url}/orders`, form)).json(), "ordered rice");
    const me = await fetch(`${url}/me`, { headers: { cookie: "theme=dark" } });
    const hasMiddleware = name === "express_web";
    assert.deepEqual(me.headers.getSetCookie(), ["a=1", "b=2", ...hasMiddleware ? ["c=3; Path=/"] : []]);
    assert.match(me.headers.get("vary"), hasMiddleware ? /cookie.*x-own/ : /cookie/);
    assert.deepEqual({ ...await me.json(), pid: 0 }, {
      address: "127.0.0.1",
      cookie: "theme=dark",
      pool: 1,
      pid: 0,
    });
    for (const [origin, status] of [[url, 200], ["https://other.example", 403]]) {
      assert.equal(
        (await fetch(`${url}/orders`, { ...ORDER, headers: { ...JSON_TYPE, origin } })).status,
        status,
      );
    }
    if (name.endsWith("web")) {
      assert.equal(await createClient("shop", { url, routes: true }).order({ sku: "salt" }), "ordered salt");
    }

    const left = new AbortController();
    await (await fetch(`${url}/prices`, { signal: left.signal })).body.getReader().read();
    left.abort();
    await program.ready(/stream ended/);

    const events = await fetch(`${url}/prices`, { headers: { accept: "text/event-stream" } });
    assert.equal(
      await (await fetch(`${url}/orders`, { ...ORDER, body: '{"sku":"last"}' })).json(),
      "ordered last",
    );
    const exited = program.stop();
    assert.match(await events.text(), /data: 1\n\nevent: error\nretry: /);
    assert.equal(await exited, 0);
    assert.match(program.stdout, /mailed last/);
    assert.doesNotMatch(program.stderr, /warn|error/i);
  });
}

test("without verify, the error names the parser", async () => {
  await using server = await serve("forgetful.ts");
  assert.match(await (await fetch(`${server.url}/orders`, ORDER)).text(), /express\.json\(\)/);
});

test("on Lambda, background work is done before the process is frozen", async (t) => {
  const api = new EventEmitter();
  const server = createServer(async (request, response) => {
    if (request.url.endsWith("/next")) return void api.emit("next", response);
    api.emit("response", JSON.parse(await text(request)));
    response.writeHead(202).end();
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close().closeAllConnections());
  let next = once(api, "next");
  const env = {
    AWS_LAMBDA_RUNTIME_API: `127.0.0.1:${server.address().port}`,
    AWS_EC2_METADATA_DISABLED: "true",
  };
  const program = project.start("node --import tsx bootstrap.mjs", { env });
  t.after(() => program.stop("SIGKILL"));
  await program.ready(/servers 0/);
  let id = 0;
  const invoke = async (method: string, rawPath: string, event = {}) => {
    const [waiting] = await next;
    const responded = once(api, "response");
    next = once(api, "next");
    const requestContext = { domainName: "shop.example", http: { method, sourceIp: "203.0.113.7" } };
    const headers = { host: "shop.example", ...JSON_TYPE };
    program.signal("SIGCONT");
    waiting.writeHead(200, { "lambda-runtime-aws-request-id": `${++id}` })
      .end(
        JSON.stringify({ version: "2.0", rawPath, rawQueryString: "", headers, requestContext, ...event }),
      );
    const [response] = await responded;
    await next;
    program.signal("SIGSTOP");
    return response;
  };
  assert.equal((await invoke("POST", "/orders", { body: ORDER.body })).body, '"ordered tea"');
  await program.ready(/mailed tea/);
  const signed = { body: Buffer.from(SIGNED).toString("base64"), isBase64Encoded: true };
  assert.equal(JSON.parse((await invoke("POST", "/hook", signed)).body), DIGEST);
  for (const _ of [1, 2]) {
    const { cookies, body } = await invoke("GET", "/me", { cookies: ["theme=dark"] });
    assert.deepEqual(cookies, ["a=1", "b=2"]);
    assert.deepEqual({ ...JSON.parse(body), pid: 0 }, {
      address: "203.0.113.7",
      cookie: "theme=dark",
      pool: 1,
      pid: 0,
    });
  }
});

test("the workers of node:cluster share PORT, and stop gracefully", { skip: NEEDS_LINUX }, async () => {
  await using server = await serve("src/cluster.ts");
  const workers = new Set();
  await until(async () => {
    const { bytes } = await rawRequest(`127.0.0.1:${server.port}`, "GET /me");
    return workers.add(JSON.parse(bytes.toString()).pid).size === availableParallelism();
  });
  await fetch(`${server.url}/orders`, ORDER);
  assert.equal(await server.program.stop(), 0);
  assert.match(server.program.stdout, /mailed tea/);
});
