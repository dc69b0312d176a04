/** When calls use packed CBOR, and that nothing else gets it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, createService, Method, Service, SILENT, system } from "../../../mod.ts";
import { CBOR, PACKED_CBOR, PACKED_CBOR_FOR_JSON } from "../../../runtime/codec/codec.ts";
import { createMemoryTransport, MemoryNetwork } from "../../../runtime/transport/memory/memory.ts";
import type { Transport } from "../../../runtime/transport/transport.ts";
import { watched } from "../../support/fakes/watched_transport.ts";
import { rowsOf } from "../../support/random_values.ts";
import { packed, PLAIN } from "../../support/suites/packed_properties.ts";

const ROWS = rowsOf(200);
const memory = { registry: "memory", broker: "memory", log: SILENT } as const;

@Service("rows")
class Rows {
  @Method({ input: z.any(), output: z.any() })
  echo(value) {
    return value;
  }

  @Method({ output: z.any() })
  page() {
    return ROWS;
  }

  @Method({ input: z.any(), output: z.any(), kind: "bidi" })
  async *each(values) {
    yield* values;
  }
}

/** Starts the service. `serving` may wrap its transport. */
async function start({ serving = (transport: Transport) => transport, limits = {}, checks = {} } = {}) {
  const stack = new AsyncDisposableStack();
  const options = { system: await system(), network: new MemoryNetwork() };
  const transport = serving(createMemoryTransport({ ...options, limits }));
  await stack.use(createService({ ...memory, transport, checks }).handle(Rows)).start();
  return {
    /** Returns a caller whose connection has got the service's HELLO. */
    async caller(limits = {}) {
      const { transport, calls } = watched(createMemoryTransport({ ...options, limits }));
      const mesh = stack.use(await connect({ ...memory, transport }));
      await mesh.call("rows", "Rows.Echo", 1);
      calls.length = 0;
      return { mesh, calls };
    },
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

test("inputs, outputs and the items of streams are packed, also for a service with checks", async () => {
  for (const checks of [{}, { database: () => {} }]) {
    await using service = await start({ checks });
    const { mesh, calls } = await service.caller();
    assert.deepEqual(await mesh.call("rows", "Rows.Echo", ROWS), ROWS);
    const bytes = packed().encode(ROWS);
    assert.deepEqual(calls, [{ contentType: PACKED_CBOR, input: bytes, output: bytes }]);
    const items = (async function* () {
      yield* [ROWS, 1, ROWS];
    })();
    assert.deepEqual(await Array.fromAsync(mesh.call("rows", "Rows.Each", items)), [ROWS, 1, ROWS]);
    assert.equal(calls[1]!.contentType, PACKED_CBOR);
  }
});

test("a call with another content type is not packed, and no caller can name packed CBOR", async () => {
  await using service = await start();
  const { mesh, calls } = await service.caller();
  await mesh.call("rows", "Rows.Echo", ROWS, { contentType: "application/json" });
  for (const contentType of [PACKED_CBOR, PACKED_CBOR_FOR_JSON]) {
    await assert.rejects(mesh.call("rows", "Rows.Echo", 1, { contentType }), /unsupported content type/);
  }
  assert.deepEqual(calls.map(({ contentType }) => contentType), ["application/json"]);
});

test("a function that wraps the service's handler sees plain CBOR", async () => {
  const seen: unknown[] = [];
  await using service = await start({
    serving: (transport) => ({
      ...transport,
      listen: (accept, options) =>
        transport.listen!(
          Object.assign((call) => {
            seen.push([call.head.contentType, call.body.slice()]);
            accept(call);
          }, accept),
          options,
        ),
    }),
  });
  const { mesh, calls } = await service.caller();
  assert.deepEqual(await mesh.call("rows", "Rows.Echo", ROWS), ROWS);
  assert.deepEqual([seen.at(-1), calls[0]!.output], [[CBOR, PLAIN.encode(ROWS)], PLAIN.encode(ROWS)]);
});

test("an input that was packed for one node is unpacked for another, and no toJSON runs again", async () => {
  const options = { system: await system(), network: new MemoryNetwork() };
  const transport = createMemoryTransport(options);
  const wrapping: Transport = {
    ...transport,
    listen: (accept, where) => transport.listen!(Object.assign((call) => accept(call), accept), where),
  };
  await using packing = createService({ ...memory, transport }).handle(Rows);
  await using plain = createService({ ...memory, transport: wrapping }).handle(Rows);
  await Promise.all([packing.start(), plain.start()]);
  const { transport: calling, calls } = watched(createMemoryTransport(options));
  // The input is encoded before the interceptor waits, as for the node of the last call.
  const waits = (next) => async (call) => next(await call);
  await using mesh = await connect({
    ...memory,
    transport: calling,
    selector: "roundrobin",
    callInterceptors: [waits],
  });
  for (let call = 0; call < 8; call++) {
    let runs = 0;
    const tags = new Set(["a"]);
    const output = await mesh.call("rows", "Rows.Echo", [ROWS, tags, { toJSON: () => ++runs }]);
    assert.deepEqual([output, runs], [[ROWS, tags, 1], 1]);
  }
  const types = calls.map(({ contentType }) => contentType).join(" ");
  assert.ok(types.includes(`${PACKED_CBOR} ${CBOR}`), types);
});

test("maxMessage applies to the size in CBOR, with each connection's own limit", async () => {
  const { length } = PLAIN.encode(ROWS);
  assert.ok(packed().encode(ROWS).length < length - 1);
  const tooLarge = (what: string) => ({
    status: "resource_exhausted",
    detail: RegExp(`${what} has ${length} `),
  });
  {
    await using service = await start();
    const [roomy, exact] = [await service.caller(), await service.caller({ maxMessage: length })];
    const tight = await service.caller({ maxMessage: length - 1 });
    for (const { mesh } of [roomy, exact]) assert.deepEqual(await mesh.call("rows", "Rows.Page"), ROWS);
    await assert.rejects(tight.mesh.call("rows", "Rows.Page"), tooLarge("output"));
  }
  await using service = await start({ limits: { maxMessage: length - 1 } });
  const { mesh } = await service.caller();
  await assert.rejects(mesh.call("rows", "Rows.Echo", ROWS), tooLarge("input"));
  assert.deepEqual(await mesh.call("rows", "Rows.Page"), ROWS);
});

test("HTTP carries no packed CBOR", async () => {
  await using service = createService({ ...memory, address: "127.0.0.1:0" }).handle(Rows);
  await service.start();
  const post = async (type: string, body: Uint8Array) => {
    const url = `http://${service.address}/rows.Rows/Echo`;
    const response = await fetch(url, { method: "POST", headers: { "content-type": type }, body });
    return { status: response.status, body: new Uint8Array(await response.arrayBuffer()) };
  };
  const [plain, bytes] = [PLAIN.encode(ROWS).slice(), packed().encode(ROWS).slice()];
  assert.deepEqual(await post(CBOR, plain), { status: 200, body: plain });
  assert.equal((await post(CBOR, bytes)).status, 400);
  for (const type of [PACKED_CBOR, PACKED_CBOR_FOR_JSON]) assert.equal((await post(type, bytes)).status, 415);
});
