import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { below, seeded } from "../runtime/base/system/random.ts";
import { linesOf } from "./lines.ts";

test("the lines are the same wherever the chunks end, with a byte order mark and with CRLF", async () => {
  const random = seeded(7);
  const pieces = ["a", "é", "😀", "\u2028", "\u2029", " ", "\r.", ".\ufeff"];
  for (let round = 0; round < 300; round++) {
    const lineOf = () => Array.from({ length: below(random, 5) }, () => pieces[below(random, 8)]).join("");
    const lines = [...Array.from({ length: below(random, 5) }, lineOf), "last"];
    const ending = round % 2 === 0 ? "\n" : "\r\n";
    const bytes = Buffer.from(`${round % 3 ? "" : "\ufeff"}${lines.join(ending)}${round % 5 ? ending : ""}`);
    const chunks = [];
    for (let at = 0; at < bytes.length;) chunks.push(bytes.subarray(at, at += 1 + below(random, 6)));
    assert.deepEqual(await Array.fromAsync(linesOf(chunks)), lines);
  }
});

test("bytes that are not UTF-8 are refused, also in a character that is cut off", async () => {
  for (const bytes of [Buffer.from("Café\n", "latin1"), Buffer.from("Café").subarray(0, -1)]) {
    await assert.rejects(Array.fromAsync(linesOf([bytes])), /not UTF-8/);
  }
});

test("a line is refused as soon as it is too long", async () => {
  function* endless() {
    yield Buffer.from("12345\n");
    for (;;) yield Buffer.from("x");
  }
  const lines = linesOf(endless(), { maxLength: 5 });
  assert.equal((await lines.next()).value, "12345");
  await assert.rejects(lines.next(), /a line has more than 5 characters/);
});
