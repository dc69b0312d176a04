import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "../../runtime/model/errors.ts";
import { VirtualClock } from "../../testing.ts";
import { compileQuery } from "../store/query.ts";
import { rowsReadFor } from "../store/rows_read.ts";
import { ObjectStore } from "./store.ts";

test("an object of an earlier release gets an index for each field, and its pages are read", async () => {
  const [indexed, page] = [[], [{ key: "orders/1", value: new Uint8Array(), revision: 1 }]];
  let status = "unimplemented";
  await using store = new ObjectStore((operation, input) => {
    if (operation === "index") return Promise.resolve(indexed.push(input.field) > 0);
    return operation === "find" ? Promise.resolve(page) : Promise.reject(new MuonError(status, operation));
  }, new VirtualClock());
  await store.index("orders", "customer,at");
  status = "unavailable";
  await assert.rejects(store.index("orders", "state,at"), { status });
  assert.deepEqual(indexed, ["customer", "at"]);
  assert.deepEqual(await store.find(compileQuery("orders", { order: "at", limit: 1 })), page);
  assert.equal(rowsReadFor(page), 0);
});
