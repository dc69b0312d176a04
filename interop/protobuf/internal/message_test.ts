/** `message` in each place that takes a schema. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import process from "node:process";
import { after, describe, test } from "node:test";
import { create, type DescMessage, fromBinary, fromJson, toBinary, toJson } from "@bufbuild/protobuf";
import {
  anyPack,
  BoolValueSchema,
  DurationSchema,
  StructSchema,
  timestampFromMs,
  ValueSchema,
} from "@bufbuild/protobuf/wkt";
import * as v from "valibot";
import { z } from "zod";
import {
  connect,
  createService,
  definitionOf,
  Method,
  Service,
  SILENT,
  Subscribe,
  topic,
} from "../../../mod.ts";
import { cached, config, configStore, event, kv, once, table, Workflow, workflows } from "../../../os/mod.ts";
import { stores } from "../../../os/kv/stores.ts";
import { seeded } from "../../../runtime/base/system/random.ts";
import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import {
  FieldsSchema,
  WithProto2Schema,
  WithStructSchema,
  WithWrapperSchema,
} from "../../../tests/fixtures/proto/fields_pb.ts";
import { Color, ItemSchema, OfferSchema } from "../../../tests/fixtures/proto/shop_pb.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { randomMessage } from "../../../tests/support/random_messages.ts";
import { createClient } from "../../../web/client/mod.ts";
import { defineWeb, typedCalls } from "../../../web/site/mod.ts";
import { registryOf } from "./files.ts";
import { message } from "../mod.ts";

const stack = new AsyncDisposableStack();
after(() => stack.disposeAsync());

const ITEM = create(ItemSchema, {
  id: 2n ** 60n + 1n,
  name: "tea",
  price: { case: "onRequest", value: "ask" },
  color: Color.RED,
  image: Uint8Array.of(1, 255),
  added: timestampFromMs(1_500),
  offers: { best: { euros: 2 } },
  parts: [{ id: 5n }],
  extra: anyPack(OfferSchema, create(OfferSchema, { euros: 2 })),
});

const jsonOf = (desc, value, useProtoFieldName = false) =>
  toJson(desc, value, { registry: registryOf(desc.file), useProtoFieldName });
const check = (desc, value) => message(desc)["~standard"].validate(value) as { value?; issues? };

/** The manual's way to put a message into an object of zod. */
const inZod = (schema) =>
  z.unknown().transform((input, ctx) => {
    const result = schema["~standard"].validate(input);
    for (const { message, path } of result.issues ?? []) ctx.addIssue({ code: "custom", message, path });
    return result.value;
  });
const inValibot = (schema) =>
  v.pipe(
    v.unknown(),
    v.rawTransform(({ dataset, addIssue }) => {
      const result = schema["~standard"].validate(dataset.value);
      for (const { message } of result.issues ?? []) addIssue({ message });
      return result.value;
    }),
  );

/** Starts a service, and returns its places. Each takes a value, and returns what the program gets on the other side. */
async function placesFor(desc: DescMessage) {
  const schema = message(desc);
  const name = desc.name.toLowerCase();
  const both = { input: schema, output: schema };
  const envelope = z.object({ items: z.array(inZod(schema)), note: z.string().default("none") });
  const sent = topic(`${name}.sent`, schema);
  let arrived = Promise.withResolvers();

  @Service(name)
  class Places {
    @Method({ ...both, http: "POST /take" })
    take(input) {
      arrived.resolve(input);
      return {};
    }
    @Method({ input: envelope })
    takeNested({ items }) {
      arrived.resolve(items[0]);
    }
    @Method(both)
    async *stream(inputs) {
      yield inputs;
    }
    @Method({ ...both, interceptors: [once({ by: () => "all" })] })
    once(input) {
      return input;
    }
    @Method({ ...both, interceptors: [cached({ ttl: 60_000, by: () => "all" })] })
    cached(input) {
      return input;
    }
    @Method({ input: z.any(), errors: { Refused: { status: "not_found", data: schema } } })
    fail(data, ctx) {
      throw ctx.error("Refused", data);
    }
    @Subscribe(sent, { everyNode: true })
    onSent(input) {
      arrived.resolve(input);
    }
    @Workflow({ input: schema, http: "POST /runs/:id", perAccount: false })
    started(input) {
      arrived.resolve(input);
    }
    @Workflow({ signals: { go: schema } })
    async signaled(_, flow) {
      arrived.resolve((await flow.wait("go", "go")).data);
    }
    @Workflow({ input: z.any(), output: schema })
    returning(input) {
      return input;
    }
  }
  const options = { registry: "memory", broker: "memory", log: SILENT, settings: { kv: "memory:" } };
  const service = stack.use(
    createService({
      ...options,
      publicAddress: "127.0.0.1:0",
      web: defineWeb({ expose: name, handlers: [typedCalls] }),
      policy: { timeout: 60_000 },
    })
      .handle(Places),
  );
  await service.start();
  const typed = service.client(definitionOf(Places));
  const url = `http://${service.publicAddress}`;
  const runs = workflows<Places>(service, name);
  let count = 0;
  const id = () => `${name}-${++count}`;
  const arrival = (send) => async (value) => {
    arrived = Promise.withResolvers();
    await send(value);
    return await arrived.promise;
  };
  const post = (path) =>
    arrival(async (value) => {
      const init = {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify(value),
      };
      const response = await fetch(url + path(), init);
      const body = await response.text();
      if (!response.ok) throw new Error(body);
    });
  const kept = (resource, wrap = (value) => value, unwrap = wrap) => async (value) => {
    const [bucket, key] = [service.use(resource), id()];
    await bucket.set(key, wrap(value));
    await bucket.update(key, (old) => old);
    return unwrap(await bucket.get(key));
  };
  const inList = [(value) => ({ items: [value] }), ({ items }) => items[0]];
  const twice = (call) => async (value) => {
    const options = { idempotencyKey: id() };
    await call(value, options);
    return await call(value, options);
  };
  return {
    "a typed call": { forms: ["object"], send: arrival(typed.take) },
    "a stream": { forms: ["object"], send: async (value) => (await Array.fromAsync(typed.stream(value)))[0] },
    once: { forms: ["object"], send: twice(typed.once) },
    cached: { forms: ["object"], send: twice(typed.cached) },
    "a typed event": { forms: ["object"], send: arrival((value) => service.publish(sent, value)) },
    "an outbox": {
      forms: ["object"],
      send: arrival((value) =>
        service.use(kv("marks", z.number())).set(id(), 1, { publish: event(sent, value) })
      ),
    },
    "a call without the definition": { send: arrival(service.client<Places>(name).take) },
    "a browser": { send: arrival(createClient<Places>(name, { url, routes: true }).take) },
    "an envelope": { send: arrival((value) => typed.takeNested({ items: [value] })) },
    "a route": { forms: ["json"], send: post(() => "/take") },
    "a declared error": {
      // Its data are JSON.
      finite: true,
      send: (value) =>
        typed.fail(value).catch((error) =>
          error.type === "Refused" ? check(desc, error.data).value : Promise.reject(error)
        ),
    },
    "a bucket": { send: kept(kv(name, schema)) },
    "a table": { searchable: true, send: kept(table(`${name}_rows`, schema)) },
    "a bucket with zod": { send: kept(kv(`${name}.zod`, envelope), ...inList) },
    "a bucket with valibot": {
      send: kept(kv(`${name}.valibot`, v.object({ items: v.array(inValibot(schema)) })), ...inList),
    },
    "the input of a workflow": { send: arrival((value) => runs.started(id()).start(value)) },
    "the route of a workflow": { forms: ["json"], send: post(() => `/runs/${id()}`) },
    "a signal": {
      send: arrival(async (value) => {
        const run = runs.signaled(id());
        await run.start();
        await run.send("go", value);
      }),
    },
    "the output of a workflow": {
      async send(value) {
        const run = runs.returning(id());
        await run.start(value);
        // A wrong output is a bug, which blocks the run.
        const { state } = await until(async () => {
          const status = await run.status();
          return status.state !== "running" && status;
        });
        return state === "done" ? await run.result() : Promise.reject(new Error(state));
      },
    },
    settings: {
      forms: ["json"],
      searchable: true,
      async send(value) {
        const key = id();
        await service.use(configStore).update(key, value, { author: "ada" });
        const settings = service.use(config(key, schema));
        const sources = Object.values(await settings.sources());
        assert.ok(sources.some((source) => source.startsWith("kv")), "the change is ignored");
        return await settings.get();
      },
    },
  };
}

const sameValues = (desc, got, wanted, note?) => {
  assert.deepEqual(plain(got), plain(wanted), note);
  assert.equal(got.$typeName, desc.typeName);
};
/** A `Buffer` is a `Uint8Array`, JSON has no -0, and a field that is `undefined` is not set. */
function plain(value) {
  if (value instanceof Uint8Array) return `bytes ${value.join()}`;
  if (typeof value !== "object" || value === null) return value === 0 ? 0 : value;
  if (Array.isArray(value)) return value.map(plain);
  return Object.entries(value).filter(([, part]) => part !== undefined).map((
    [key, part],
  ) => [key, plain(part)]).sort(([a], [b]) => a < b ? -1 : 1);
}

const items = await placesFor(ItemSchema);
const fields = await placesFor(FieldsSchema);

for (const [where, { forms = ["object", "json"], send, finite, searchable }] of Object.entries(items)) {
  describe(where, () => {
    test("keeps the values of a message, in each form", async () => {
      const given = [
        ...forms.includes("object") ? [ITEM, { ...ITEM, $typeName: undefined }] : [],
        ...forms.length === 2 ? [{ ...ITEM, parts: [{ id: 5n }] }] : [],
        ...forms.includes("json") ? [jsonOf(ItemSchema, ITEM), jsonOf(ItemSchema, ITEM, true)] : [],
      ];
      for (const value of given) sameValues(ItemSchema, await send(value), ITEM);
    });

    test("refuses a wrong field", async () => {
      for (const wrong of [{ parts: [{ id: "five" }] }, { offers: { best: { euros: [] } } }, { parts: 1 }]) {
        const got = await send(wrong).then((value) => ({ value }), () => "refused");
        assert.equal(got, "refused");
      }
    });

    test("keeps the values of random messages", async () => {
      for (let seed = 1; seed <= Number(process.env.PROTOBUF_CASES ?? 8); seed++) {
        const random = fromBinary(
          FieldsSchema,
          toBinary(FieldsSchema, create(FieldsSchema, randomMessage(seeded(seed), 0.12))),
        );
        const json = JSON.stringify(jsonOf(FieldsSchema, random));
        // Limits of the place, and not of messages.
        if (json.length > 100_000 || json.includes('"__proto__"')) continue;
        if (finite && /"(NaN|-Infinity)"/.test(json) || searchable && json.includes("\\u0000")) continue;
        const value = forms[seed % forms.length] === "json" ? JSON.parse(json) : random;
        sameValues(FieldsSchema, await fields[where].send(value), random, `seed ${seed}`);
      }
    });
  });
}

test("a caller without the definition may send a field whose key is not its name in JSON", async () => {
  const { send } = fields["a call without the definition"];
  assert.equal((await send({ constructor$: "a" })).constructor$, "a");
  assert.equal((await send({ constructor$: "a", constructor: "b" })).constructor$, "b");
});

test("the schema reads the JSON form as protobuf-es does", () => {
  const samples = [
    [WithWrapperSchema, { count: "5" }],
    [WithStructSchema, { data: { case: "a", fields: [null] } }],
    [WithProto2Schema, { options: { ctype: "CORD", uninterpreted_option: [{ positive_int_value: "7" }] } }],
    [StructSchema, { fields: { a: 1 } }],
    [StructSchema, { a: { kind: "b" } }],
    [ValueSchema, null],
    [ValueSchema, { kind: [1] }],
    [DurationSchema, "1.5s"],
    [FieldsSchema, {
      oneInt32: "-3",
      oneDouble: "-Infinity",
      oneBytes: "-_8",
      oneString: null,
      byBool: { true: 1 },
    }],
  ];
  for (const [desc, json] of samples) {
    const wanted = fromJson(desc, json);
    assert.deepEqual(check(desc, json), { value: wanted });
    assert.equal(check(desc, wanted).value, wanted);
    assert.deepEqual(check(desc, { ...wanted, $typeName: undefined }), { value: wanted });
  }
});

test("the schema names each wrong field, and accepts what the encoder accepts", () => {
  const wrong = {
    oneInt32: 1.5,
    one_uint64: -1,
    oneFloat: 1e39,
    oneBool: "true",
    oneBytes: { a: 1 },
    oneLevel: "HIGH",
    manyString: ["", 1],
    manyBytes: [[256], "?"],
    byInt32: { a: "" },
    chosenUint32: 1,
    chosen_string: "",
  };
  assert.deepEqual(check(FieldsSchema, wrong).issues.map(({ path }) => path.join(".")).sort(), [
    "byInt32.a",
    "chosen_string",
    "manyBytes.0",
    "manyBytes.1",
    "manyString.1",
    "oneBool",
    "oneBytes",
    "oneFloat",
    "oneInt32",
    "oneLevel",
    "one_uint64",
  ]);
  assert.equal(check(FieldsSchema, { manyString: Array(5_000).fill(1) }).issues.length, 101);
  assert.ok(check(ItemSchema, { ...ITEM, $unknown: [{ no: "1" }] }).issues);

  class Row {
    id = 5;
    color = 77;
    added = null;
    newer = true;
    price = { case: "euros", value: 1 };
    on_request = 5;
    get name() {
      return "tea";
    }
  }
  const wanted = create(ItemSchema, { id: 5n, color: 77, name: "tea", price: { case: "euros", value: 1 } });
  assert.deepEqual(check(ItemSchema, new Row()), { value: wanted });
  assert.equal(check(ItemSchema, { price: { case: undefined }, euros: 2 }).value.price.value, 2);
});

test("if settings have both names of a field, that of the generated type wins", async () => {
  await using mesh = await connect({ registry: "memory", log: SILENT, settings: { kv: "memory:" } });
  await mesh.use(configStore).update("both", { oneString: "live", one_string: "stale" }, { author: "ada" });
  const settings = config("both", message(FieldsSchema));
  assert.equal((await mesh.use(settings).get()).oneString, "live");
});

test("rows may leave out a unique 64-bit field, and no two may have the same value in it", async () => {
  await using mesh = await connect({ registry: "memory", log: SILENT, settings: { kv: "memory:" } });
  const rows = mesh.use(table("unique_items", message(ItemSchema), { unique: ["id"] }));
  await rows.set("a", { name: "a" });
  await rows.set("b", { name: "b" });
  await rows.set("c", { id: 2n ** 60n });
  await assert.rejects(rows.set("d", { id: 2n ** 60n }), { status: "already_exists" });
});

describe("a bucket", () => {
  async function open(schema) {
    const mesh = stack.use(await connect({ registry: "memory", log: SILENT, settings: { kv: "memory:" } }));
    const store = await mesh.use(stores).of("kept").open();
    return {
      bucket: mesh.use(kv("kept", schema)),
      put: (json) => store.commit([{ key: "kept/1", value: utf8(json) }]),
      stored: async () => text((await store.get("kept/1")).value),
    };
  }
  const OFFER = '{"$typeName":"acme.shop.v1.Offer","euros":';

  test("has a form of its own only for the values that JSON lacks", async () => {
    const forms = [
      [OfferSchema, {}, `${OFFER}0}`],
      [BoolValueSchema, {}, '{"$typeName":"google.protobuf.BoolValue","value":false}'],
      [OfferSchema, create(OfferSchema, { euros: -Infinity }), `${OFFER}"-Infinity"}`],
      [
        ItemSchema,
        { price: { case: "euros", value: 1 }, color: 1 },
        '{"price":{"case":"euros","value":1},"color":1}',
      ],
      [ItemSchema, { id: 5n, parts: [{ id: 2n ** 53n }] }, '{"id":5,"parts":[{"id":"9007199254740992"}]}'],
      [ItemSchema, { image: Buffer.of(1, 2), color: "COLOR_RED" }, '{"image":"AQI=","color":1}'],
    ];
    for (const [desc, value, json] of forms) {
      const { bucket, stored } = await open(message(desc));
      await bucket.set("1", value);
      assert.equal(await stored(), json);
    }
  });

  test("stores the defaults of an envelope, unless it would have to complete a message for that", async () => {
    const { bucket, stored } = await open(
      z.object({ item: inZod(message(ItemSchema)), note: z.string().default("a") }),
    );
    await bucket.set("1", { item: { name: "tea" } });
    assert.equal(await stored(), '{"item":{"name":"tea"}}');
    await bucket.set("1", { item: ITEM });
    assert.equal(JSON.parse(await stored()).note, "a");
  });

  test("opens what was stored without a check, or with an older type", async () => {
    const { bucket, put } = await open(message(ItemSchema));
    const complete = '"$typeName":"acme.shop.v1.Item"';
    const samples = [
      ['{"image":{"0":1,"1":2}}', { image: Uint8Array.of(1, 2) }],
      [`{${complete},"image":{"type":"Buffer","data":[1]},"price":{}}`, { image: Uint8Array.of(1) }],
      [`{${complete},"image":{},"added":null,"offers":{"a":${OFFER}null}}}`, { offers: { a: {} } }],
      ['{"color":1.5,"name":7,"id":"5"}', { color: 1.5, name: 7, id: 5n }],
    ];
    for (const [json, wanted] of samples) {
      await put(json);
      assert.deepEqual(await bucket.get("1"), create(ItemSchema, wanted));
    }
    await put("[]");
    await assert.rejects(bucket.get("1"), { status: "internal" });
  });

  test("opens a Value that is not set", async () => {
    const { bucket, put } = await open(message(StructSchema));
    await put('{"fields":{"a":{"kind":{}}}}');
    assert.deepEqual(await bucket.get("1"), create(StructSchema, { fields: { a: {} } }));
  });

  test("keeps the fields of a newer type, and the defaults of proto2", async () => {
    const offers = await open(message(OfferSchema));
    const newer = fromBinary(OfferSchema, toBinary(ItemSchema, create(ItemSchema, { name: "tea" })));
    await offers.bucket.set("1", { ...newer, later: true });
    assert.deepEqual(await offers.bucket.get("1"), { ...newer, later: true });
    const { bucket } = await open(message(WithProto2Schema));
    await bucket.set("1", create(WithProto2Schema, { options: { lazy: true } }));
    assert.deepEqual((await bucket.get("1")).options.deprecated, false);
  });

  test("finds a message by the default of a field that it omits", async () => {
    await using mesh = await connect({ registry: "memory", log: SILENT, settings: { kv: "memory:" } });
    await mesh.use(table("omitting", z.any())).set("1", {});
    const items = mesh.use(table("omitting", message(ItemSchema)));
    assert.deepEqual([
      await items.count({ where: { name: "" } }),
      await items.count({ where: { name: null } }),
    ], [1, 0]);
  });

  test("still refuses a bigint that its schema would not restore", async () => {
    for (const schema of [z.any(), z.object({ item: z.custom(), id: z.coerce.bigint().optional() })]) {
      const { bucket } = await open(schema);
      for (const value of [{ item: ITEM }, { item: 1, id: 1n }]) {
        await assert.rejects(bucket.set("1", value), TypeError);
      }
    }
    const { bucket } = await open(z.object({ item: z.custom().default(ITEM) }));
    await bucket.set("1", {});
    assert.deepEqual(await bucket.get("1"), { item: ITEM });
  });
});
