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
import { handleMcpRequest } from "./http.ts";
import { McpServer } from "./protocol.ts";
import { MeshTools } from "./tools.ts";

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
  const server = new McpServer(tools, { notifies: false });
  const post = (message, headers = {}) => {
    const body = typeof message === "string" ? message : JSON.stringify({ jsonrpc: "2.0", ...message });
    return handleMcpRequest(new Request("http://127.0.0.1/mcp", { method: "POST", body, headers }), server);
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
    '{"id":1,"method":"tools/call","params":{"name":"echo_native","arguments":{"at":"2026-01-01","id":1234567890123456789,"seen":[]}}}',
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
      (_, id) => ({ id, method: "tools/call", params: { name: "texts_pages" } }),
    );
    return await (await mcp.post(JSON.stringify(calls))).json();
  };
  assert.deepEqual([(await batch(101)).error.code, runs], [-32600, 0]);
  const { results, errors } = Object.groupBy(await batch(43), ({ error }) => error ? "errors" : "results");
  assert.deepEqual([results.length, errors.length], [41, 2]);
  assert.match(errors[0].error.message, /has run/);
  assert.ok(results[0].result.content[0].text.endsWith("of 120001 characters; ask for less)"));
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
  const session = async () => ({
    "mcp-session-id": (await mcp.post({ id: 0, method: "initialize" })).headers.get("mcp-session-id"),
  });
  const clients = { a: await session(), b: await session(), withoutSession: {} };
  const [a, ...others] = Object.entries(clients).map(([input, headers]) =>
    mcp.post({ id: 1, method: "tools/call", params: { name: "slow_wait", arguments: { input } } }, headers)
  );
  try {
    await begun.promise;
    for (const headers of [{}, clients.a]) {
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
  params: { ...params, _meta: { "io.modelcontextprotocol/protocolVersion": version } },
});

test("a request of version 2026-07-28 needs no initialize, but headers that say what it does", async () => {
  await using mcp = await serve(ECHO);
  const call = { name: "echo_new", arguments: { input: "a" } };
  const headers = {
    "mcp-protocol-version": "2026-07-28",
    "mcp-method": "tools/call",
    "mcp-name": "echo_new",
  };
  const { result } = await (await mcp.post(stateless("tools/call", call), headers)).json();
  assert.deepEqual([result.resultType, result.content[0].text], ["complete", "a"]);
  const refusal = async (response) => [response.status, (await response.json()).error.code];
  const other = { ...headers, "mcp-name": "echo_named" };
  assert.deepEqual(await refusal(await mcp.post(stateless("tools/call", call), other)), [400, -32020]);
  assert.deepEqual(await refusal(await mcp.post(stateless("tools/call", call, "2099-01-01"), headers)), [
    400,
    -32022,
  ]);
});

test("a client of version 2026-07-28 hears of changes while it listens", async () => {
  const server = new McpServer(undefined, { notifies: true });
  const send = (message) => server.handle(JSON.stringify(message));
  assert.deepEqual((await send(stateless("server/discover"))).result.supportedVersions, ["2026-07-28"]);
  assert.deepEqual(server.toolsChanged(), []);
  const { method } = await send(
    stateless("subscriptions/listen", { notifications: { toolsListChanged: true } }),
  );
  assert.equal(method, "notifications/subscriptions/acknowledged");
  assert.deepEqual(server.toolsChanged().map(({ params }) => params._meta), [{
    "io.modelcontextprotocol/subscriptionId": 1,
  }]);
  await send({ method: "notifications/cancelled", params: { requestId: 1 } });
  assert.deepEqual(server.toolsChanged(), []);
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
