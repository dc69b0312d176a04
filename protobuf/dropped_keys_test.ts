import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { TypeSchema } from "@bufbuild/protobuf/wkt";
import { z } from "zod";
import { createService, definitionOf, jsonLogger, Method, Service, topic } from "../mod.ts";
import { event, kv } from "../os/mod.ts";
import { PROTOBUF } from "../runtime/codec/codec.ts";
import { json } from "../runtime/codec/json.ts";
import { FieldsSchema, WithProto2Schema } from "../tests/fixtures/proto/fields_pb.ts";
import { ItemSchema } from "../tests/fixtures/proto/shop_pb.ts";
import { message } from "./mod.ts";

const CONTENT_TYPES = [PROTOBUF, "application/json"];

function droppedIn(desc, value, contentType) {
  const found = [];
  message(desc)["~codec"].marshal(
    contentType,
    json().bind(),
    ({ key, write }) => found.push(`${key}: ${write}`),
  )
    .encode(value);
  return found;
}

test("each encoder finds the names of the .proto file, at any depth", () => {
  const euros = ['euros: price: { case: "euros", value }'];
  const samples = [
    [FieldsSchema, { one_bool: true, oneInt32: 1 }, ["one_bool: oneBool"]],
    [FieldsSchema, { oneFields: { manyFields: [{ byString: { a: { one_bool: false } } }] } }, [
      "one_bool: oneBool",
    ]],
    [FieldsSchema, { choice: { case: "chosenFields", value: { one_bool: true } } }, ["one_bool: oneBool"]],
    [ItemSchema, { euros: 1 }, euros],
    [ItemSchema, { ...create(ItemSchema, { added: {}, extra: {} }), euros: 1 }, euros],
    [ItemSchema, { price: { case: "on_request", value: "" } }, [
      'on_request: price: { case: "onRequest", value }',
    ]],
    [WithProto2Schema, { options: { debug_redact: true } }, ["debug_redact: debugRedact"]],
    // Nothing is lost in these.
    [FieldsSchema, { one_bool: true, oneBool: false, one_string: null, other_key: 1 }, []],
    [FieldsSchema, { byString: { one_bool: {} } }, []],
    [ItemSchema, { euros: 1, price: { case: "euros", value: 1 } }, []],
  ];
  for (const contentType of CONTENT_TYPES) {
    for (const [desc, value, found] of samples) assert.deepEqual(droppedIn(desc, value, contentType), found);
  }
});

test("a Date in place of a Timestamp is refused with what to write", () => {
  for (const contentType of CONTENT_TYPES) {
    assert.throws(
      () => droppedIn(ItemSchema, { added: new Date() }, contentType),
      /a Date.*timestampFromDate/,
    );
  }
});

const schema = message(TypeSchema);
const sent = topic("sent", schema);
const WRONG = { name: "a", source_context: new Date() };

/** What a handler may do with a wrong message. */
const WRITES = {
  output: () => WRONG,
  input: (ctx, definition) => ctx.client(definition).take(WRONG),
  event: (ctx) => ctx.publish(sent, WRONG).then(() => ({})),
  outbox: (ctx) =>
    ctx.use(kv("marks", z.number())).set("1", 1, { publish: event(sent, WRONG) }).then(() => ({})),
};

for (const [what, write] of Object.entries(WRITES)) {
  for (const edition of [undefined, 2027] as const) {
    test(`a dropped key of an ${what} is ${edition ? "refused with" : "logged once without"} the edition`, async () => {
      @Service("types", edition ? { edition } : {})
      class Types {
        @Method({ input: schema, output: schema })
        take() {
          return {};
        }
        @Method({ input: schema, output: schema })
        write(_, ctx) {
          return write(ctx, definitionOf(Types));
        }
      }
      const lines = [];
      const log = jsonLogger((line) => lines.push(line), { level: "warn" });
      await using service = createService({
        registry: "memory",
        broker: "memory",
        settings: { kv: "memory:" },
        log,
      })
        .handle(Types);
      await service.start();
      // A caller without the edition must not lend its encoder to the handler.
      await service.client(definitionOf(Types)).take({});
      const call = () => service.client(definitionOf(Types)).write({});
      if (edition) {
        const { detail } = await call().then(() => assert.fail("it is not refused"), (error) => error);
        assert.match([detail, ...lines].join(), /source_context.* would be dropped: write sourceContext/);
      } else {
        await call().then(call);
        assert.equal(
          lines.filter((line) => /source_context.*sourceContext/.test(line)).length,
          1,
          lines.join(),
        );
      }
      const { editionRows = [] } = await service.call("types", "Debug.Describe");
      assert.equal(editionRows.some(({ row }) => row === "droppedKeys"), !edition);
    });
  }
}
