import assert from "node:assert/strict";
import { test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { anyPack, timestampFromMs } from "@bufbuild/protobuf/wkt";
import { z } from "zod";
import {
  createService,
  definitionOf,
  type Interceptor,
  Method,
  MuonError,
  Service,
  SILENT,
  Subscribe,
  topic,
} from "../../../mod.ts";
import { event, kv } from "../../../os/mod.ts";
import { MirrorService } from "../../../tests/fixtures/proto/fields_muon.ts";
import type { Description } from "../../../runtime/server/debug.ts";
import {
  CartService,
  Color,
  type Item,
  ItemSchema,
  OfferSchema,
  Shop,
} from "../../../tests/fixtures/proto/shop_pb.ts";
import { ProtoShop, ShopService } from "../../../tests/fixtures/proto_shop.ts";
import { findMethod } from "../../../toolkit/cli/services.ts";
import "../../../tools/test/without_runner.ts";
import { message, proto } from "../mod.ts";
import { defineWeb } from "../../../web/site/mod.ts";

const Cart = proto(CartService);
const newService = () => createService({ registry: "memory", log: SILENT });
const THING = create(ItemSchema, { id: 2n ** 60n + 1n, name: "thing", price: { case: "euros", value: 1.5 } });
const deny: Interceptor = () => () => {
  throw new MuonError("permission_denied", "no");
};

async function* streamOf<T>(...items: T[]): AsyncGenerator<T> {
  yield* items;
}

test("a .proto service serves all four kinds of calls in protobuf, JSON and CBOR", async () => {
  await using service = newService().handle(ProtoShop);
  await service.start();
  for (const contentType of [undefined, "application/json", "application/cbor"]) {
    for (const transport of ["ws", "http", "grpc"]) {
      const shop = service.client(ShopService, { contentType, transport });
      assert.deepEqual(await shop.getItem({ id: THING.id }), THING);
      assert.deepEqual(await Array.fromAsync(shop.watch({}), ({ id }) => id), [0n, 1n]);
    }
    const shop = service.client(ShopService, { contentType });
    assert.equal((await shop.upload(streamOf({}, { name: "b" }))).count, 2);
    assert.deepEqual(await Array.fromAsync(shop.haggle(streamOf({ euros: 3 })), ({ euros }) => euros), [1.5]);
  }
});

test("a typed client sends protobuf by default", async () => {
  const endpoints = [{ name: "Shop.GetItem", member: "echo", idempotent: false }];
  let received: unknown;
  await using service = newService().handle<unknown>({ ...ShopService, endpoints }, {
    echo: (bytes: Uint8Array) => received = Uint8Array.from(bytes),
  });
  await service.start();
  await service.client(ShopService).getItem({ id: 5n });
  assert.deepEqual(received, Uint8Array.of(8, 5));
});

test("callers without the types send and receive the JSON form", async () => {
  const extra = anyPack(OfferSchema, create(OfferSchema, { euros: 2 }));
  await using service = newService().handle(Cart, {
    getItem: ({ id }) => ({
      id,
      color: Color.RED,
      image: Uint8Array.of(1),
      added: timestampFromMs(0),
      extra,
    }),
  });
  await service.start();
  const call = (input: unknown) => service.call("acme.shop.v1", "CartService.GetItem", input);
  assert.deepEqual(await call({ id: THING.id, newer: true }), {
    id: String(THING.id),
    color: "COLOR_RED",
    image: "AQ==",
    added: "1970-01-01T00:00:00Z",
    extra: { "@type": "type.googleapis.com/acme.shop.v1.Offer", euros: 2 },
  });
  await assert.rejects(call({ id: "five" }), { status: "invalid_argument", detail: /GetItemRequest\.id/ });
});

test("values of the wrong type are type errors, and fail the call", async () => {
  // @ts-expect-error: the output must be an object
  await using service = newService().handle(Cart, { getItem: () => "item" });
  await service.start();
  const cart = service.client(Cart);
  // @ts-expect-error: id is a bigint
  await assert.rejects(cart.getItem({ id: "five" }), { status: "invalid_argument", detail: /\bid\b/ });
  await assert.rejects(cart.getItem({}), { status: "internal" });
});

test("two services of one package have one record, and each keeps its own interceptors", async () => {
  @Service(Cart, { interceptors: [deny], metadata: { team: "carts" } })
  class Carts {
    getItem() {
      return {};
    }
  }
  await using service = newService().handle(ProtoShop).handle(Carts);
  assert.throws(() => service.handle(Carts), /two of its classes have "CartService.GetItem"/);
  await service.start();
  assert.equal((await service.client(ShopService).getItem({})).name, "thing");
  await assert.rejects(service.client(Cart).getItem({}), { status: "permission_denied" });
  const [record, ...others] = await service.registry.getService("acme.shop.v1");
  assert.deepEqual([others, record?.nodes.length, record?.metadata], [[], 1, { team: "carts" }]);
  assert.deepEqual(
    record?.endpoints.map(({ metadata }) => metadata.member),
    ["shopGetItem", "watch", "upload", "haggle", "cartServiceGetItem"],
  );
  assert.throws(() => findMethod([record!], "getItem"), /it has shopGetItem/);
});

test("two classes of one name are refused if clients could confuse their members", () => {
  @Service("shop")
  class One {
    @Method()
    get() {}
  }
  @Service("shop", { handler: "Other" })
  class Other extends One {}
  assert.throws(() => newService().handle(One).handle(Other), /two of its classes have "get"/);
});

test("the option name changes the registry, and the path stays that of the package", async () => {
  const named = proto(Shop, {
    name: "shop",
    methods: { getItem: { http: "GET /items/:id" }, watch: { interceptors: [deny] } },
  });
  await using service = createService({
    registry: "memory",
    log: SILENT,
    web: defineWeb(),
    publicAddress: "127.0.0.1:0",
  })
    .handle(named, new ProtoShop());
  await service.start();
  assert.equal((await service.client(named).getItem({ id: 1n })).id, 1n);
  await assert.rejects(Array.fromAsync(service.client(named).watch({})), { status: "permission_denied" });
  const address = `http://${service.address}`;
  assert.equal(
    (await service.client(proto(Shop, { name: "any" }), { address }).getItem(
      { id: 2n },
    )).id,
    2n,
  );
  assert.deepEqual(await (await fetch(`http://${service.publicAddress}/items/3`)).json(), {
    id: "3",
    name: "thing",
    euros: 1.5,
  });
});

test("Debug.Describe has the idempotency and the JSON Schemas of a .proto", async () => {
  await using service = newService().handle(ProtoShop).handle(Cart, { getItem: () => ({}) });
  await service.start();
  const { endpoints } = await service.call<Description>("acme.shop.v1", "Debug.Describe");
  assert.deepEqual(endpoints.map(({ idempotent }) => idempotent), [true, false, false, false, true]);
  assert.deepEqual(endpoints.filter(({ readOnly }) => readOnly).map(({ name }) => name), ["Shop.GetItem"]);
  const { properties, $defs } = endpoints[0]!.output as Record<string, Record<string, unknown>>;
  assert.deepEqual([properties?.id, properties?.parts, properties?.offers, $defs], [
    { type: "string", format: "int64" },
    { type: "array", items: { $ref: "#" } },
    { type: "object", additionalProperties: { $ref: "#/$defs/acme.shop.v1.Offer" } },
    { "acme.shop.v1.Offer": { type: "object", properties: { euros: { type: "number" } } } },
  ]);
});

test("a topic with a message sends protobuf, and accepts the JSON form, too", async () => {
  const added = topic("item.added", message(ItemSchema));
  let typed = Promise.withResolvers<Item>();
  const untyped = Promise.withResolvers<unknown>();
  @Service(ShopService)
  class Subscriber extends ProtoShop {
    @Subscribe(added, { everyNode: true })
    onAdded(item: Item) {
      typed.resolve(item);
    }
  }
  await using service = newService().handle(Subscriber).subscribe("item.added", untyped.resolve, {
    everyNode: true,
  });
  await service.start();
  await service.publish(added, { id: THING.id, name: "thing", price: THING.price });
  assert.deepEqual(await typed.promise, THING);
  assert.deepEqual(await untyped.promise, toBinary(ItemSchema, THING));
  typed = Promise.withResolvers();
  await service.publish("item.added", { id: String(THING.id), name: "thing", euros: 1.5 });
  assert.deepEqual(await typed.promise, THING);
});

test("a message keeps its type on the way through an outbox", async () => {
  const added = topic("item.added", message(ItemSchema));
  const names = kv("names", z.string());
  const received = Promise.withResolvers<Item>();
  await using service = newService().handle(ProtoShop).subscribe(added, received.resolve, {
    everyNode: true,
  });
  await service.start();
  await service.use(names).set("1", "thing", { publish: event(added, THING) });
  assert.deepEqual(await received.promise, THING);
});

test("a service without a package can be called over every transport", async () => {
  await using service = newService().handle(ProtoShop).handle(MirrorService, { reflect: (one) => one });
  await service.start();
  for (const transport of ["ws", "http", "grpc", "mucp"]) {
    assert.equal((await service.client(MirrorService, { transport }).reflect({ oneInt32: 5 })).oneInt32, 5);
  }
});

test("misuse of proto and @Service(definition) is reported with what to do", async () => {
  @Service(ShopService)
  class Decorated extends ProtoShop {
    @Method()
    extra() {}
  }
  assert.throws(() => definitionOf(Decorated), /"extra" has @Method.*remove @Method/);
  // @ts-expect-error: getItem is missing
  @Service(Cart)
  class Incomplete {}
  await assert.rejects(newService().handle(Incomplete).start(), /names the member "getItem"/);
  // @ts-expect-error: a message is not a service
  assert.throws(() => proto(ItemSchema), /proto takes a service/);
  // @ts-expect-error: there is no such method
  assert.throws(() => proto(Shop, { methods: { getItems: {} } }), /getItems/);
  // @ts-expect-error: it needs message()
  assert.throws(() => topic("item.added", ItemSchema), /use message/);
});

test("a stream can be declared endless, and a single output cannot", () => {
  const { endpoints } = proto(Shop, { methods: { watch: { endless: true } } });
  assert.deepEqual(endpoints.filter(({ metadata }) => metadata?.muon_endless).map(({ member }) => member), [
    "watch",
  ]);
  assert.throws(() => proto(Shop, { methods: { getItem: { endless: true } } }), /endless needs a stream/);
});
