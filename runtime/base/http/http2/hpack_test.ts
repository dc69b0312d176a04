import assert from "node:assert/strict";
import { test } from "node:test";
import { below, seeded } from "../../system/random.ts";
import { ErrorCode } from "./errors.ts";
import { decodedField, kindOfList, sizeOfList } from "./fields.ts";
import { HpackDecoder, HpackEncoder } from "./hpack.ts";

function decode(decoder: HpackDecoder, hex: string): string[] | undefined {
  const bytes = Buffer.from(hex, "hex");
  return decoder.decode(bytes, 0, bytes.length)?.map(({ name, value }) => `${name}=${value}`);
}

test("the decoder reads the requests of RFC 7541 §C.4, with Huffman's code and the dynamic table", () => {
  const decoder = new HpackDecoder(1_000);
  const first = [":method=GET", ":scheme=http", ":path=/", ":authority=www.example.com"];
  assert.deepEqual(decode(decoder, "828684418cf1e3c2e5f23a6ba0ab90f4ff"), first);
  assert.deepEqual(decode(decoder, "828684be5886a8eb10649cbf"), [...first, "cache-control=no-cache"]);
  const third = decode(decoder, "828785bf408825a849e95ba97d7f8925a849e95bb8e8b4bf");
  assert.deepEqual(third!.slice(3), [first[3], "custom-key=custom-value"]);
});

test("a malformed block is a compression error", () => {
  for (
    const hex of ["80", "be", "ffffffffff7f", "0005", "3fe21f", "8220", "0181ff", "018100", "0184ffffffff"]
  ) {
    assert.throws(() => decode(new HpackDecoder(1_000), hex), { code: ErrorCode.COMPRESSION_ERROR }, hex);
  }
});

test("a list above the limits is dropped but updates the table, and a header bomb is an error", () => {
  const decoder = new HpackDecoder(100);
  assert.equal(decode(decoder, "8282824001610162"), undefined);
  assert.deepEqual(decode(decoder, "be"), ["a=b"]);
  assert.throws(() => decode(decoder, "be".repeat(100)), /far above the limit/);
  assert.equal(decode(new HpackDecoder(65_536), "82".repeat(257)), undefined);
});

test("encoder and decoder agree while fields are evicted and the table shrinks", () => {
  const [random, encoder, decoder] = [seeded(1), new HpackEncoder(), new HpackDecoder(1e6)];
  const pool = Array.from({ length: 150 }, (_, n) => ({
    name: n % 7 === 0 ? "via" : `x-${n}`,
    value: String.fromCharCode(100 + n).repeat(n === 1 ? 9_000 : n % 9 === 0 ? n : 1),
    indexed: n % 5 > 0,
  }));
  for (let round = 0; round < 1_000; round++) {
    if (round % 100 === 99) encoder.limitTable(5 * (999 - round));
    const fields = Array.from({ length: below(random, 8) }, () => pool[below(random, pool.length)]!);
    const bytes = new Uint8Array(sizeOfList(fields) + 3);
    const decoded = decoder.decode(bytes, 0, encoder.encode(fields, bytes, 0));
    assert.deepEqual(decoded, fields.map(({ name, value }) => decodedField(name, value)));
  }
});

test("a request with a field that could smuggle another request is malformed", () => {
  const start = [decodedField(":method", "GET"), decodedField(":scheme", "http")];
  const kind = (path: string, name = "a", value = "b") =>
    kindOfList([...start, decodedField(":path", path), decodedField(name, value)]);
  assert.equal(kind("/"), "request");
  for (const path of ["", "/ HTTP/1.1", "@evil/"]) assert.equal(kind(path), undefined, path);
  for (
    const [name, value] of [["a", "b\r\nc: d"], ["a:b"], ["A"], ["transfer-encoding"], [
      "content-length",
      "-1",
    ]]
  ) {
    assert.equal(kind("/", name, value), undefined, name);
  }
});
