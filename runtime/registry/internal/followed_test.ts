import assert from "node:assert/strict";
import { test } from "node:test";
import { greeter } from "../../../testing/conformance/registry.ts";
import { watching } from "../../../testing/conformance/registry_watching.ts";
import { createVirtualSystem } from "../../../testing.ts";
import { untilAborted } from "../../base/util/async.ts";
import { createFollowedRegistry } from "./followed.ts";

/** A registry whose backend says what is asked of it, and fails for the services in `failing`. */
function setUp(options = {}) {
  const { clock } = createVirtualSystem();
  const [followed, read, failing] = [new Set(), [], new Set()];
  const recordsOf = (name) => {
    if (failing.has(name)) throw new Error("away");
    return [{ ...greeter("1", "a"), name }];
  };
  const registry = createFollowedRegistry({
    name: "test",
    writer: "it is a test",
    read: (name) => {
      read.push(name);
      return Promise.resolve(name).then(recordsOf);
    },
    async follow(name, { signal, report }) {
      report(recordsOf(name));
      followed.add(name);
      await untilAborted(new Promise(() => {}), signal).finally(() => followed.delete(name));
    },
  }, { clock, ...options });
  const watch = (service) => watching({ advance: (ms) => clock.advance(ms) }, registry, service);
  return { clock, registry, followed, read, failing, watch };
}

test("a service is followed until its last watch has ended, and those beyond the limit are polled", async () => {
  const { clock, followed, read, watch } = setUp({ maxFollowed: 1 });
  const [first, second] = [watch("a"), watch("a")];
  await using _ = watch("b");
  await clock.advance(2_500);
  assert.deepEqual([[...followed], read], [["a"], ["b", "b", "b"]]);
  await first[Symbol.asyncDispose]();
  await clock.advance(1_000);
  assert.deepEqual([...followed], ["a"]);
  await second[Symbol.asyncDispose]();
  await clock.advance(1_000);
  assert.deepEqual([...followed], ["b"]);
});

test("a process polls until it stays", async () => {
  let stays = false;
  const { clock, followed, watch } = setUp({ stays: () => stays });
  await using _ = watch("a");
  await clock.advance(2_000);
  assert.equal(followed.size, 0);
  stays = true;
  await clock.advance(1_000);
  assert.equal(followed.size, 1);
});

test("a service that fails keeps its nodes, harms no other, and gets a sync when it is back", async () => {
  const { clock, registry, failing, watch } = setUp({ stays: () => false });
  await using a = watch("a");
  await clock.advance(500);
  failing.add("a");
  await using b = watch("b");
  await clock.advance(3_000);
  assert.deepEqual([a.records.length, b.records.length, registry.away], [1, 1, 2_500]);
  failing.clear();
  await clock.advance(1_000);
  assert.deepEqual([a.events.map(({ type }) => type), registry.away], [["sync", "sync"], 0]);
});

test("a watch fails if its first read does, and the next one tries again", async () => {
  const { registry, failing, watch } = setUp();
  failing.add("a");
  await assert.rejects(registry.watch({ service: "a" })[Symbol.asyncIterator]().next(), /away/);
  failing.clear();
  await using again = watch("a");
  await again.until(() => again.records.length === 1);
});
