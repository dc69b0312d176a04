import assert from "node:assert/strict";
import { test } from "node:test";
import { EngineError } from "../../../runtime/base/system/server_errors.ts";
import { SharedChangeFeeds } from "./feeds.ts";

/** Feeds of a server that denies some prefixes. `send` resolves when all feeds have passed the changes on. */
function world(denied = []) {
  const open = new Map();
  const feeds = new SharedChangeFeeds(async function* (prefix, signal) {
    if (denied.includes(prefix)) throw new EngineError("denied", "no", { engine: "X", servers: "x" });
    const { readable, writable } = new TransformStream();
    const writer = writable.getWriter();
    open.set(prefix, writer);
    signal.addEventListener("abort", () => open.delete(prefix));
    yield [];
    yield* readable;
  });
  const join = (prefix, signal = new AbortController().signal) => feeds.join(prefix, { wake() {}, signal });
  async function send(...changes) {
    for (const writer of open.values()) for (const batch of [changes, []]) await writer.write(batch);
  }
  return { feeds, open, join, send };
}

test("any number of watches need 33 feeds, and each gets the last change of its own keys", async () => {
  const { open, join, send } = world();
  const shares = [];
  for (let n = 0; n < 300; n++) shares.push(await join(`bucket${n % 100}/key${n}.`));
  assert.equal(open.size, 33);
  const changes = ["a", "b", "a"].map((key, n) => ({ key: `bucket99/key299.${key}`, n }));
  await send(...changes);
  assert.deepEqual(shares.at(-1).take(), changes.slice(1));
  assert.deepEqual(shares.flatMap((share) => share.take()), []);
});

test("an account that may not read a whole bucket gets a feed for its keys", async () => {
  const { open, join } = world(["a/", "a/secret"]);
  for (let n = 0; n < 10; n++) await join(`a/${n}`);
  assert.equal(open.size, 10);
  await assert.rejects(join("a/secret"), { failure: "denied" });
});

test("a feed ends with its last watch, and an interruption reaches all its watches", async () => {
  const { open, join } = world();
  const [one, two] = [new AbortController(), new AbortController()];
  await Promise.all([join("a/", one.signal), join("a/b", two.signal)]);
  one.abort();
  assert.deepEqual([...open.keys()], ["a/"]);
  two.abort();
  assert.equal(open.size, 0);
  const shares = [await join("a/"), await join("a/")];
  shares[0].interrupt();
  assert.equal(shares[1].take(), undefined);
  assert.deepEqual((await join("a/")).take(), []);
});

test("a change wakes only the watches of its key, and a watch that has left is not counted", async () => {
  const { feeds, send } = world();
  const woken = [];
  const [leaving, staying] = [new AbortController(), new AbortController()];
  for (const [prefix, { signal }] of [["a/", staying], ["a/b", leaving], ["a/c", staying]]) {
    await feeds.join(prefix, { wake: () => woken.push(prefix), signal });
  }
  await send({ key: "a/b" });
  assert.deepEqual([woken.splice(0), feeds.watches], [["a/", "a/b"], 3]);
  leaving.abort();
  await send({ key: "a/b" });
  assert.deepEqual([woken, feeds.watches], [["a/"], 2]);
});

test("a feed that fails after it was ready interrupts its watches, each time", async () => {
  const { feeds, open } = world();
  for (let round = 0; round < 2; round++) {
    const { promise: woken, resolve: wake } = Promise.withResolvers();
    const subscription = await feeds.join("a/", { wake, signal: new AbortController().signal });
    await open.get("a/").abort(new Error("lost"));
    await woken;
    assert.deepEqual([subscription.take(), feeds.watches], [undefined, 0]);
  }
});
