/** The details of errors as connect-node reads them over its three protocols, and as muon's clients do. */
import { create, fromBinary, toBinary, toJson } from "@bufbuild/protobuf";
import { StructSchema, TimestampSchema } from "@bufbuild/protobuf/wkt";
import { createClient } from "@connectrpc/connect";
import {
  createConnectTransport,
  createGrpcTransport,
  createGrpcWebTransport,
  Http2SessionManager,
} from "@connectrpc/connect-node";
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { createService, MuonError, SILENT } from "../../../mod.ts";
import { text, toHex } from "../../../runtime/base/util/bytes.ts";
import { ItemSchema, OfferSchema, Shop } from "../../fixtures/proto/shop_pb.ts";
import { ShopService } from "../../fixtures/proto_shop.ts";

const OFFER = OfferSchema.typeName;
let thrown = [];

const service = createService({ registry: "memory", broker: "memory", log: SILENT }).handle(ShopService, {
  getItem: () => Promise.reject(new MuonError("not_found", "no such item", { details: thrown })),
  async *watch() {
    yield {};
    throw new MuonError("not_found", "no such item", { details: thrown });
  },
  upload() {},
  haggle() {},
});
let sessionManager: Http2SessionManager;
before(async () => {
  await service.start();
  sessionManager = new Http2SessionManager(`http://${service.address}`);
});
after(() => {
  sessionManager.abort();
  return service.stop();
});

const TRANSPORTS = {
  Connect: (baseUrl) => createConnectTransport({ baseUrl, httpVersion: "1.1" }),
  "gRPC-Web": (baseUrl) => createGrpcWebTransport({ baseUrl, httpVersion: "1.1" }),
  gRPC: (baseUrl) => createGrpcTransport({ baseUrl, sessionManager }),
};

const structOf = ({ type, value }) => [type, toJson(StructSchema, fromBinary(StructSchema, value))];
const inStruct = (detail) => ["google.protobuf.Struct", detail];

for (const [protocol, transport] of Object.entries(TRANSPORTS)) {
  const shop = () => createClient(Shop, transport(`http://${service.address}`));
  const errorWith = (...details) => {
    thrown = details;
    return shop().getItem({}).catch((error) => error);
  };

  test(`${protocol}: a type of the service's files arrives as that message, from each form`, async () => {
    const offer = create(OfferSchema, { euros: 2 });
    const error = await errorWith(
      { type: OFFER, value: offer },
      { type: OFFER, value: { euros: 2 } },
      { type: OFFER, value: toBinary(OfferSchema, offer) },
      { type: ItemSchema.typeName, value: { id: 2n ** 60n, price: { case: "euros", value: 1 } } },
      { type: TimestampSchema.typeName, value: "1970-01-01T00:00:05Z" },
    );
    assert.deepEqual(error.findDetails(OfferSchema), [offer, offer, offer]);
    assert.equal(error.findDetails(ItemSchema)[0].id, 2n ** 60n);
    assert.equal(error.findDetails(TimestampSchema)[0].seconds, 5n);
    const ofStream = await Array.fromAsync(shop().watch({})).catch((error) => error);
    assert.deepEqual(ofStream.findDetails(OfferSchema), [offer, offer, offer]);
  });

  test(`${protocol}: the details of google.rpc need no generated code`, async () => {
    const { details } = await errorWith(
      { type: "google.rpc.RetryInfo", value: { retryDelay: "1.5s" } },
      { type: "google.rpc.RetryInfo", value: { retry_delay: "1.5s" } },
      { type: "google.rpc.RetryInfo", value: { retryDelay: { seconds: 1n, nanos: 500_000_000 } } },
    );
    // Field 1 has a Duration with the varints 1 and 500,000,000.
    assert.deepEqual(details.map(({ value }) => toHex(value)), Array(3).fill("0a0808011080cab5ee01"));
  });

  test(`${protocol}: a standard detail may have null, and the fields of a quota`, async () => {
    const violations = [{ subject: null, quotaId: "q", quotaValue: "5" }];
    const { details } = await errorWith({ type: "google.rpc.QuotaFailure", value: { violations } });
    // Field 1 has a violation with the text in field 5, and the varint in field 7.
    assert.equal(toHex(details[0].value), "0a052a01713805");
  });

  test(`${protocol}: what does not fit the protobuf type that it names arrives whole in a Struct`, async () => {
    const misfits = [
      { type: OFFER, value: { euros: 2, cents: [1.5, null, true, { deep: "é" }] } },
      { type: OFFER, value: "two" },
      { type: "google.rpc.ErrorInfo", value: { reason: 1 } },
      { type: "google.rpc.ErrorInfo", value: { cause: "x" } },
      { type: "google.rpc.RetryInfo", value: { retryDelay: "soon" } },
      { type: "google.rpc.ErrorInfo", value: [] },
      { type: "google.rpc.RetryInfo", value: { retryDelay: { seconds: -1 } } },
      { type: "google.rpc.ErrorInfo", value: 5 },
      { type: "google.type.Money", value: { units: 1 } },
      { type: "other.Thing", value: { $typeName: "other.Thing", size: 1 } },
    ];
    const { details } = await errorWith(...misfits);
    assert.deepEqual(details.splice(0, misfits.length).map(structOf), misfits.map(inStruct));
    const byType = details.map(({ type, debug }) => ({ type, value: debug }));
    assert.deepEqual(byType, protocol === "Connect" ? misfits : []);
  });

  test(`${protocol}: a name that is no protobuf type keeps its JSON`, async () => {
    const { details } = await errorWith({ type: "muon.Issues", value: [] }, { type: "why", value: 1 });
    assert.deepEqual(details.map(({ type, value }) => [type, text(value)]), [["muon.Issues", "[]"], [
      "why",
      "1",
    ]]);
  });
}

const connectErrorWith = (...details) => {
  thrown = details;
  const shop = createClient(Shop, TRANSPORTS.Connect(`http://${service.address}`));
  return Promise.all(
    [shop.getItem({}), Array.fromAsync(shop.watch({}))].map((call) => call.catch((error) => error)),
  );
};

test("Connect: under its own type, a misfit has the fields that fit, and is no message if none does", async () => {
  const errors = await connectErrorWith(
    { type: OFFER, value: { cents: 5, euros: 2 } },
    { type: OFFER, value: { euros: "two" } },
    { type: OFFER, value: { euros: 3 } },
    { type: "google.rpc.ErrorInfo", value: { reason: "a", metadata: { left: 2 }, domain: "b" } },
  );
  for (const error of errors) {
    assert.deepEqual(error.findDetails(OfferSchema).map(({ euros }) => euros), [3, 2]);
    // The fields 1 and 2 have the texts.
    assert.equal(toHex(error.details.at(-1).value), "0a0161120162");
  }
});

test("Connect: a misfit that is too large to be sent twice still arrives in a Struct", async () => {
  const misfit = { type: "google.rpc.ErrorInfo", value: { reason: "a".repeat(80_000), cause: 1 } };
  for (const { details, rawMessage } of await connectErrorWith(misfit)) {
    assert.deepEqual([details.map(structOf), rawMessage], [[inStruct(misfit)], "no such item"]);
  }
  misfit.value = { cause: "a".repeat(150_000), reason: "a" };
  for (const { details, rawMessage } of await connectErrorWith(misfit)) {
    assert.deepEqual([details, /left out/.test(rawMessage)], [[], true]);
  }
});

test("muon's clients get each misfit once, as it was thrown", async () => {
  thrown = [{ type: OFFER, value: { euros: 2, cents: 5 } }, {
    type: "google.type.Money",
    value: { units: 1 },
  }];
  for (const scheme of ["ws", "http", "grpc", "grpc-web"]) {
    const shop = service.client(ShopService, { address: `${scheme}://${service.address}` });
    await assert.rejects(async () => await shop.getItem({}), { details: thrown });
    await assert.rejects(async () => await shop.getItem({}, { httpGet: true }), { details: thrown });
    await assert.rejects(Array.fromAsync(shop.watch({})), { details: thrown });
  }
});

test("muon's clients get the values over each protocol, and so does a plain POST", async () => {
  thrown = [
    { type: OFFER, value: { euros: 2 } },
    { type: "google.rpc.RetryInfo", value: { retryDelay: "1.5s" } },
    { type: "why", value: 1 },
  ];
  for (const scheme of ["ws", "http", "grpc", "grpc-web"]) {
    const shop = service.client(ShopService, { address: `${scheme}://${service.address}` });
    await assert.rejects(async () => await shop.getItem({}), { details: thrown });
  }
  for (const version of [{}, { "connect-protocol-version": "1" }]) {
    const response = await fetch(`http://${service.address}/acme.shop.v1.Shop/GetItem`, {
      method: "POST",
      headers: { "content-type": "application/json", ...version },
      body: "{}",
    });
    const { details } = await response.json();
    assert.deepEqual(details.map(({ type, debug }) => ({ type, value: debug })), thrown);
  }
});
