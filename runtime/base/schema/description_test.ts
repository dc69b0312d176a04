import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { seeded } from "../system/random.ts";
import { describeEndpoint, describeSchemas, jsonHash, schemaHash, sharedInputSchema } from "./description.ts";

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

test("a record has the hash that a client computes from the whole description", () => {
  const user = z.object({ id: z.string() });
  const schemas = [
    undefined,
    user,
    user.optional(),
    user.default({ id: "1" }),
    z.void(),
    z.object({ at: z.date() }),
  ];
  for (const input of schemas) {
    for (const output of schemas) {
      for (const errors of [undefined, { Gone: { status: "not_found", data: output } }]) {
        const endpoint = { name: "Users.Get", input, output, errors };
        assert.equal(schemaHash(describeSchemas(endpoint)), schemaHash(describeEndpoint(endpoint)));
      }
    }
  }
});

test("an input is converted once, unless its JSON Schema can change during the start", () => {
  const constant = z.object({ id: z.string() });
  assert.equal(sharedInputSchema(constant), sharedInputSchema(constant));

  let settings;
  const withDefault = z.object({ limit: z.number().default(() => settings.limit) });
  const jsonSchema = { input: () => ({ maximum: settings.limit }) };
  const ofOwnLibrary = { "~standard": { vendor: "own", jsonSchema } };
  assert.deepEqual(sharedInputSchema(withDefault).schema, {});
  for (const limit of [10, 20]) {
    settings = { limit };
    assert.equal(sharedInputSchema(withDefault).schema.properties.limit.default, limit);
    assert.equal(sharedInputSchema(ofOwnLibrary).schema.maximum, limit);
  }
});
