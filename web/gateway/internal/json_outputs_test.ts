/** A gateway that passes a service's JSON on responds as one that decodes the outputs. */
// test: heavy
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { z } from "zod";
import { connect, type Context, createService, Method, Service, SILENT, system } from "../../../mod.ts";
import { PACKED_CBOR_FOR_JSON } from "../../../runtime/codec/codec.ts";
import { JSON_OUTPUT_MARK } from "../../../runtime/codec/packed/format.ts";
import { createMemoryTransport, MemoryNetwork } from "../../../runtime/transport/memory/memory.ts";
import { watched } from "../../../tests/support/fakes/watched_transport.ts";
import { nested, randomValue, rowsOf } from "../../../tests/support/random_values.ts";
import { PLAIN } from "../../../tests/support/suites/packed_properties.ts";
import { TAGGED_JSON } from "../../client/tagged_json.ts";
import { testGateway } from "../../../tests/support/gateway.ts";

const ROWS = rowsOf(50);
const memory = { registry: "memory", broker: "memory", log: SILENT } as const;
/** What the methods return. */
let output: unknown;

@Service("shop")
class Shop {
  @Method({ output: z.any(), http: "GET /value" })
  value(_, ctx: Context) {
    ctx.setHeader({ etag: '"v1"' });
    ctx.setTrailer({ "x-rows": "50" });
    return output;
  }

  @Method({ output: z.any() })
  unrouted() {
    return output;
  }

  @Method({ output: z.any(), http: "GET /items" })
  async *items() {
    yield* [output, ROWS];
  }

  @Method({ output: z.any(), http: "GET /inner" })
  async inner(_, ctx: Context) {
    const rows = await ctx.call("shop", "Shop.Value");
    return { isDate: rows[0].createdAt instanceof Date, keys: [...ctx.metadata].map(([key]) => key) };
  }
}

const stack = new AsyncDisposableStack();
const network = new MemoryNetwork();
let passing, decoding;

/** `wrap` may hide the mesh behind another object. */
async function startGateway({ limits = {}, wrap = (mesh) => mesh, ...options } = {}) {
  const { transport, calls } = watched(createMemoryTransport({ system: await system(), network, limits }));
  const mesh = stack.use(await connect({ ...memory, transport, limits, ...options }));
  await mesh.call("shop", "Shop.Value").catch(() => {});
  const gateway = stack.use(await testGateway({ mesh: wrap(mesh), expose: "shop" }));
  const request = async (path: string, init: RequestInit = {}) => {
    const response = await gateway.fetch(new Request(`http://localhost${path}`, init), {
      peer: { address: "192.0.2.1:1" },
    });
    const headers = [...response.headers].filter(([name]) => !name.includes("trace"));
    return { status: response.status, headers, body: await response.text() };
  };
  return { request, calls };
}

/** Another spelling of CBOR's content type is not packed. */
const startDecoding = (limits = {}) => startGateway({ limits, contentType: "application/cbor; plain" });

before(async () => {
  const transport = createMemoryTransport({ system: await system(), network });
  await stack.use(createService({ ...memory, transport }).handle(Shop)).start();
  passing = await startGateway();
  decoding = await startDecoding();
});
after(() => stack.disposeAsync());

test("random outputs and items get the same status, headers and body", async () => {
  const values = [
    undefined,
    null,
    "text",
    [],
    ...Array.from({ length: 120 }, (_, seed) => randomValue(seed)),
  ];
  const statuses = new Set();
  for (const [index, value] of values.entries()) {
    output = value;
    for (const [path, accept] of [["/value", "*/*"], ["/items", "*/*"], ["/items", "text/event-stream"]]) {
      const response = await passing.request(path, { headers: { accept } });
      assert.deepEqual(response, await decoding.request(path, { headers: { accept } }), `${path} ${index}`);
      statuses.add(response.status);
    }
  }
  assert.deepEqual(statuses, new Set([200, 204, 500]));
  const passed = ({ calls }) => calls.filter(({ output }) => output?.[0] === JSON_OUTPUT_MARK).length;
  assert.ok(passed(passing) > 40 && passed(decoding) === 0);
});

test("conditional requests, HEAD and the browser's client get the same responses", async () => {
  output = ROWS;
  const requests = [
    { path: "/value", status: 304, init: { headers: { "if-none-match": '"v1"' } } },
    { path: "/value", status: 200, init: { headers: { "accept-encoding": "gzip" } } },
    { path: "/value", status: 200, init: { method: "HEAD" } },
    {
      path: "/shop/unrouted",
      status: 200,
      init: { method: "POST", headers: { "content-type": TAGGED_JSON }, body: "" },
    },
  ];
  for (const { path, status, init } of requests) {
    const response = await passing.request(path, init);
    assert.equal(response.status, status);
    assert.deepEqual(response, await decoding.request(path, init));
  }
});

test("the limits of the gateway's mesh refuse the same outputs", async () => {
  const { length } = PLAIN.encode(rowsOf(500));
  const cases = [
    { value: rowsOf(500), limits: { maxMessage: length }, isRefused: false },
    { value: rowsOf(500), limits: { maxMessage: length - 1 }, isRefused: true },
    { value: Array(10_000).fill(0.5), limits: { maxMessage: 60_000 }, isRefused: true },
    { value: nested(13), limits: { maxDepth: 12 }, isRefused: true },
    { value: nested(17), limits: { maxDepth: 16 }, isRefused: true },
  ];
  for (const { value, limits, isRefused } of cases) {
    output = value;
    const response = await (await startGateway({ limits })).request("/value");
    assert.equal(response.status !== 200, isRefused, JSON.stringify(limits));
    assert.deepEqual(response, await (await startDecoding(limits)).request("/value"));
  }
});

test("interceptors, and an object that wraps the mesh, get the value", async () => {
  output = ROWS;
  const seen: unknown[] = [];
  const look = (next) => async (call) => {
    const value = await next(call);
    seen.push(value);
    return value;
  };
  const wrap = (mesh) =>
    new Proxy(mesh, {
      get: (_, name) =>
        name !== "call" ? mesh[name]?.bind?.(mesh) ?? mesh[name] : (...args) => {
          const call = mesh.call(...args);
          call.then((value) => seen.push(value));
          return call;
        },
    });
  for (const options of [{ callInterceptors: [look] }, { attemptInterceptors: [look] }, { wrap }]) {
    const { request } = await startGateway(options);
    assert.equal((await request("/value")).body, JSON.stringify(ROWS));
    assert.deepEqual(seen.splice(0).at(-1), ROWS);
  }
});

test("a program that has changed the JSON of dates keeps its format", async () => {
  output = { at: new Date(0) };
  for (const name of ["toJSON", "toISOString"]) {
    const original = Date.prototype[name];
    Date.prototype[name] = () => "its own";
    try {
      assert.equal((await passing.request("/value")).body, '{"at":"its own"}');
    } finally {
      Date.prototype[name] = original;
    }
  }
});

test("the wish for JSON is in no metadata, and the handler's own calls get values", async () => {
  output = ROWS;
  const response = await passing.request("/inner");
  assert.equal(passing.calls.at(-1).contentType, PACKED_CBOR_FOR_JSON);
  assert.deepEqual(JSON.parse(response.body), {
    isDate: true,
    keys: ["muon-client-address", "muon-client-unknown", "traceparent"],
  });
});
