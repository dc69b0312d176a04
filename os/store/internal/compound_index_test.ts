import assert from "node:assert/strict";
import { test } from "node:test";
import { indexPlansFor, storedIndexesOf } from "./compound_index.ts";
import { compileQuery } from "./query.ts";

const INDEXES = [["customer", "at"], ["customer", "state", "cents"]].flatMap(storedIndexesOf);

test("a query gets the index that decides the most conditions, after the index of its order", () => {
  const customer = "ann";
  const many = { in: Array.from({ length: 1_000 }, (_, n) => n) };
  const cases = [
    [{ where: { at: 1 }, order: "at" }, []],
    [{ where: { customer: { from: "a" } }, order: "at" }, []],
    [{ where: { customer }, order: "-at" }, ["customer,at in order"]],
    [{ where: { customer }, order: "state" }, ["customer,state in order"]],
    [{ where: { customer, state: { from: "a" } } }, ["customer,state"]],
    [{ where: { customer, state: "open" } }, ["customer,state in order"]],
    [{ where: { customer, state: "open" }, order: "cents" }, ["customer,state,cents in order"]],
    [{ where: { customer, state: "open" }, order: "at" }, [
      "customer,at in order, but for state",
      "customer,state",
    ]],
    [{ where: { customer: many, state: many }, order: "cents" }, ["customer,at, but for state"]],
  ];
  for (const [query, expected] of cases) {
    const plans = indexPlansFor(INDEXES, compileQuery("orders", query)).map(({ fields, isOrdered, rest }) =>
      `${fields}${isOrdered ? " in order" : ""}${rest.map(({ field }) => `, but for ${field}`).join("")}`
    );
    assert.deepEqual(plans, expected, JSON.stringify(query).slice(0, 200));
  }
});
