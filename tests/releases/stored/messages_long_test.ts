/** Protobuf messages that 793fbd99 has stored, before bytes and 64-bit integers had a format of their own. */
// test: once
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { create } from "@bufbuild/protobuf";
import { ApiSchema, ValueSchema } from "@bufbuild/protobuf/wkt";
import { text } from "../../../runtime/base/util/bytes.ts";
import { ROOT } from "../../../tools/runtimes.ts";
import {
  FieldsSchema,
  WithProto2Schema,
  WithStructSchema,
  WithWrapperSchema,
} from "../../fixtures/proto/fields_pb.ts";
import { ItemSchema, OfferSchema } from "../../fixtures/proto/shop_pb.ts";
import { release } from "../../support/releases.ts";
import { directory } from "../../support/sqlite_brokers.ts";

const { folder, skip } = release("793fbd99");

async function open(root, path) {
  const load = (file) => import(pathToFileURL(join(root, file)).href);
  const [{ connect, SILENT }, { kv, table }, { message }, { stores }] = await Promise.all(
    ["mod.ts", "os/mod.ts", "interop/protobuf/mod.ts", "os/kv/stores.ts"].map(load),
  );
  const mesh = await connect({
    registry: "memory",
    log: SILENT,
    settings: { kv: `sqlite:${join(path, "kv.db")}` },
  });
  const store = await mesh.use(stores).of("kept").open();
  return {
    bucket: (desc) => mesh.use(kv("kept", message(desc))),
    table: (desc) => mesh.use(table("kept", message(desc))),
    stored: async (key) => text((await store.get(`kept/${key}`)).value),
    [Symbol.asyncDispose]: () => mesh[Symbol.asyncDispose](),
  };
}

test("values that the release holds correctly have the same bytes", { skip }, async () => {
  using shared = directory();
  await using old = await open(folder, shared.path);
  await using current = await open(ROOT, shared.path);
  const complete = [
    [OfferSchema, { euros: 1.5 }],
    [ApiSchema, { name: "a", methods: [{ name: "b" }], syntax: 1, sourceContext: {} }],
    [ValueSchema, {
      kind: { case: "listValue", value: { values: [{ kind: { case: "boolValue", value: true } }] } },
    }],
    [ValueSchema, {
      kind: { case: "listValue", value: { values: [{ kind: { case: "nullValue", value: 0 } }] } },
    }],
    [WithWrapperSchema, { count: 0 }],
    [WithStructSchema, { data: { a: [null, { b: 1 }] } }],
    [WithProto2Schema, { options: { lazy: true } }],
  ].flatMap(([desc, value]) => [[desc, value], [desc, create(desc, value)], [desc, { ...value, other: 1 }]]);
  const partial = [
    [ItemSchema, { name: "a", price: { case: "euros", value: 1 }, offers: { a: {} }, parts: [{ color: 1 }] }],
    [FieldsSchema, { textInt64: "5", optionalBool: false, byInt32: { 1: "a" }, choice: { case: undefined } }],
  ];
  for (const kind of ["bucket", "table"]) {
    for (const [desc, value] of [...complete, ...partial]) {
      await old[kind](desc).set("old", value);
      await current[kind](desc).set("new", value);
      const [before, now] = [await current.stored("old"), await current.stored("new")];
      if (kind === "bucket" || "$typeName" in value) assert.equal(now, before);
      // A table adds the defaults that its queries need, with any schema.
      else {assert.ok(
          now.startsWith(before.slice(0, -1)) && now.includes("$typeName") === before.includes("$typeName"),
          now,
        );}
      assert.deepEqual(
        create(desc, await current[kind](desc).get("old")),
        create(desc, await current[kind](desc).get("new")),
      );
    }
  }
});

test("the bytes that the release has stored open", { skip }, async () => {
  using shared = directory();
  await using old = await open(folder, shared.path);
  await using current = await open(ROOT, shared.path);
  for (const image of [Uint8Array.of(1, 2), Buffer.of(1, 2)]) {
    await old.bucket(ItemSchema).set("2", { image });
    assert.deepEqual((await current.bucket(ItemSchema).get("2")).image, Uint8Array.of(1, 2));
  }
});
