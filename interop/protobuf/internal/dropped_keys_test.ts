import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { TypeSchema } from "@bufbuild/protobuf/wkt";
import { z } from "zod";
import { createService, definitionOf, jsonLogger, Method, Service, topic } from "../../../mod.ts";
import { event, kv } from "../../../os/mod.ts";
import { PROTOBUF } from "../../../runtime/codec/codec.ts";
import { json } from "../../../runtime/codec/json.ts";
import { FieldsSchema, WithProto2Schema } from "../../../tests/fixtures/proto/fields_pb.ts";
import { ItemSchema } from "../../../tests/fixtures/proto/shop_pb.ts";
import { message } from "../mod.ts";

const CONTENT_TYPES = [PROTOBUF, "application/json"];

/** Returns the key that the encoder refuses, with what to write, in a list. */
function droppedIn(desc, value, contentType) {
  try {
    message(desc)["~codec"].marshal(contentType, json().bind()).encode(value);
    return [];
  } catch (error) {
    const [, key, write] = /the key "(\w+)" of \S+ would be dropped: write (.+)/.exec(error.message) ?? [];
    if (key === undefined) throw error;
    return [`${key}: ${write}`];
  }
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

const REFUSAL = /source_context.* would be dropped: write sourceContext/;

async function serve(write) {
  @Service("types")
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
  const service = createService({ registry: "memory", broker: "memory", settings: { kv: "memory:" }, log });
  await service.handle(Types).start();
  return Object.assign(service, { lines, types: service.client(definitionOf(Types)) });
}

for (const [what, write] of Object.entries(WRITES)) {
  test(`a dropped key of an ${what} is refused`, async () => {
    await using service = await serve(write);
    const { detail } = await service.types.write({}).then(
      () => assert.fail("it is not refused"),
      (error) => error,
    );
    assert.match([detail, ...service.lines].join(), REFUSAL);
  });
}

test("a dropped key is also refused outside of a handler", async () => {
  await using service = await serve(() => ({}));
  await assert.rejects(async () => await service.types.take(WRONG), REFUSAL);
  await assert.rejects(service.publish(sent, WRONG), REFUSAL);
});
