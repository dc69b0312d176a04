/** The tools for schemas of every form, and clients that share a server. */
import { Ajv2020 } from "ajv/dist/2020.js";
import assert from "node:assert/strict";
import { test } from "node:test";
import * as v from "valibot";
import { z } from "zod";
import { connect, type Context, createService, Method, Service, SILENT } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { runningSystem } from "../../tests/support/running_clock.ts";
import { ECHO, SAMPLES } from "../../tests/fixtures/schemas.ts";
import { Catalog } from "../../web/gateway/catalog.ts";
import { exposureOf } from "../../web/routing/exposure.ts";
import { McpHttpHandler } from "./http.ts";
import { createMcpServer, loadMcpSdk } from "./protocol.ts";
import { StdioTransport } from "./stdio.ts";
import { MeshTools } from "./tools.ts";

const sdk = await loadMcpSdk();

async function serve(target, more = {}) {
  const stack = new AsyncDisposableStack();
  const system = await runningSystem();
  const options = { ...inMemory(), system, log: SILENT };
  const service = stack.use(createService(options).handle(...target));
  await service.start();
  const mesh = stack.use(await connect(options));
  const { clock } = system;
  const catalog = stack.use(await Catalog.open({ mesh, clock }));
  const tools = new MeshTools({
    catalog,
    mesh,
    clock,
    exposure: exposureOf("*"),
    allowChanges: true,
    ...more,
  });
  const handler = new McpHttpHandler(sdk);
  const post = (message, more = {}, signal = undefined) => {
    const headers = { "content-type": "application/json", ...more };
    const body = typeof message === "string" ? message : JSON.stringify({ jsonrpc: "2.0", ...message });
    return handler.handle(
      new Request("http://127.0.0.1/mcp", { method: "POST", body, headers, signal }),
      tools,
    );
  };
  const call = async (name, given) =>
    (await (await post({ id: 1, method: "tools/call", params: { name, arguments: given } })).json()).result;
  return { service, options, tools, post, call, [Symbol.asyncDispose]: () => stack.disposeAsync() };
}

test("each tool has a plain object schema, and can be called with what fits it", async () => {
  await using mcp = await serve(ECHO);
  const tools = await mcp.tools.list();
  assert.equal(tools.length, Object.keys(SAMPLES).length);
  const ajv = new Ajv2020({ strictTypes: false, strictTuples: false, validateFormats: false });
  for (const { name, inputSchema: schema } of tools) {
    assert.equal(schema.type, "object", name);
    assert.deepEqual(
      ["anyOf", "oneOf", "allOf", "$ref", "enum", "not"].filter((word) => word in schema),
      [],
      name,
    );
    for (const field of Object.keys(schema.properties)) assert.match(field, /^[\w.-]{1,64}$/);
    const sample = SAMPLES[name.slice("echo_".length)];
    const given = "input" in schema.properties ? { input: sample } : sample ?? {};
    assert.ok(ajv.validate(schema, given), `${name}: ${ajv.errorsText()}`);
    const { content: [{ text }], isError } = await mcp.call(name, given);
    assert.ok(!isError, `${name}: ${text}`);
    assert.deepEqual(typeof sample === "object" ? JSON.parse(text) : text, sample ?? "done", name);
  }
  assert.equal((await mcp.call("echo_optional", {})).content[0].text, "done");
  const { description } = tools.find(({ name }) => name === "echo_tagged").inputSchema;
  assert.match(description, /\(kind="card", card\) or \(kind="cash", cents\)/);
});

test("long integers keep their digits, wrong bytes are named, and a long result is cut off", async () => {
  await using mcp = await serve(ECHO, { maxResult: 80 });
  const response = await mcp.post(
    '{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"echo_native","arguments":{"at":"2026-01-01","id":1234567890123456789,"seen":[]}}}',
  );
  assert.match(await response.text(), /1234567890123456789/);
  assert.match(
    (await mcp.call("echo_bytes", { data: "?" })).content[0].text,
    /^invalid_argument: data .*base64/,
  );
  const { content } = await mcp.call("echo_new", { input: "x".repeat(81) });
  assert.match(content[0].text, /^x{80}\n\(cut off after 80 of 81 characters/);
});

test("the limits hold for the sum of a batch, and for the sum of a stream", async () => {
  let runs = 0;
  @Service("texts")
  class Texts {
    @Method()
    async *pages() {
      runs++;
      yield* Array(3).fill("x".repeat(60_000));
    }
  }
  await using mcp = await serve([Texts]);
  const batch = async (length: number) => {
    const calls = Array.from(
      { length },
      (_, id) => ({ jsonrpc: "2.0", id, method: "tools/call", params: { name: "texts_pages" } }),
    );
    return await (await mcp.post(JSON.stringify(calls))).json();
  };
  assert.deepEqual([(await batch(101)).error.code, runs], [-32600, 0]);
  const { results, errors } = Object.groupBy(await batch(43), ({ error }) => error ? "errors" : "results");
  assert.deepEqual([results.length, errors.length], [41, 2]);
  assert.match(errors[0].error.message, /has run/);
  assert.ok(
    results[0].result.content[0].text.endsWith(
      "of 120001 characters; the call has succeeded, but ask for less)",
    ),
  );
});

test("a client cancels its own call, and not another's with the same id", async () => {
  const [begun, finish] = [Promise.withResolvers(), Promise.withResolvers()];
  const signals = new Map();
  @Service("slow")
  class Slow {
    @Method({ input: z.string(), output: z.string() })
    async wait(who: string, ctx: Context) {
      if (signals.set(who, ctx.signal).size === 3) begun.resolve();
      await finish.promise;
      return who;
    }
  }
  await using mcp = await serve([Slow]);
  const params = {
    protocolVersion: "2025-11-25",
    capabilities: {},
    clientInfo: { name: "test", version: "1" },
  };
  const session = async () => ({
    "mcp-session-id": (await mcp.post({ id: 0, method: "initialize", params })).headers.get("mcp-session-id"),
  });
  const clients = { a: await session(), b: await session(), withoutSession: {} };
  const [a, ...others] = Object.entries(clients).map(([input, headers]) =>
    mcp.post({ id: 1, method: "tools/call", params: { name: "slow_wait", arguments: { input } } }, headers)
  );
  try {
    await begun.promise;
    for (
      const headers of [
        {},
        { ...clients.b, authorization: "other" },
        { ...clients.b, "x-api-key": "other" },
        clients.a,
      ]
    ) {
      await mcp.post({ method: "notifications/cancelled", params: { requestId: 1 } }, headers);
    }
    assert.equal((await a).status, 202);
  } finally {
    finish.resolve();
  }
  const texts = await Promise.all(
    others.map(async (one) => (await (await one).json()).result.content[0].text),
  );
  assert.deepEqual(texts, ["b", "withoutSession"]);
});

const stateless = (method, params = {}, version = "2026-07-28") => ({
  id: 1,
  method,
  params: {
    ...params,
    _meta: {
      "io.modelcontextprotocol/protocolVersion": version,
      "io.modelcontextprotocol/clientCapabilities": {},
    },
  },
});
const headersOf = (method, version = "2026-07-28") => ({
  "mcp-protocol-version": version,
  "mcp-method": method,
});
const refusal = async (response) => [response.status, (await response.json()).error?.code];
const ECHO_CALL = { name: "echo_new", arguments: { input: "a" } };

test("an unknown method gets 404, except in the versions in which that means a lost session", async () => {
  await using mcp = await serve(ECHO);
  assert.deepEqual(await refusal(await mcp.post(stateless("nothing"), headersOf("nothing"))), [404, -32601]);
  assert.deepEqual(await refusal(await mcp.post({ id: 1, method: "nothing" })), [200, -32601]);
});

test("a call does not run if Mcp-Method names another method", async () => {
  let runs = 0;
  @Service("counter")
  class Counter {
    @Method()
    add() {
      runs++;
    }
  }
  await using mcp = await serve([Counter]);
  const params = { name: "counter_add" };
  const call = { jsonrpc: "2.0", id: 1, method: "tools/call", params };
  for (const message of [call, JSON.stringify([call]), stateless("tools/call", params)]) {
    for (const version of ["2026-07-28", "2025-11-25"]) {
      const { status } = await mcp.post(message, {
        ...headersOf("tools/list", version),
        "mcp-name": params.name,
      });
      assert.deepEqual([status, runs], [400, 0]);
    }
  }
  const { status } = await mcp.post(call, headersOf("tools/call", "2025-11-25"));
  assert.deepEqual([status, runs], [200, 1]);
});

test("an unknown version in the header is refused", async () => {
  await using mcp = await serve(ECHO);
  const statusOf = async (version) =>
    (await mcp.post({ id: 1, method: "ping" }, { "mcp-protocol-version": version })).status;
  for (const version of ["2099-01-01", "1999-01-01", "latest"]) assert.equal(await statusOf(version), 400);
  for (const version of ["2024-11-05", "2025-03-26", "2025-06-18", "2025-11-25"]) {
    assert.equal(await statusOf(version), 200);
  }
});

test("only a POST of JSON to /mcp is read, up to 4 MiB", async () => {
  const handle = (path, init) => new McpHttpHandler(sdk).handle(new Request(`http://127.0.0.1${path}`, init));
  const { status, headers } = await handle("/mcp");
  assert.deepEqual([status, headers.get("allow")], [405, "POST"]);
  assert.equal((await handle("/other", { method: "POST" })).status, 404);
  assert.equal((await handle("/mcp", { method: "POST", body: " ".repeat(4_194_305) })).status, 413);
  assert.deepEqual(await refusal(await handle("/mcp", { method: "POST", body: "{" })), [400, -32700]);
});

test("Mcp-Name may be in base64", async () => {
  await using mcp = await serve(ECHO);
  const post = (name) =>
    mcp.post(stateless("tools/call", ECHO_CALL), {
      ...headersOf("tools/call"),
      "mcp-name": `=?base64?${btoa(name)}?=`,
    });
  assert.equal((await (await post("echo_new")).json()).result?.content[0].text, "a");
  assert.deepEqual(await refusal(await post("echo_named")), [400, -32020]);
});

test("a request of version 2026-07-28 needs no initialize, but headers that say what it does", async () => {
  await using mcp = await serve(ECHO);
  const call = ECHO_CALL;
  const headers = {
    "mcp-protocol-version": "2026-07-28",
    "mcp-method": "tools/call",
    "mcp-name": "echo_new",
  };
  const { result } = await (await mcp.post(stateless("tools/call", call), headers)).json();
  assert.deepEqual([result.resultType, result.content[0].text], ["complete", "a"]);
  const other = { ...headers, "mcp-name": "echo_named" };
  assert.deepEqual(await refusal(await mcp.post(stateless("tools/call", call), other)), [400, -32020]);
  const future = { ...headers, "mcp-protocol-version": "2099-01-01" };
  assert.deepEqual(await refusal(await mcp.post(stateless("tools/call", call, "2099-01-01"), future)), [
    400,
    -32022,
  ]);
});

test("a client that hangs up cancels its call, in both kinds of version", async () => {
  const signals = [];
  @Service("slow")
  class Slow {
    @Method()
    async wait(_, { signal }: Context) {
      signals.push(signal);
      await new Promise((resolve) => signal.addEventListener("abort", resolve));
    }
  }
  await using mcp = await serve([Slow]);
  const params = { name: "slow_wait" };
  const client = new AbortController();
  const responses = [
    mcp.post({ id: 1, method: "tools/call", params }, {}, client.signal),
    mcp.post(
      stateless("tools/call", params),
      { ...headersOf("tools/call"), "mcp-name": params.name },
      client.signal,
    ),
  ];
  await until(() => signals.length === 2);
  client.abort();
  await Promise.all(responses);
  await until(() => signals.every(({ reason }) => reason?.status === "canceled"));
});

/** Returns what the server writes to stdout if stdin has these lines, and then ends. */
async function overStdio(tools, lines) {
  const written = [];
  const transport = new StdioTransport(sdk, {
    signal: new AbortController().signal,
    out: (line) => written.push(JSON.parse(line)),
    async *input() {
      yield new TextEncoder().encode(lines.join("\n"));
    },
  });
  const connection = sdk.serveStdio(() => createMcpServer(sdk, { tools, notifies: true }), { transport });
  await transport.run();
  await connection.close();
  return written;
}

test("on stdin, each line gets its response before the end, unless it is cancelled", async () => {
  await using mcp = await serve(ECHO);
  const line = (message) => JSON.stringify({ jsonrpc: "2.0", ...message });
  const input = { name: "echo_native", arguments: { at: "2026-01-01", id: "LONG", seen: [] } };
  const [notJson, batch, ...responses] = await overStdio(mcp.tools, [
    "{",
    `[${line({ id: 1, method: "ping" })}]`,
    line({ id: 2, method: "tools/call", params: ECHO_CALL }),
    line({ method: "notifications/cancelled", params: { requestId: 2 } }),
    line({ id: 3, method: "tools/call", params: input }).replace('"LONG"', "1234567890123456789"),
  ]);
  assert.deepEqual([notJson.error.code, batch.error.code], [-32700, -32600]);
  assert.deepEqual(responses.map(({ id }) => id), [3]);
  assert.match(responses[0].result.content[0].text, /1234567890123456789/);

  const withSubscription = await overStdio(mcp.tools, [
    line(stateless("subscriptions/listen", { notifications: { toolsListChanged: true } })),
    line({ ...stateless("tools/call", input), id: 4 }).replace('"LONG"', "1234567890123456789"),
  ]);
  assert.match(withSubscription.find(({ id }) => id === 4).result.content[0].text, /1234567890123456789/);
});

test("a client does not see the text of an internal error", async () => {
  const tools = { list: () => Promise.reject(new Error("cannot read /srv/orders.db")) };
  const [{ error }] = await overStdio(tools, ['{"jsonrpc":"2.0","id":1,"method":"tools/list"}']);
  assert.deepEqual([error.code, error.message], [-32603, "internal error"]);
});

test("a tool says when its arguments are not described, and reads a union by its tag", async () => {
  const Payment = z.discriminatedUnion("kind", [
    z.object({ kind: z.literal("card"), at: z.date() }),
    z.object({ kind: z.literal("cash"), at: z.string() }),
  ]);
  @Service("shop")
  class Shop {
    @Method({ input: v.object({ n: v.number() }) })
    count(_) {}
    @Method({ input: Payment, output: z.string() })
    pay({ at }) {
      return typeof at;
    }
  }
  await using mcp = await serve([Shop]);
  const { inputSchema } = (await mcp.tools.list()).find(({ name }) => name === "shop_count");
  assert.match(inputSchema.description, /not described/);
  for (const [kind, type] of [["card", "object"], ["cash", "string"]]) {
    assert.equal((await mcp.call("shop_pay", { kind, at: "2026-01-01T00:00:00Z" })).content[0].text, type);
  }
});

test("a result has the data of a declared error, and says that values follow only if they do", async () => {
  @Service("stock")
  class Stock {
    @Method({ errors: { sold_out: { status: "failed_precondition", data: z.object({ left: z.number() }) } } })
    take(_, ctx) {
      throw ctx.error("sold_out", { left: 2 });
    }

    @Method({ input: z.number() })
    async *count(length) {
      yield* Array(length).keys();
    }
  }
  await using mcp = await serve([Stock]);
  const text = async (name, input) => (await mcp.call(name, input)).content[0].text;
  assert.match(
    await text("stock_take", {}),
    /^failed_precondition: .*\n{"type":"sold_out","data":{"left":2}}$/,
  );
  assert.match(await text("stock_count", { input: 50 }), /\n49$/);
  assert.match(await text("stock_count", { input: 51 }), /\n49\n\(more values follow/);
});

test("a tool gets the description of the nodes that have replaced the old nodes", async () => {
  const described = (description) => {
    @Service("stock")
    class Stock {
      @Method({ description })
      take() {}
    }
    return Stock;
  };
  await using mcp = await serve([described("old")]);
  const shown = async () => (await mcp.tools.list())[0].description;
  assert.equal(await shown(), "old");
  await using next = createService(mcp.options).handle(described("new"));
  await next.start();
  await mcp.service.stop();
  await until(async () => await shown() === "new");
});

test("an argument beside input or items, or for a method without input, is refused", async () => {
  const ran = [];
  @Service("stock")
  class Stock {
    @Method({ input: z.array(z.object({ id: z.int() })) })
    drop(input) {
      ran.push(input);
    }
    @Method({ input: z.object({ id: z.int() }), kind: "client" })
    async dropAll(inputs) {
      ran.push(await Array.fromAsync(inputs));
    }
    @Method({ input: z.void() })
    clear() {
      ran.push("clear");
    }
  }
  await using mcp = await serve([Stock]);
  for (
    const [name, given, field] of [
      ["drop", { input: [], dryRun: true }, "dryRun"],
      ["drop", { input: [{ id: 1, dryRun: true }] }, "0.dryRun"],
      ["dropAll", { items: [], dryRun: true }, "dryRun"],
      ["dropAll", { items: [{ id: 1 }, { id: 2, dryRun: true }] }, "dryRun"],
      ["clear", { dryRun: true }, "dryRun"],
    ]
  ) {
    const { content } = await mcp.call(`stock_${name}`, given);
    assert.equal(content[0].text, `invalid_argument: The method has no field ${field}`);
  }
  assert.deepEqual(ran, []);
});

test("a tool that returns an object has an output schema that its result fits, and an upload is no tool", async () => {
  const Pay = z.discriminatedUnion("by", [
    z.object({ by: z.literal("cash") }),
    z.object({ by: z.literal("card") }),
  ]);
  const Order = z.object({ at: z.date(), url: z.url(), pay: Pay });
  const order = (path) => ({ at: new Date(0), url: `https://bücher.example/${path}`, pay: { by: "cash" } });
  @Service("shop")
  class Shop {
    @Method({ input: z.string(), output: Order })
    get(path) {
      return order(path);
    }
    @Method({ output: z.array(Order) })
    list() {}
    @Method({ output: Order })
    async *watch() {}
    @Method({
      input: z.object({ file: z.instanceof(ReadableStream) }),
      http: "PUT /file",
      body: "file",
      upload: { maxSize: 10 },
    })
    put() {}
  }
  await using mcp = await serve([Shop], { maxResult: 200 });
  const tools = await mcp.tools.list();
  assert.deepEqual(tools.map(({ name, outputSchema }) => [name, outputSchema?.type]), [
    ["shop_get", "object"],
    ["shop_list", undefined],
    ["shop_watch", undefined],
  ]);
  const { structuredContent } = await mcp.call("shop_get", { input: "a" });
  assert.deepEqual(structuredContent, JSON.parse(JSON.stringify(order("a"))));
  const fits = new Ajv2020().compile(tools[0].outputSchema);
  assert.deepEqual([structuredContent, { added: 1, pay: {} }, { at: 1 }].map((one) => fits(one)), [
    true,
    true,
    false,
  ]);
  const cutOff = await mcp.call("shop_get", { input: "a".repeat(200) });
  assert.deepEqual([cutOff.isError, cutOff.structuredContent], [true, undefined]);
  assert.match(cutOff.content[0].text, /the call has succeeded/);
});
