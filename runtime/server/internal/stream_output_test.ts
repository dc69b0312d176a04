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
  await using service = createService(options).handle(Echo);
  await service.start();
  await using mesh = await connect(options);
  const cut = (ends, contentType) => Array.fromAsync(mesh.client("echo").cut(ends, { contentType }));
  for (const contentType of ["application/cbor", "application/json"]) {
    assert.deepEqual(await cut([2, 5, 6], contentType), ["x", "😀y", "😀", "end"]);
  }
  assert.deepEqual(await cut([2]), ["x", "end"]);
});

test("an emoji that is split over the same field of two items arrives whole", async () => {
  const itemsOf = (deltas) =>
    deltas.map((delta) => ({ id: "\ufffd", at: new Date(0), choices: [{ delta }] }));
  @Service("echo")
  class Echo {
    @Method()
    async *cut(ends) {
      const deltas = ends.map((end, index) => "x😀y😀".slice(ends[index - 1], end));
      const items = itemsOf(deltas);
      yield* items;
      assert.deepEqual(items, itemsOf(deltas), "the handler's objects stay as they are");
    }
    @Method()
    async *apart() {
      yield* [{ a: "\ud83d" }, { b: "\ude00" }, { a: "\ud83d" }, { a: "x" }, { a: "\ude00" }];
    }
  }
  const options = { ...inMemory({ isolated: true }), log: SILENT };
  await using service = createService(options).handle(Echo);
  await service.start();
  await using mesh = await connect(options);
  const echo = mesh.client("echo");
  assert.deepEqual(await Array.fromAsync(echo.cut([2, 5, 6])), itemsOf(["x", "😀y", "😀"]));
  const json = await Array.fromAsync(echo.cut([2, 5, 6], { contentType: "application/json" }));
  assert.equal(json.map(({ choices }) => choices[0].delta).join(""), "x😀y😀");
  const apart = [{ a: "" }, { b: "\ufffd" }, { a: "" }, { a: "x" }, { a: "\ufffd" }];
  assert.deepEqual(await Array.fromAsync(echo.apart()), apart);
});
