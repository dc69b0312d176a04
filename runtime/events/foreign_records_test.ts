/** What handlers and reads get of the records that other programs write. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { bytesOfText, createService, Service, SILENT, Subscribe, textOfBytes, topic } from "../../mod.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../../testing.ts";
import { readNative } from "../broker/native.ts";
import { EMPTY, utf8 } from "../base/util/bytes.ts";

const orders = topic("orders", z.object({ id: z.number() }));
const ORDER = { body: utf8('{"id":1}') };
const TOMBSTONE = { tombstone: true, key: "1" };
const AVRO = { body: Uint8Array.of(0, 0, 0, 0, 7, 255) };

/** Starts a service, and publishes records as a broker's driver reads them. */
async function receive(setUp, records) {
  const clock = new VirtualClock();
  const system = createVirtualSystem({ clock });
  const service = setUp(createService({ ...inMemory(), name: "shop", system, log: SILENT }));
  await service.start();
  for (const [id, record] of records.entries()) {
    await service.broker.publish(
      "orders",
      readNative("orders", { id: `${id}`, header: {}, body: EMPTY, ...record }),
    );
    await clock.advance(10);
  }
  return service;
}

async function resultsOf(records, options = {}, from = orders) {
  const events = [];
  const handle = (event) => void events.push(event);
  await using service = await receive(
    (one) => one.subscribe(from, handle, { everyNode: true, ...options }),
    records,
  );
  return { events, reasons: await Array.fromAsync(service.broker.deadLetters, ({ reason }) => reason) };
}

test("a content type that ends in +json is JSON", async () => {
  const json = ["application/cloudevents+json", "Application/Vnd.Shop.v1+JSON ; charset=utf-8"];
  const others = ["application/a+json; charset=utf-16", "application/a+json-seq", "text/plain; a=b+json"];
  const { events, reasons } = await resultsOf(
    [...json, ...others].map((type) => ({ ...ORDER, header: { "content-type": type } })),
  );
  assert.deepEqual([events, reasons.length], [[{ id: 1 }, { id: 1 }], 3]);
  for (const reason of reasons) assert.match(reason, /^unsupported content type.*With raw: true/);
});

test("the reason for a body that is no JSON has its size, and nothing of its content", async () => {
  const { reasons } = await resultsOf([{ body: utf8("hunter2"), header: { "Micro-Id": "1" } }, {
    body: utf8("{"),
  }]);
  assert.equal(reasons[0], "cannot read JSON: the body of 7 bytes is not valid JSON");
  assert.match(reasons[1], /the body of 1 byte is not valid JSON. With raw/);
});

test("a tombstone arrives as null where it is asked for, and is a dead letter elsewhere", async () => {
  const asked = await resultsOf([TOMBSTONE, ORDER, {}, { body: utf8("1") }], { tombstones: true });
  assert.deepEqual([asked.events, asked.reasons.length], [[null, { id: 1 }], 2]);
  for (const options of [{}, { raw: true }]) {
    assert.match((await resultsOf([TOMBSTONE], options, "orders")).reasons[0], /With tombstones: true/);
  }
  assert.deepEqual((await resultsOf([{ body: utf8("null") }])).events, []);
});

test("an empty value is no tombstone, and raw tells the JSON null from a tombstone", async () => {
  const records = [TOMBSTONE, { body: EMPTY }, { body: utf8("null") }];
  const eventsOf = async (options) =>
    (await resultsOf(records, { tombstones: true, ...options }, "orders")).events;
  assert.deepEqual(await eventsOf({}), [null, undefined, null]);
  assert.deepEqual(await eventsOf({ raw: true }), [null, EMPTY, utf8("null")]);
});

test("raw gives the bytes, also to a schema, and each delivery gets a copy", async () => {
  assert.match((await resultsOf([AVRO])).reasons[0], /schema registry.*With raw: true/);
  const input = z.instanceof(Uint8Array).transform((bytes) => bytes[4]);
  assert.deepEqual((await resultsOf([AVRO], { raw: true, input }, "orders")).events, [7]);
  const seen = [];
  @Service("shop")
  class Feed {
    @Subscribe("orders", { everyNode: true, raw: true, tombstones: true })
    changed(body, ctx) {
      seen.push(body && [...body]);
      if (body?.fill(1).length > 0 && ctx.eventAttempt === 1) return { retry: 1 };
    }
  }
  await using _ = await receive((one) => one.handle(Feed), [{ body: Uint8Array.of(9) }, {}, TOMBSTONE]);
  assert.deepEqual(seen, [[9], [9], [], null]);
});

test("a handler gets the key and all headers, and their bytes", async () => {
  const bytes = Uint8Array.of(0, 200);
  const header = { __TypeId__: "Order", "a count": "\0\x01", "Micro-Verified-Account": "sealed" };
  const seen = [];
  const handle = (_, ctx) => void seen.push(bytesOfText(ctx.eventKey), ctx.eventHeaders);
  await using _ = await receive((one) => one.subscribe(orders, handle, { everyNode: true }), [{
    ...ORDER,
    header,
    key: textOfBytes(bytes),
  }]);
  assert.deepEqual(seen, [bytes, {
    __TypeId__: "Order",
    "a count": "\0\x01",
    "Content-Type": "application/json",
  }]);
});

test("a read takes the same options", async () => {
  await using service = await receive((one) => one.subscribe("other", () => {}, { everyNode: true }), [
    ORDER,
    TOMBSTONE,
  ]);
  const read = (from, options) => Array.fromAsync(service.read(from, options), ({ event }) => event);
  assert.deepEqual(await read(orders, { tombstones: true }), [{ id: 1 }, null]);
  assert.deepEqual(await read("orders", { tombstones: true, raw: true }), [ORDER.body, null]);
  await assert.rejects(read(orders), /With tombstones: true/);
  assert.throws(() => read(orders, { raw: 1 }), /raw must be true or false/);
});
