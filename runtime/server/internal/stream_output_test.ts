import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, createService, Method, Service, SILENT } from "../../../mod.ts";
import { inMemory } from "../../../testing.ts";

test("an emoji that is split over two texts of a stream arrives whole in every encoding", async () => {
  @Service("echo")
  class Echo {
    @Method()
    async *cut(ends) {
      for (const [index, end] of ends.entries()) yield "x😀y😀".slice(ends[index - 1], end);
      yield "end";
    }
  }
  const options = { ...inMemory({ isolated: true }), log: SILENT };
  await using _ = await createService(options).handle(Echo).start();
  await using mesh = await connect(options);
  const cut = (ends, contentType) => Array.fromAsync(mesh.client("echo").cut(ends, { contentType }));
  for (const contentType of ["application/cbor", "application/json"]) {
    assert.deepEqual(await cut([2, 5, 6], contentType), ["x", "😀y", "😀", "end"]);
  }
  assert.deepEqual(await cut([2]), ["x", "end"]);
});
