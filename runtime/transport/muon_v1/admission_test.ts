import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "../../base/model/errors.ts";
import { TestPair } from "../../../tests/support/worlds/muon_v1.ts";
import { Admission, OVERTAKING_MESSAGES } from "./admission.ts";

/** The receiver has room for one message of this size. */
const SIZE = 600;

/** Lets messages with the numbers from 0 enter. `started` lists those that may be sent. */
function enter(count: number) {
  const admission = new Admission();
  admission.open(1_000);
  const started: number[] = [];
  const messages = [];
  const add = () => {
    const number = messages.length;
    messages.push({ admitted: () => started.push(number) });
    if (admission.enter(messages[number], SIZE)) started.push(number);
  };
  const leave = (number: number, isLate = false) => admission.leave(messages[number], SIZE, isLate);
  const finish = (times: number, isLate = false) => {
    for (let i = 0; i < times; i++) leave(started.at(-1), isLate);
  };
  for (let i = 0; i < count; i++) add();
  return { started, add, leave, finish };
}

const downFrom = (first: number, length: number) => Array.from({ length }, (_, n) => first - n);

test("messages start in their order, also if one is dropped before its deadline", () => {
  const { started, leave, finish } = enter(5);
  leave(1);
  finish(3);
  assert.deepEqual(started, [0, 2, 3, 4]);
});

test("after the oldest waiting message was too late, the newest go first for a while", () => {
  const { started, leave, finish } = enter(20);
  leave(1, true);
  finish(OVERTAKING_MESSAGES.each + 2);
  assert.deepEqual(started, [0, ...downFrom(19, OVERTAKING_MESSAGES.each), 2, 3]);
});

test("so they do after a message that had waited was too late while it was sent", () => {
  const { started, finish } = enter(20);
  finish(1, true);
  assert.deepEqual(started, [0, 1], "the first message has not waited");
  finish(1, true);
  assert.deepEqual(started, [0, 1, 19]);
});

test("newer messages that are too late do not keep the oldest message waiting", () => {
  const { started, leave, finish } = enter(30);
  leave(1, true);
  leave(5, true);
  finish(OVERTAKING_MESSAGES.each + 1, true);
  assert.deepEqual(started, [0, ...downFrom(29, OVERTAKING_MESSAGES.each), 2]);
});

test("a limited number of messages passes the oldest, however many were too late", () => {
  const { started, leave, finish } = enter(500);
  for (let number = 1; number < 100; number++) leave(number, true);
  finish(OVERTAKING_MESSAGES.most + 1);
  assert.deepEqual(started, [0, ...downFrom(499, OVERTAKING_MESSAGES.most), 100]);
});

test("the order holds again once no message waits", () => {
  const { started, add, leave, finish } = enter(2);
  leave(1, true);
  add();
  add();
  finish(2);
  assert.deepEqual(started, [0, 2, 3]);
});

for (const [status, order] of [["deadline_exceeded", [0, 4, 3, 2]], ["canceled", [0, 2, 3, 4]]]) {
  test(`large inputs arrive in the order ${order} after the second call has ended with ${status}`, async () => {
    const limits = { maxMessage: 200_000, reassembly: 400_000, highWater: 20_000 };
    const pair = new TestPair({ listener: limits, dialler: limits });
    await pair.settle();
    const { session, wire } = pair.dialler;
    const calls = [0, 1, 2, 3, 4].map((number) => pair.dialler.call(new Uint8Array(190_000).fill(number)));
    // One turn of sending, in which each input asks for room.
    session.sender.flush();
    wire.buffered = 30_000;
    calls[1].handle.cancel(new MuonError(status, "over"));
    wire.buffered = 0;
    session.drained();
    await pair.settle();
    assert.deepEqual(pair.listener.calls.map(({ body }) => body[0]), order);
  });
}
