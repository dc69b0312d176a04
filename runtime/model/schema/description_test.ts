import assert from "node:assert/strict";
import { test } from "node:test";
import { seeded } from "../../system/random.ts";
import { jsonHash } from "./description.ts";

/** FNV-1a as its specification writes it. Nodes of all releases compare these hashes. */
function hashWithBigInt(value) {
  let hash = 0xcbf29ce484222325n;
  for (const byte of new TextEncoder().encode(JSON.stringify(value))) {
    hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n);
  }
  return hash.toString(16).padStart(16, "0");
}

test("the hash of a value is the 64-bit FNV-1a of its JSON in UTF-8, with leading zeros", () => {
  for (let seed = 0; seed < 1_000; seed++) {
    const random = seeded(seed);
    const below = (limit) => Math.floor(random.next() * limit);
    const limit = [0x80, 0x800, 0x10000, 0x110000][seed % 4];
    const text = () => String.fromCodePoint(...Array.from({ length: below(60) }, () => below(limit)));
    const value = [{ [text()]: text() }, random.next(), null].slice(below(3));
    assert.equal(jsonHash(value), hashWithBigInt(value), `seed ${seed}`);
  }
});
