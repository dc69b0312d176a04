import assert from "node:assert/strict";
import { test } from "node:test";
import { below, seeded } from "../system/random.ts";
import { envelope, EnvelopeReader } from "../../transport/http/envelope.ts";
import { readSized } from "./body.ts";

/** Small chunks share one large buffer, so a reader that keeps such a chunk gets wrong bytes. */
function chunked(bytes, random) {
  const shared = new Uint8Array(65_536);
  let at = 0;
  return new ReadableStream({
    pull(controller) {
      if (at >= bytes.length) return controller.close();
      const isLarge = below(random, 20) === 0;
      const chunk = bytes.slice(at, at += below(random, isLarge ? 10_000 : 50));
      shared.set(chunk);
      controller.enqueue(isLarge ? chunk : shared.subarray(0, chunk.length));
    },
  }, { highWaterMark: 0 });
}

test("a body and an envelope keep no small chunk, and their buffer has only their bytes", async () => {
  for (let seed = 1; seed <= 40; seed++) {
    const random = seeded(seed);
    const sent = Uint8Array.from({ length: below(random, seed ** 3) }, () => below(random, 256));
    const limits = { limit: sent.length, maxMessage: sent.length, what: "input", endFlag: 2 };
    const body = await readSized({ body: chunked(sent, random) }, null, limits);
    const message = await new EnvelopeReader(chunked(envelope(sent), random), limits).next();
    for (const { buffer } of [body, message.body]) {
      assert.deepEqual(new Uint8Array(buffer), sent, `seed ${seed}`);
    }
  }
});
