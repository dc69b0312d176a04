/**
 * Protobuf messages in a bucket.
 *
 * @module
 */

import assert from "node:assert/strict";
import { create } from "@bufbuild/protobuf";
import { ItemSchema } from "../../fixtures/proto/shop_pb.ts";
import type { Part } from "./part.ts";
import { connectAsTool } from "./store_parts.ts";

const ITEM = create(ItemSchema, {
  id: 5n,
  image: Uint8Array.of(0, 251, 255),
  added: { seconds: 1_800_000_000n, nanos: 1 },
  parts: [{ id: 2n ** 63n - 1n }, { id: -(2n ** 53n) - 1n }],
  offers: { none: { euros: NaN }, high: { euros: Infinity }, low: { euros: -Infinity } },
});

/** A message with the values that JSON lacks: bytes, small and large 64-bit integers, and numbers that are not finite. */
export const MESSAGES: Part = {
  since: "00c1d0e5",
  async write(muon, options) {
    await using mesh = await connectAsTool(muon, options);
    await mesh.use(muon.kv("items", muon.message(ItemSchema))).set("tea", ITEM);
    return {};
  },
  async check(muon, options) {
    await using mesh = await muon.connect(options);
    assert.deepEqual(await mesh.use(muon.kv("items", muon.message(ItemSchema))).get("tea"), ITEM);
  },
};
