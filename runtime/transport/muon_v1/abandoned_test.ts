import assert from "node:assert/strict";
import { test } from "node:test";
import { testHead, TestPair } from "../../../tests/support/worlds/muon_v1.ts";
import { MuonError } from "../../base/model/errors.ts";
import { LIMITS } from "../../base/model/policy.ts";
import { EMPTY } from "../../base/util/bytes.ts";
import { Abandoned, MAX_STUCK_METHODS } from "./abandoned.ts";

const ENOUGH = new MuonError("canceled", "enough");

/** Makes and cancels as many calls as a connection has room for. Their handlers do not return. */
async function abandon(pair: TestPair, endpoint: string): Promise<void> {
  await pair.settle();
  for (let i = 0; i < LIMITS.maxStreams; i++) pair.dialler.call(EMPTY, { endpoint }).handle.cancel(ENOUGH);
  await pair.settle();
}

/** Makes a call, and returns whether it has reached its handler. */
async function runs(pair: TestPair, endpoint: string): Promise<boolean> {
  const before = pair.listener.calls.length;
  pair.dialler.call(EMPTY, { endpoint });
  await pair.settle();
  return pair.listener.calls.length > before;
}

test("handlers that outlive their calls make only calls of the same method wait", async () => {
  const pair = new TestPair();
  await abandon(pair, "Feed.Hang");
  assert.equal(await runs(pair, "Feed.Hang"), false);
  assert.equal(await runs(pair, "Feed.Ping"), true);
  pair.listener.calls[0]!.reply(EMPTY);
  assert.equal(pair.listener.calls.at(-1)!.head.endpoint, "Feed.Hang", "the waiting call runs now");
});

test("such handlers are limited over all methods, too", async () => {
  const pair = new TestPair();
  for (let n = 0; n < MAX_STUCK_METHODS; n++) await abandon(pair, `Feed.Hang${n}`);
  assert.equal(pair.listener.session.abandoned, MAX_STUCK_METHODS * LIMITS.maxStreams);
  assert.equal(await runs(pair, "Feed.Ping"), false);
});

test("with a lowered maxStreams, they count for all methods", async () => {
  const pair = new TestPair({ listener: { maxStreams: 2 } });
  await abandon(pair, "Feed.Hang");
  assert.equal(await runs(pair, "Feed.Ping"), false);
});

test("each handler that returns makes room for one more of its method, whatever other methods have", () => {
  const abandoned = new Abandoned(LIMITS.maxStreams);
  const [hang, other] = [testHead({ endpoint: "Feed.Hang" }), testHead({ endpoint: "Feed.Other" })];
  for (const head of [hang, other]) for (let i = 0; i < LIMITS.maxStreams; i++) abandoned.add(head);
  for (const returned of [1, 3, LIMITS.maxStreams]) {
    for (let i = 0; i < returned; i++) abandoned.remove(hang);
    let room = 0;
    for (; !abandoned.blocks(hang, 0); room++) abandoned.add(hang);
    assert.equal(room, returned);
  }
});
