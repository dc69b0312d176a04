import assert from "node:assert/strict";
import { test } from "node:test";
import { redactValue } from "./redacted_values.ts";

test("credentials are hidden by their names and their forms, at any depth", () => {
  const valueWith = (secret) => ({
    user: [{ password: secret }],
    headers: [["x-api-key", secret], { name: "cookie", value: secret }, { key: "token", value: secret }],
    choice: { case: "secret", value: secret },
    link: `https://shop.example/reset?code=${secret}`,
  });
  assert.deepEqual(redactValue(valueWith("abc")), valueWith("[redacted]"));
  assert.equal(redactValue("use eyJhbGciOiJFUzI1NiJ9.e30.c2ln now"), "use [redacted] now");
  assert.deepEqual(redactValue(new Map([["token", "abc"]])), { token: "[redacted]" });
  assert.deepEqual(redactValue(new Set([{ token: "abc" }, new Uint8Array(3)])), [
    { token: "[redacted]" },
    "[3 bytes]",
  ]);
});

test("other values stay as they are", () => {
  const value = {
    at: new Date(5),
    total: 2n ** 70n,
    note: null,
    rows: [["size", "L"], ["token", "a", "b"], ["the token", "x"], ["token expired", "x"], [["token"], "x"]],
    field: { name: "color", value: "red" },
  };
  assert.deepEqual(redactValue(value), value);
});
