/** The codec `bsonrpc`. `tests/interop/bson_rpc_long_test.ts` has Go Micro call and serve it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { deserialize, Double, serialize } from "bson";
import { z } from "zod";
import { connect, createService, Method, MuonError, Service, SILENT } from "../../mod.ts";
import { JSON_VALUES, testCodec } from "../../testing/conformance/codec.ts";
import { below, seeded } from "../../runtime/base/system/random.ts";
import { concat, fromHex, utf8 } from "../../runtime/base/util/bytes.ts";
import { createBsonRpcCodec } from "./bson_rpc_codec.ts";

const codec = createBsonRpcCodec({ maxDepth: 64 });
const marshal = codec.bind();
const Order = z.object({
  Name: z.string(),
  Photo: z.instanceof(Uint8Array),
  Count: z.int(),
  Price: z.number(),
  Id: z.bigint(),
});
const ORDER = { Name: "Größe", Photo: utf8("GIF"), Count: 2, Price: 3, Id: 7n };

// Only a schema says that the outermost document is a list.
testCodec({
  name: "bsonrpc",
  create: () => codec,
  values: JSON_VALUES.filter((value) => !Array.isArray(value)),
  limitsDepth: false,
});

test("the schema tells Go's strings from its bytes, and integers from floats", () => {
  const typed = marshal.forSchema(Order);
  const fromGo = serialize({ ...ORDER, Name: utf8("Größe"), Count: 2n, Price: new Double(3) });
  assert.deepEqual(typed.decode(fromGo), ORDER);
  assert.deepEqual(marshal.decode(fromGo), { ...ORDER, Photo: "GIF", Id: 7 });
  assert.deepEqual(typed.encode(ORDER), new Uint8Array(serialize({ ...ORDER, Price: new Double(3) })));
  const list = marshal.forSchema(z.array(z.int()));
  assert.deepEqual(list.decode(list.encode([1, 2 ** 40])), [1, 2 ** 40]);
  assert.deepEqual(
    marshal.forSchema(z.number()).encode(1),
    new Uint8Array(serialize({ _Val_: new Double(1) })),
  );
});

test("Go's unsigned integers are read", () => {
  assert.deepEqual(marshal.decode(fromHex("100000003f6e00ffffffffffffffff00")), { n: 2n ** 64n - 1n });
});

test("damaged documents are read or refused, and never crash", () => {
  const random = seeded(1);
  const whole = marshal.encode({ ...ORDER, list: [true, null, { at: new Date(0) }] });
  for (let length = 1; length < whole.length; length++) {
    assert.throws(() => marshal.decode(whole.subarray(0, length)), { status: "invalid_argument" });
  }
  for (let round = 0; round < 2_000; round++) {
    try {
      marshal.decode(whole.with(below(random, whole.length), below(random, 256)));
    } catch (error) {
      assert.equal(error.status, "invalid_argument");
    }
  }
  assert.throws(() => createBsonRpcCodec({ maxDepth: 2 }).bind().decode(whole), /nested too deep/);
});

@Service("shop")
class Shop {
  @Method({ input: Order, output: Order })
  order(order) {
    if (order.Count === 0) throw new MuonError("not_found", "none");
    return order;
  }
}

test("a service answers BSON-RPC under each of its names, and repeats Seq as it came", async () => {
  const options = { registry: "memory", broker: "memory", log: SILENT, codecs: ["bsonrpc", "bson"] };
  await using service = createService(options).handle(Shop);
  await service.start();
  const call = async (type: string, Seq: unknown, input: object) => {
    const response = await fetch(`http://${service.address}/`, {
      method: "POST",
      headers: { "content-type": type, timeout: "20000000000" },
      body: concat([serialize({ ServiceMethod: utf8("Shop.Order"), Seq }), serialize(input)]),
    });
    const body = Buffer.from(await response.arrayBuffer());
    const length = body.readInt32LE();
    return [body.subarray(0, length), body.subarray(length)].map((part) =>
      deserialize(part, { useBigInt64: true })
    );
  };
  for (const type of ["application/bson-rpc", "application/bsonrpc", "application/bson"]) {
    const [header, output] = await call(type, utf8("7"), ORDER);
    assert.deepEqual([header, output.Name], [{ ServiceMethod: "Shop.Order", Seq: "7", Error: "" }, "Größe"]);
  }
  const [{ Seq, Error: error }, nothing] = await call("application/bson", 7n, { ...ORDER, Count: 0 });
  assert.deepEqual([Seq, JSON.parse(error).code, nothing], [7n, 404, {}]);

  for (const transport of ["mucp", "ws"]) {
    await using mesh = await connect({ ...options, transport });
    for (const contentType of ["application/bson-rpc", "application/bson"]) {
      assert.equal((await mesh.call("shop", "Shop.Order", ORDER, { contentType })).Name, "Größe");
    }
  }
});
