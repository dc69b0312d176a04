import assert from "node:assert/strict";
import { test } from "node:test";
import { below, seeded } from "../system/random.ts";
import { jsonFaultOffset } from "./json_fault.ts";

const VALID = '{"a": [1, -2.5e3, {}, [], {"b\\"": null}], "c": true, "d": "\\u00e9\\n"}';
const PIECES = [...'{}[],:"\\ \n0-.ex\u00a0', "", "null"];

test("a text has a fault exactly if JSON.parse refuses it", () => {
  for (let seed = 1; seed <= 3_000; seed++) {
    const random = seeded(seed);
    const at = below(random, VALID.length);
    const text = VALID.slice(0, at) + PIECES[below(random, PIECES.length)] +
      VALID.slice(at + below(random, 3));
    let isJson = true;
    try {
      JSON.parse(text);
    } catch {
      isJson = false;
    }
    assert.equal(jsonFaultOffset(text) === undefined, isJson, `seed ${seed}: ${text}`);
  }
});
