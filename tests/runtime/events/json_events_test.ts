/** An event that arrives as JSON gets the conversions of a call's input. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { createService, Service, SILENT, Subscribe } from "../../../mod.ts";
import { inMemory } from "../../../testing.ts";
import { until } from "../../../testing/conformance/real_time.ts";

async function subscribed(input) {
  const got = [];
  @Service("shop")
  class Shop {
    @Subscribe("sold", { everyNode: true, input })
    sold(event) {
      got.push(event);
    }
  }
  const service = createService({ ...inMemory({ isolated: true }), log: SILENT }).handle(Shop);
  await service.start();
  return Object.assign(service, { got });
}

test("dates, bytes and bigints are read from JSON, and a wrong text is a dead letter", async () => {
  const Sold = z.object({ at: z.array(z.date()), photo: z.instanceof(Uint8Array), id: z.bigint() });
  await using service = await subscribed(Sold);
  const json = { at: ["2030-01-05T01:00:00+01:00"], photo: "AQI=", id: "7" };
  const sold = { at: [new Date("2030-01-05")], photo: Uint8Array.of(1, 2), id: 7n };
  await service.publish("sold", json);
  await service.publish("sold", sold, { contentType: "application/json" });
  await service.publish("sold", { ...json, at: ["2030-02-30"] });
  await service.publish("sold", { ...json, photo: "?" });
  await until(() => service.got.length + service.deadLetters.total === 4);
  assert.deepEqual(service.got, [sold, sold]);
});

test("a schema that converts a text itself still gets the text", async () => {
  await using service = await subscribed(z.preprocess((text) => new Date(`${text}T12:00Z`), z.date()));
  await service.publish("sold", "2030-01-05");
  await until(() => service.got.length + service.deadLetters.total === 1);
  assert.deepEqual(service.got, [new Date("2030-01-05T12:00Z")]);
});

test("a schema that changes its input does so once", async () => {
  const Sold = z.object({ at: z.date(), items: z.array(z.int()) });
  await using service = await subscribed(z.preprocess((sold) => (sold.items[0] *= 100, sold), Sold));
  await service.publish("sold", { at: "2030-01-05", items: [1] });
  await until(() => service.got.length + service.deadLetters.total === 1);
  assert.deepEqual(service.got, [{ at: new Date("2030-01-05"), items: [100] }]);
});

test("a union or a catch keeps a date", async () => {
  const Sold = z.union([z.object({ at: z.date(), paid: z.date().nullable().catch(null) }), z.object({})]);
  await using service = await subscribed(Sold);
  await service.publish("sold", { at: "2030-01-05", paid: "2030-01-06" });
  await until(() => service.got.length + service.deadLetters.total === 1);
  assert.deepEqual(service.got, [{ at: new Date("2030-01-05"), paid: new Date("2030-01-06") }]);
});
