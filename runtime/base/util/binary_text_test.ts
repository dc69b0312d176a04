import assert from "node:assert/strict";
import { test } from "node:test";
import { seeded } from "../system/random.ts";
import { bytesOfText, textOfBytes } from "./binary_text.ts";
import { toBase64, utf8 } from "./bytes.ts";

const wrap = (bytes) => `=?binary?B?${toBase64(bytes)}?=`;

test("UTF-8 stays as it is, also if it resembles the encoding", () => {
  const similar = [wrap(utf8("a")), "=?binary?B?=", "=?binary?B?/w?=", "=?binary?B?*?=", "=?binary?B?/w==xx"];
  for (const text of ["", "customer-7", "\ufeffé", "\ufffd", "\0\0\0\x07", "xxxxxxxxxxx/w==?=", ...similar]) {
    assert.equal(textOfBytes(utf8(text)), text);
    assert.deepEqual(bytesOfText(text), utf8(text));
  }
  assert.equal(textOfBytes(Uint8Array.of(255)), "=?binary?B?/w==?=");
});

test("any bytes and any text come back unchanged", () => {
  const random = seeded(1);
  const below = (limit) => Math.floor(random.next() * limit);
  for (let round = 0; round < 2_000; round++) {
    let bytes = Uint8Array.from({ length: below(6) }, () => below(256));
    for (let depth = below(4); depth > 0; depth--) bytes = utf8(wrap(bytes));
    assert.deepEqual(bytesOfText(textOfBytes(bytes)), bytes);
    assert.equal(textOfBytes(bytesOfText(wrap(bytes))), wrap(bytes));
  }
});
