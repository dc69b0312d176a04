/** The input from a URL reaches a method as a value, unless its schema needs a conversion. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { Method, Service } from "../../mod.ts";
import { defineWeb } from "../../web/site/mod.ts";
import { publicDoor } from "../support/entry_points.ts";

@Service("shop")
class Shop {
  @Method({ input: z.object({ id: z.string(), limit: z.int() }), http: "GET /orders/:id" })
  find({ id, limit }) {
    return [id, limit];
  }

  @Method({ input: z.object({ since: z.date() }), http: "GET /orders" })
  list({ since }) {
    return since.getTime();
  }
}

test("muon's codec parses no JSON for the fields of a URL, but a date is still converted", async () => {
  await using door = await publicDoor([Shop], { web: defineWeb() });
  const { parse } = JSON;
  const parsed = [];
  JSON.parse = (text, reviver) => (parsed.push(text), parse(text, reviver));
  using _ = { [Symbol.dispose]: () => JSON.parse = parse };
  assert.equal((await door.send("GET /orders/kettle?limit=3")).text, '["kettle",3]');
  assert.deepEqual(parsed.filter((text) => text.includes("kettle")), []);
  assert.equal((await door.send("GET /orders?since=1970-01-01T00:00:01.000Z")).text, "1000");
});

test("the fields of a URL are not encoded as JSON on their way to the method", async () => {
  await using door = await publicDoor([Shop], { web: defineWeb() });
  const { stringify } = JSON;
  const encoded = [];
  JSON.stringify = (value, ...rest) => (encoded.push(value), stringify(value, ...rest));
  using _ = { [Symbol.dispose]: () => JSON.stringify = stringify };
  assert.equal((await door.send("GET /orders/kettle?limit=3")).text, '["kettle",3]');
  assert.deepEqual(encoded.filter((value) => value?.id === "kettle"), []);
});
