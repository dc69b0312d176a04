import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import {
  concat,
  EMPTY,
  fromBase64,
  fromBase64Url,
  fromHex,
  looseText,
  text,
  textToBase64Url,
  toBase64,
  toBase64Url,
  toHex,
  utf8,
  utf8Length,
} from "./bytes.ts";

test("text becomes bytes and text again, a byte order mark included", () => {
  for (const each of ["", "hi", "grün 🌱", "\ufeffx", "a\0b"]) assert.equal(text(utf8(each)), each);
});

test("bytes that are not UTF-8 are rejected, or shown as far as possible", () => {
  const broken = new Uint8Array([0x61, 0xff, 0x62]);
  assert.throws(() => text(broken), TypeError);
  assert.equal(looseText(broken), "a\ufffdb");
});

test("parts are joined in order", () => {
  assert.deepEqual([...concat([utf8("a"), EMPTY, utf8("bc")])], [97, 98, 99]);
  assert.equal(concat([]).length, 0);
});

// RFC 4648 §10.
const VECTORS: readonly (readonly [string, string])[] = [
  ["", ""],
  ["f", "Zg=="],
  ["fo", "Zm8="],
  ["foo", "Zm9v"],
  ["foob", "Zm9vYg=="],
  ["fooba", "Zm9vYmE="],
  ["foobar", "Zm9vYmFy"],
];

test("base64 is RFC 4648's, with or without padding", () => {
  for (const [plain, encoded] of VECTORS) {
    assert.equal(toBase64(utf8(plain)), encoded);
    assert.equal(text(fromBase64(encoded)), plain);
    assert.equal(text(fromBase64(encoded.replace(/=+$/, ""))), plain);
  }
  const all = Uint8Array.from({ length: 100_000 }, (_, i) => i * 31);
  assert.deepEqual(fromBase64(toBase64(all)), all);
});

test("white space in base64 is skipped, other characters are rejected", () => {
  assert.equal(text(fromBase64(" Zm9v\r\nYmFy\t")), "foobar");
  for (const wrong of ["Z", "Zm9vY", "Zm9*", "Zm-_", "=", "Zg=", "Zg===", "Z===", "Zh==", "Zh", "Zm9"]) {
    assert.throws(() => fromBase64(wrong), SyntaxError, wrong);
  }
});

test("hex is written in a browser that lacks Uint8Array's toHex", () => {
  const bytes = Object.assign(Uint8Array.of(0, 10, 255), { toHex: undefined });
  assert.equal(toHex(bytes), "000aff");
});

test("hex in either case and base64 for URLs agree with Buffer", () => {
  const all = Uint8Array.from({ length: 256 }, (_, byte) => byte);
  for (const bytes of [all, all.subarray(1), all.subarray(2), EMPTY]) {
    const [hex, url] = [Buffer.from(bytes).toString("hex"), Buffer.from(bytes).toString("base64url")];
    assert.deepEqual([toHex(bytes), toBase64Url(bytes)], [hex, url]);
    for (const read of [fromHex(hex), fromHex(hex.toUpperCase()), fromBase64Url(url)]) {
      assert.deepEqual(read, bytes);
    }
  }
});

test("utf8Length counts the bytes of any text, also of unpaired surrogates", () => {
  for (const letter of ["a", "\x7f", "\x80", "é", "緑", "🎁", "\ud800"]) {
    for (const count of [0, 1, 64, 65, 5_461, 5_462, 16_384, 16_385]) {
      for (const each of [letter.repeat(count), letter + "a".repeat(count), "a".repeat(count) + letter]) {
        assert.equal(utf8Length(each), utf8(each).length);
      }
    }
  }
});

test("a text of any length becomes the base64 of its UTF-8", () => {
  for (
    const value of ["", "?>", "é😀", "a".repeat(16_384), `${"a".repeat(16_383)}é`, "é".repeat(20_000), "b"]
  ) {
    assert.equal(textToBase64Url(value), Buffer.from(value).toString("base64url"));
  }
});
