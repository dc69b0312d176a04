/** When a connection counts as silent, and how a slow link is told from a dead one. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { frame, TestEnd, TestPair } from "../../../tests/support/worlds/muon_v1.ts";
import { TimerWheel } from "../../base/util/timer_wheel.ts";
import type { Connection, Silence } from "../transport.ts";
import * as frames from "./frames.ts";
import { Progress } from "./progress.ts";
import { Reader } from "./reader.ts";
import { PING_RESPONSE_TIMEOUT, SILENCE_BEFORE_PING } from "./silence_watch.ts";

/** A greeted pair whose dialler is watched. The listener's count of messages arrives over no real connection. */
async function watched() {
  const pair = new TestPair();
  await pair.settle();
  const silences: Silence[] = [];
  const watch = pair.dialler.session.watch({
    wheel: new TimerWheel(pair.clock),
    listener: (silence) => silences.push(silence),
    askProgress: () => Promise.resolve(pair.listener.session.received),
  });
  const call = (body?: Uint8Array) => (watch.called(), pair.dialler.call(body));
  /** Lets time pass, and returns the number of messages that the dialler has sent. */
  const pass = async (ms: number, deliver: (end: TestEnd, sent: Uint8Array[]) => unknown = () => {}) => {
    let count = 0;
    for (let left = ms; left > 0; left -= 50) {
      await pair.clock.advance(50);
      const sent = pair.dialler.take();
      count += sent.length;
      await deliver(pair.listener, sent);
    }
    return count;
  };
  const both = async (end: TestEnd, sent: Uint8Array[]) => {
    up(end, sent);
    await pair.settle();
  };
  /** Begins the examination of the first silence. Returns what it has found so far. */
  const examine = () => {
    const state = { finding: "none" };
    void silences[0].compareWith({} as Connection).then(
      (found) => state.finding = found,
      () => state.finding = "ended",
    );
    return state;
  };
  return { pair, watch, silences, call, pass, both, examine };
}

function up(end: TestEnd, sent: Uint8Array[]): void {
  for (const message of sent) end.session.receive(message);
}

test("a call that waits costs two PINGs a second, and a quiet stream or an idle connection none", async () => {
  const { pair, silences, call, pass, both } = await watched();
  call();
  await pair.settle();
  assert.equal(await pass(6_000, both), 6_000 / SILENCE_BEFORE_PING);
  void pair.listener.calls[0].send(new Uint8Array(1));
  await pair.settle();
  assert.equal(await pass(4_000, both), 0);
  pair.listener.calls[0].end();
  await pair.settle();
  assert.deepEqual([await pass(4_000, both), silences], [0, []]);
});

test("the PINGs of a call that takes long become rare, until the next call is made", async () => {
  const { pair, watch, call, pass, both } = await watched();
  call();
  await pair.settle();
  await pass(64_000, both);
  assert.ok(await pass(14_000, both) <= 5);
  call();
  await pass(SILENCE_BEFORE_PING + PING_RESPONSE_TIMEOUT + 50);
  assert.equal(watch.isSilent, true);
});

test("a silence holds no call back, and any message ends it", async () => {
  const { pair, watch, silences, call, pass } = await watched();
  const held: Uint8Array[] = [];
  call();
  await pass(SILENCE_BEFORE_PING + PING_RESPONSE_TIMEOUT - 50, (_, sent) => held.push(...sent));
  assert.equal(watch.isSilent, false);
  await pass(50, (_, sent) => held.push(...sent));
  call();
  assert.deepEqual([watch.isSilent, await pass(500, (_, sent) => held.push(...sent))], [true, 1]);
  up(pair.listener, held);
  await pair.settle();
  assert.deepEqual([watch.isSilent, silences[0].ended.aborted, pair.listener.calls.length], [false, true, 2]);
  await pass(SILENCE_BEFORE_PING + PING_RESPONSE_TIMEOUT);
  assert.equal(silences.length, 2, "the calls still wait, so the next silence is noticed, too");
});

test("a connection from which the node reads nothing is cut off", async () => {
  const { call, pass, examine } = await watched();
  call();
  await pass(SILENCE_BEFORE_PING + PING_RESPONSE_TIMEOUT);
  const found = examine();
  await pass(2 * PING_RESPONSE_TIMEOUT - 50);
  assert.equal(found.finding, "none");
  await pass(PING_RESPONSE_TIMEOUT + 100);
  assert.equal(found.finding, "cut_off");
});

test("a connection is not cut off while a large response crosses a slow link", async () => {
  const { pair, call, pass, examine } = await watched();
  call();
  await pass(SILENCE_BEFORE_PING + PING_RESPONSE_TIMEOUT, up);
  const found = examine();
  await pass(10_000, up);
  assert.equal(found.finding, "none");
  await pair.settle();
  await pass(PING_RESPONSE_TIMEOUT);
  assert.equal(found.finding, "ended");
});

test("a large input gets the time that a slow link needs for it, until the peer has read it", async () => {
  for (const [isRead, time] of [[false, 1_250], [true, 500]]) {
    const { pair, call, pass, examine } = await watched();
    call(new Uint8Array(16_000));
    if (isRead) await pair.settle();
    await pass(SILENCE_BEFORE_PING + PING_RESPONSE_TIMEOUT);
    const found = examine();
    await pass(time - 50);
    assert.equal(found.finding, "none");
    await pass(100);
    assert.equal(found.finding, "cut_off");
  }
});

test("a peer may ask for the progress of only one connection, and gets no answers if it does not read", () => {
  const answers: number[] = [];
  const sender = { congested: false, answerProgress: (messages: number) => answers.push(messages) };
  const searched: string[] = [];
  const progress = new Progress(sender as never, (trace) => (searched.push(trace), { received: 7 }));
  const ask = (byte: number) => progress.read(frames.PROGRESS, new Reader(new Uint8Array(8).fill(byte)));
  for (const byte of [1, 2, 1]) ask(byte);
  sender.congested = true;
  ask(1);
  assert.deepEqual([answers, searched], [[7, 0, 7], ["0101010101010101"]]);
});

test("a malformed PROGRESS ends the connection, and an answer that nobody has asked for does not", async () => {
  const { pair } = await watched();
  pair.listener.session.receive(frame(frames.PROGRESS | frames.ANSWER, 0, Uint8Array.of(3)));
  assert.equal(pair.listener.session.over, false);
  pair.listener.session.receive(frame(frames.PROGRESS, 0, Uint8Array.of(3)));
  assert.equal(pair.listener.session.over, true);
});

test("a call that expires while it waits for HELLO says so", async () => {
  const pair = new TestPair();
  pair.dialler.call();
  const late = pair.dialler.call(undefined, { timeout: 100 });
  pair.dialler.session.wheel.cancel(late.handle as never);
  await pair.clock.advance(100);
  await pair.settle();
  assert.match(late.error.detail, /not sent within 100 ms: the peer has not said HELLO/);
});
