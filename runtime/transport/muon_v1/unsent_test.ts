import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { MuonError } from "../../base/model/errors.ts";
import { lend, takeBuffer } from "../../base/util/message_buffer.ts";
import { hex, TestPair } from "../../../tests/support/worlds/muon_v1.ts";
import type { wireOptions } from "./limits.ts";

const large = new Uint8Array(100_000);

/** A listener that keeps about `unsent` bytes for a dialler that takes 16 KiB of each answer and then reads no more. */
async function slow(unsent: number, limits: Parameters<typeof wireOptions>[0] = {}): Promise<TestPair> {
  const pair = new TestPair({ dialler: { window: 16_384 }, listener: { unsent, ...limits } });
  await pair.settle();
  return pair;
}

function outcome(promise: Promise<unknown>): Promise<unknown> {
  return promise.then(() => "done", (error) => error);
}

describe("bytes that wait to be sent", () => {
  test("are limited over all responses: one more ends its call, and new calls wait", async () => {
    const pair = await slow(200_000);
    const calls = [0, 1, 2, 3].map(() => pair.dialler.call());
    await pair.settle();
    const { session, wire } = pair.listener;
    // The socket takes nothing.
    wire.buffered = 1_000_000;
    for (const call of pair.listener.calls) call.reply(large);
    assert.equal(session.sender.unsent, 2 * 100_064);
    assert.equal(session.sender.full, true);
    const next = pair.dialler.call(large);
    await pair.settle();
    assert.deepEqual(
      [...calls, next].map(({ error }) => error && [error.status, error.notProcessed]),
      [undefined, undefined, ["resource_exhausted", false], ["resource_exhausted", false], undefined],
    );
    assert.match(calls[2]!.error!.detail, /200128 bytes wait on the connection .* \(limit unsent 200000\)/);
    assert.equal(pair.listener.calls.length, 4, "its handler was not called");
    assert.equal(session.holdings.bytes, 100_000, "its input counts as held");
    wire.buffered = 0;
    session.drained();
    await pair.settle();
    assert.deepEqual(calls.slice(0, 2).map(({ body }) => body!.length), [100_000, 100_000]);
    assert.equal(session.sender.unsent, 0);
    assert.equal(session.holdings.bytes, 0);
    pair.listener.calls[4]!.reply(large);
    await pair.settle();
    assert.equal(next.body!.length, 100_000);
  });

  test("an input is refused if the connection's limit of waiting bytes is reached", async () => {
    const pair = await slow(100_000, { held: 250_000 });
    const first = pair.dialler.call();
    await pair.settle();
    pair.listener.wire.buffered = 1_000_000;
    pair.listener.calls[0]!.reply(large);
    const calls = [0, 1, 2].map(() => pair.dialler.call(large));
    await pair.settle();
    assert.deepEqual(calls.map(({ error }) => error && [error.status, error.notProcessed]), [
      undefined,
      undefined,
      ["resource_exhausted", true],
    ]);
    pair.listener.session.close();
    await pair.settle();
    assert.deepEqual(calls.map(({ error }) => error?.notProcessed), [true, true, true]);
    assert.equal(pair.listener.session.holdings.bytes, 0);
    assert.equal(pair.listener.calls.length, 1);
    void first;
  });

  test("a lent body is returned when its last part is written, but not if its call ends before", async () => {
    const pair = await slow(10_000_000);
    const calls = [0, 1].map(() => pair.dialler.call());
    await pair.settle();
    const [long, gone] = pair.listener.calls;
    pair.listener.wire.buffered = 1_000_000;
    const message = () => lend(takeBuffer(100_000).fill(7));
    const first = message();
    long!.reply(first);
    assert.ok(takeBuffer(100_000).buffer !== first.buffer, "it still waits");
    const second = message();
    gone!.reply(second);
    await pair.settle();
    calls[1]!.handle.cancel(new MuonError("canceled", "enough"));
    await pair.settle();
    assert.ok(takeBuffer(100_000).buffer !== second.buffer);
    pair.listener.wire.buffered = 0;
    pair.listener.session.drained();
    await pair.settle();
    assert.deepEqual(calls[0]!.body, new Uint8Array(100_000).fill(7));

    const third = message();
    const call = pair.dialler.call();
    await pair.settle();
    pair.listener.wire.buffered = 1_000_000;
    pair.listener.calls.at(-1)!.reply(third);
    pair.listener.wire.buffered = 0;
    pair.listener.session.drained();
    await pair.settle();
    assert.equal(call.body!.length, 100_000);
    assert.ok(takeBuffer(100_000).buffer === third.buffer);
  });

  test("unsent bytes are freed with their call, however it ends", async () => {
    const pair = await slow(10_000_000);
    const { session, wire } = pair.listener;
    const calls = [0, 1, 2, 3].map(() => pair.dialler.call(hex("01"), { timeout: 1_000 }));
    await pair.settle();
    wire.buffered = 1_000_000;
    const [canceled, late, streamed] = pair.listener.calls;
    canceled!.reply(large);
    void streamed!.send(large);
    void streamed!.send(large);
    late!.reply(large);
    assert.equal(session.sender.unsent, 4 * 100_064);
    calls[0]!.handle.cancel(new MuonError("canceled", "enough"));
    await pair.settle();
    assert.equal(session.sender.unsent, 3 * 100_064);
    await pair.clock.advance(1_000);
    await pair.settle();
    assert.equal(session.sender.unsent, 0, "callers whose time is over say so");
    void streamed!.send(large);
    pair.listener.calls[3]!.reply(large);
    assert.equal(session.sender.unsent, 0);
    session.lost(1006, "");
    assert.equal(session.sender.unsent, 0);
  });

  test("are freed when the connection is lost", async () => {
    const pair = await slow(10_000_000);
    pair.dialler.call();
    const exchange = pair.dialler.open();
    void exchange.send(large);
    await pair.settle();
    pair.listener.wire.buffered = 1_000_000;
    pair.listener.calls[0]!.reply(large);
    void exchange.send(new Uint8Array(3_000_000));
    assert.ok(pair.dialler.session.sender.unsent >= 3_000_000);
    pair.dialler.session.lost(1006, "");
    pair.listener.session.lost(1006, "");
    assert.deepEqual(
      [pair.dialler.session.sender.unsent, pair.listener.session.sender.unsent],
      [0, 0],
    );
  });

  test("a stream whose writer ignores backpressure is ended, and its unsent bytes are freed", async () => {
    const pair = await slow(50_000);
    const stream = pair.dialler.open();
    const other = pair.dialler.open();
    await pair.settle();
    const [writer, reader] = pair.listener.calls;
    let error: unknown;
    for (let i = 0; i < 1_000 && error === undefined; i++) {
      void writer!.send(new Uint8Array(1_000))?.catch((thrown) => error = thrown);
      if (i % 10 === 9) await pair.settle();
      assert.ok(pair.listener.session.sender.unsent < 60_000);
    }
    assert.match((error as MuonError).detail, /bytes wait on the connection .* \(limit unsent 50000\)/);
    assert.equal(pair.listener.session.sender.unsent, 0);
    assert.equal((await outcome(stream.trailer) as MuonError).status, "resource_exhausted");
    writer!.end();
    assert.equal(pair.listener.session.abandoned, 0);
    reader!.reply(hex("01"));
    await pair.settle();
    assert.equal(await outcome(other.trailer), "done");

    const back = new TestPair({ dialler: { unsent: 50_000 }, listener: { window: 16_384 } });
    await back.settle();
    const inputs = back.dialler.open();
    for (let i = 0; i < 100; i++) void inputs.send(new Uint8Array(1_000))?.catch(() => {});
    assert.equal((await outcome(inputs.trailer) as MuonError).status, "resource_exhausted");
    assert.deepEqual([back.dialler.session.sender.unsent, back.dialler.session.inflight], [0, 0]);
  });

  test("refuse a large input before anything of it is sent, and no small one", async () => {
    const pair = new TestPair({ dialler: { unsent: 50_000 } });
    await pair.settle();
    pair.dialler.wire.buffered = 1_000_000;
    const calls = [large, large, hex("01")].map((body) => pair.dialler.call(body));
    await pair.settle();
    assert.deepEqual(
      calls.map(({ error }) => error && [error.status, error.notProcessed]),
      [undefined, ["resource_exhausted", true], undefined],
    );
    assert.match(calls[1]!.error!.detail, /100064 bytes wait on the connection .* \(limit unsent 50000\)/);
    assert.equal(pair.listener.calls.length, 1);
  });

  test("no unsent bytes remain if a call is answered before its whole input was sent", () => {
    const pair = new TestPair({ listener: { window: 16_384, maxMessage: 200_000 } });
    const call = pair.dialler.call(new Uint8Array(190_000));
    pair.dialler.take();
    // HELLO, and a REPLY to call 1.
    pair.dialler.session.receive(hex("0100000100"));
    pair.dialler.session.receive(hex("0400000201ff"));
    assert.deepEqual(call.body, hex("ff"));
    assert.equal(pair.dialler.session.sender.unsent, 0);
  });
});
