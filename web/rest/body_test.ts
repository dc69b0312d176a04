import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../runtime/base/model/policy.ts";
import { Shape } from "../../runtime/base/schema/json_shape.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { bufferedBodyOf, decodeBody } from "./body.ts";

const contentType = "application/x-www-form-urlencoded";

test("a letter of several bytes is read at any place of what curl -d sends", () => {
  for (let length = 0; length < 80; length++) {
    const a = `${"x".repeat(length)}ü`;
    for (const body of [`a=${a}`, JSON.stringify({ a })]) {
      assert.deepEqual(decodeBody({ bytes: utf8(body), contentType }, { shape: Shape.ANY, limits: LIMITS }), {
        a,
      });
    }
  }
});

test("a body that came with its headers is taken at once only if no check would refuse or change it", () => {
  const whole = utf8("{}");
  const arrived = (changes, maxMessage = 2) =>
    bufferedBodyOf({ method: "POST", headers: new Headers(), whole, ...changes }, { ...LIMITS, maxMessage });
  assert.equal(arrived({}), whole);
  assert.equal(arrived({}, 1), undefined);
  const headers = new Headers({ "content-encoding": "gzip" });
  for (const changes of [{ whole: undefined }, { method: "GET" }, { bodyUsed: true }, { headers }]) {
    assert.equal(arrived(changes), undefined);
  }
});
