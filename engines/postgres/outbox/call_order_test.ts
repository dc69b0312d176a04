import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { CallOrder } from "./call_order.ts";

function calls() {
  const order = new CallOrder();
  const done = [];
  function call(transaction, name) {
    const ready = Promise.withResolvers();
    order.inTurn(transaction, ready.promise).catch((error) => error.message).then((result) =>
      done.push(result)
    );
    return {
      succeed: () => (ready.resolve(name), setImmediate()),
      fail: () => (ready.reject(new Error(`${name} failed`)), setImmediate()),
    };
  }
  return { call, done };
}

test("a call waits for the second call of its transaction, also after the first has had its turn", async () => {
  const { call, done } = calls();
  const [first, second] = [call("1", "first"), call("1", "second")];
  await first.succeed();
  await call("1", "third").succeed();
  assert.deepEqual(done, ["first"]);
  await second.succeed();
  assert.deepEqual(done, ["first", "second", "third"]);
});

test("a call that fails keeps its place, and fails only the calls that wait behind it", async () => {
  const { call, done } = calls();
  const first = call("1", "first");
  await call("1", "second").fail();
  await call("1", "third").succeed();
  assert.deepEqual(done, []);
  await first.succeed();
  await call("1", "fourth").succeed();
  assert.deepEqual(done, ["first", "second failed", "second failed", "fourth"]);
});

test("a call does not wait for another transaction", async () => {
  const { call, done } = calls();
  call("1", "waits for a lock");
  await call("2", "has the lock").succeed();
  assert.deepEqual(done, ["has the lock"]);
});
