/** The codecs over packages: msgpack and bson. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { connect, createService, Method, Service, SILENT } from "../../mod.ts";
import { JSON_VALUES, nested, testCodec } from "../../testing/conformance/codec.ts";
import { createBsonCodec } from "./bson.ts";
import { createMsgpackCodec } from "./msgpack.ts";

const msgpack = await createMsgpackCodec();
const bson = await createBsonCodec();
const documents = JSON_VALUES.filter((value) =>
  typeof value === "object" && value !== null && !Array.isArray(value)
);

testCodec({ name: "msgpack", create: () => msgpack });
testCodec({ name: "bson", create: () => bson, values: documents, limitsDepth: false });

for (const [name, codec] of Object.entries({ msgpack, bson })) {
  describe(name, () => {
    const { encode, decode } = codec.bind();

    test("the error for a value that the format does not support names its path", () => {
      for (const value of [new Map(), new Set(), new Float32Array(1), 2n ** 64n, [undefined], () => 1]) {
        assert.throws(() => encode({ a: [value] }), /cannot write the value at a\[0\]/);
      }
    });

    test("depth is limited, written and read", async () => {
      assert.deepEqual(decode(encode({ a: nested(63) })), { a: nested(63) });
      assert.throws(() => encode({ a: nested(64) }), TypeError);
      const create = name === "msgpack" ? createMsgpackCodec : createBsonCodec;
      const shallow = (await create({ maxDepth: 3 })).bind();
      assert.throws(() => shallow.decode(encode({ a: nested(3) })), /nested/);
      assert.deepEqual(shallow.decode(encode({ a: nested(2) })), { a: nested(2) });
    });

    test("a missing package is named, with how to install it", async () => {
      const load = (name: string) => Promise.reject(new Error(`Cannot find package '${name}'`));
      const create = name === "msgpack" ? createMsgpackCodec : createBsonCodec;
      await assert.rejects(
        create({ load }),
        /needs the package (\S+)\. Run: (?:npm install|bun add) \1 /,
      );
    });

    test("a service and its caller use it by its name, over each transport", async () => {
      @Service("notes")
      class Notes {
        @Method({ output: z.object({ at: z.date(), id: z.bigint() }) })
        read() {
          return { at: new Date(0), id: 2n ** 60n };
        }
      }
      const memory = {
        registry: "memory",
        broker: "memory",
        log: SILENT,
        codecs: [name as "msgpack" | "bson"],
      } as const;
      await using service = createService(memory).handle(Notes);
      await service.start();
      await using mesh = await connect({ ...memory, contentType: codec.contentType });
      for (const transport of ["ws", "http", "mucp"]) {
        const note = await mesh.client<Notes>("notes").read(undefined, { transport });
        assert.deepEqual(note, { at: new Date(0), id: 2n ** 60n }, transport);
      }
    });
  });
}

test("a list in MessagePack that claims more items than there are bytes is refused before it is read", () => {
  for (const bytes of [[0xdd, 0xff, 0xff, 0xff, 0xff], [0xdf, 0x7f, 0xff, 0xff, 0xff, 0xc0], [0xc1, 0xc1]]) {
    assert.throws(() => msgpack.bind().decode(new Uint8Array(bytes)), /cannot read MessagePack/);
  }
});

test("BSON rejects a value that is not an object, and the error says what to do", () => {
  for (const value of [[1], "text", 5, null, new Date(0), new Uint8Array(1)]) {
    assert.throws(() => bson.bind().encode(value), /must be an object\. Put the value into a field/);
  }
});

test("the error for an unknown codec lists the available ones", async () => {
  await assert.rejects(
    connect({ codecs: ["msgpak" as "msgpack"] }),
    /Unknown codec "msgpak" .*there is msgpack, bson/,
  );
});

test("MessagePack reads the keys constructor and prototype in their order, and refuses __proto__ beside them", async () => {
  const marshal = (await createMsgpackCodec()).bind();
  const value = { a: [{ prototype: new Date(5) }], constructor: Uint8Array.of(1), z: null, something: 1 };
  const bytes = marshal.encode(value).slice();
  assert.deepEqual(Object.entries(marshal.decode(bytes)), Object.entries(value));
  bytes.set(new TextEncoder().encode("__proto__"), bytes.length - "something".length - 1);
  assert.throws(() => marshal.decode(bytes), /__proto__/);
});
