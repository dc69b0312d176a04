/** A lock as a resource: its declaration, readiness and report. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { PlayedStore } from "../../tests/support/fakes/played_store.ts";
import { lock } from "./lock.ts";
import { lockStore } from "./lock_store.ts";

const nightly = lock("nightly");

describe("a declared lock", () => {
  test("takes a ttl from 100 ms to a day", () => {
    for (const ttl of [100, 86_400_000]) assert.equal(lock("a", { ttl }).name, "lock a");
    for (const ttl of [99, 86_400_001, NaN, "1000", null]) {
      assert.throws(() => lock("a", { ttl }), RangeError);
    }
  });

  test("is not ready in a store that may drop it", async () => {
    const { mesh } = await new PlayedStore({ evicts: true }).process();
    for (const resource of [nightly, lockStore]) {
      await assert.rejects(async () => await resource.ready(mesh.use(resource)), /locks/i);
    }
  });

  test("says which process holds it, and since when", async () => {
    const store = new PlayedStore();
    const { mesh, options } = await store.process();
    const { token } = await mesh.use(nightly).try();
    const node = `${options.system.platform.hostname}:1`;
    const since = store.clock.wall();
    await store.clock.advance(6_000);
    assert.deepEqual(store.read("muon.locks/nightly"), { node, since, ttl: 15_000 });
    assert.deepEqual(await mesh.use(nightly).holder(), { node, since, token });
    assert.deepEqual(await nightly.report(mesh.use(nightly)), [{
      name: "holder",
      value: node,
      note: "since 2023-11-14T22:13:20.000Z",
    }]);
  });

  test("reports ten holders, and whether there are more", async () => {
    const opened = (await new PlayedStore().process()).mesh.use(nightly);
    for (let key = 0; key < 10; key++) await opened.for(`${key}`).try();
    const ten = await nightly.report(opened);
    assert.equal(ten.length, 10);
    for (const key of ["a", "b"]) await opened.for(key).try();
    assert.deepEqual(await nightly.report(opened), [...ten, { name: "more holders", value: "not shown" }]);
  });

  test("appears in the trace of a call without its key, which may be a secret", async () => {
    const { mesh } = await new PlayedStore().process();
    const spans = [];
    function child({ endpoint }) {
      spans.push(endpoint);
      return { end() {} };
    }
    const call = { metadata: new Map(), remaining: () => 1_000, span: { child } };
    await nightly.bind(mesh.use(nightly), call).for("ann@example.com").try();
    assert.deepEqual(spans, ["lock nightly"]);
  });

  test("asks nothing of the store after its mesh has closed", async () => {
    const { mesh, commits } = await new PlayedStore().process();
    const opened = mesh.use(nightly);
    await mesh[Symbol.asyncDispose]();
    await assert.rejects(opened.try(), { status: "canceled", message: /The lock nightly is closed/ });
    assert.deepEqual(commits, []);
  });
});
