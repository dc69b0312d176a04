/** Errors that name their cure. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { anyPack } from "@bufbuild/protobuf/wkt";
import { z } from "zod";
import { connect, type Context, createService, Method, Service, SILENT } from "../../mod.ts";
import { kv, table } from "../../os/mod.ts";
import { message } from "../../interop/protobuf/mod.ts";
import { inMemory } from "../../testing.ts";
import { FieldsSchema } from "../fixtures/proto/fields_pb.ts";
import { ItemSchema } from "../fixtures/proto/shop_pb.ts";

const options = () => ({ ...inMemory({ isolated: true }), log: SILENT });

test("bytes in a bucket are to be stored as base64", async () => {
  await using mesh = await connect(options());
  const files = mesh.use(kv("files", z.object({ data: z.instanceof(Uint8Array) })));
  await assert.rejects(files.set("a", { data: Uint8Array.of(1) }), /store them as base64 text/);
  await assert.rejects(files.set("a", { data: Infinity }), ({ detail }) => !detail.includes("base64"));
});

test("the open end of a range is to be left out", async () => {
  await using mesh = await connect(options());
  const rows = mesh.use(table("rows", z.object({ n: z.number() })));
  await assert.rejects(rows.count({ where: { n: { from: 1, to: undefined } } }), {
    status: "invalid_argument",
    detail: /^where\.n\.to must .*; for an open end, leave out to: current value is undefined$/,
  });
});

test("a quiet stream needs timeout: Infinity", async () => {
  @Service("news")
  class News {
    @Method()
    async *watch(_, { signal }: Context) {
      yield await new Promise((resolve) => signal.onabort = resolve);
    }
  }
  const shared = options();
  await using _ = await createService(shared).handle(News).start();
  await using mesh = await connect(shared);
  await assert.rejects(mesh.client<News>("news").watch({}, { timeout: 500 }), {
    status: "deadline_exceeded",
    detail: /timeout: Infinity/,
  });
});

test("an Any of another file needs the option types", async () => {
  @Service("shop")
  class Shop {
    @Method({ input: message(ItemSchema), http: "POST /items" })
    add() {}
  }
  const shared = options();
  await using _ = await createService(shared).handle(Shop).start();
  await using mesh = await connect(shared);
  const extra = { "@type": anyPack(FieldsSchema, create(FieldsSchema)).typeUrl };
  await assert.rejects(
    mesh.call("shop", "Shop.Add", { extra }, { contentType: "application/json" }),
    /the option types/,
  );
});
