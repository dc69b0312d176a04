/** Credit, batches and the order in which messages are sent. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { MuonError } from "../../base/model/errors.ts";
import { Metadata } from "../../base/model/metadata.ts";
import * as frames from "./frames.ts";
import { FLOOR } from "./limits.ts";
import { Explainer } from "../../../tests/support/explain_muon_v1.ts";
import {
  all,
  count,
  frame,
  greeted,
  HEAD,
  hex,
  TestEnd,
  TestPair,
  toHex,
} from "../../../tests/support/worlds/muon_v1.ts";

describe("credit", () => {
  const item = new Uint8Array(1_000);
  const cost = item.length + 64;

  /** Sends until there is backpressure. */
  function fill(
    send: (body: Uint8Array) => Promise<void> | undefined,
  ): { sent: number; wait: Promise<void> } {
    for (let sent = 1; sent < 100_000; sent++) {
      const wait = send(item);
      if (wait !== undefined) return { sent, wait };
    }
    throw new Error("never told to wait");
  }

  test("a slow reader stops its writer and nothing else", async () => {
    const pair = new TestPair({ dialler: { window: 65_536 } });
    const slow = pair.dialler.open();
    await pair.settle();
    const writer = pair.listener.calls[0]!;
    const { sent, wait } = fill((body) => writer.send(body));
    assert.equal(sent, Math.ceil(65_536 / cost));
    let resumed = false;
    wait.then(() => resumed = true);
    await pair.settle();
    assert.ok(pair.dialler.session.holdings.bytes <= 65_536);
    // Another stream and a call go on.
    const other = pair.dialler.call(hex("01"));
    await pair.settle();
    pair.listener.calls[1]!.reply(hex("02"));
    await pair.settle();
    assert.deepEqual(other.body, hex("02"));
    assert.equal(resumed, false);
    // Half a window is read: there is credit again.
    const reader = slow.messages[Symbol.asyncIterator]();
    for (let i = 0; i < Math.ceil(32_768 / cost); i++) await reader.next();
    await pair.settle();
    assert.equal(resumed, true);
    assert.equal(writer.send(item), undefined);
    await reader.return!();
    await pair.settle();
    assert.equal(pair.dialler.session.holdings.bytes, 0);
  });

  test("a writer that does not wait loses nothing", async () => {
    const pair = new TestPair({ listener: { window: 16_384 } });
    const exchange = pair.dialler.open();
    await pair.settle();
    for (let i = 0; i < 300; i++) exchange.send(new Uint8Array(500).fill(i));
    exchange.end();
    const read = all(pair.listener.calls[0]!.messages);
    await pair.settle();
    const items = await read;
    assert.deepEqual(items.map((bytes) => bytes[0]), items.map((_, i) => i & 255));
    assert.equal(items.length, 300);
  });

  test("a message far larger than the window arrives, and empty ones are not free", async () => {
    const pair = new TestPair({ dialler: { window: 16_384 }, listener: { window: 16_384 } });
    const body = new Uint8Array(1_000_000).map((_, i) => i % 251);
    const call = pair.dialler.call(body);
    await pair.settle();
    assert.deepEqual(pair.listener.calls[0]!.body, body);
    pair.listener.calls[0]!.reply(body, Metadata.from({ "x-t": "1" }));
    assert.equal(pair.listener.session.serving, 1, "the answer is not out yet");
    await pair.settle();
    assert.deepEqual(call.body, body);
    assert.equal(call.trailer!.get("x-t"), "1");
    assert.equal(pair.listener.session.serving + pair.listener.session.holdings.bytes, 0);
    assert.equal(pair.dialler.session.holdings.bytes, 0);

    const exchange = pair.dialler.open();
    let empty = 0;
    while (exchange.send(new Uint8Array(0)) === undefined) empty++;
    assert.equal(empty + 1, 16_384 / 64);
  });

  test("a large message after unread ones gets credit once those are read", async () => {
    const pair = new TestPair({ listener: { window: 16_384 } });
    const exchange = pair.dialler.open();
    await pair.settle();
    exchange.send(hex("01"));
    exchange.send(new Uint8Array(200_000).fill(2));
    exchange.end();
    await pair.settle();
    assert.ok(pair.listener.session.holdings.bytes <= 2 * 16_384, "a slow reader holds about a window");
    const items = all(pair.listener.calls[0]!.messages);
    await pair.settle();
    assert.deepEqual((await items).map((bytes) => bytes.length), [1, 200_000]);
  });

  test("a peer that sends beyond its credit loses that call, and no other", async () => {
    const { end } = await greeted({ window: 16_384 });
    end.session.receive(frame(frames.CALL | frames.STREAM, 1, HEAD));
    end.session.receive(frame(frames.CALL | frames.STREAM, 3, HEAD));
    for (let i = 0; i < 4; i++) end.session.receive(frame(frames.DATA, 1, new Uint8Array(10_000)));
    assert.equal(end.calls[0]!.over, true);
    assert.match(end.calls[0]!.signal.reason.message, /beyond its credit of 16384 bytes/);
    assert.equal(end.calls[1]!.over, false);
    assert.equal(end.session.over, false);
    assert.equal(end.session.holdings.bytes, 0);
  });

  test("items that arrive after their reader has left are not kept in memory", async () => {
    const pair = new TestPair();
    const exchange = pair.dialler.open();
    await pair.settle();
    exchange.send(hex("01"));
    await pair.settle();
    const [call] = pair.listener.calls;
    for await (const _ of call!.messages) break;
    for (let i = 0; i < 10; i++) exchange.send(item);
    await pair.settle();
    assert.equal(pair.listener.session.holdings.bytes, 0);
    call!.reply(hex("02"));
    await pair.settle();
    assert.deepEqual(await all(exchange.messages), [[2]]);
    assert.equal(pair.listener.session.holdings.bytes, 0);
  });

  test("the unread bytes of all streams together are limited", async () => {
    const { end } = await greeted({ held: 30_000 });
    for (const id of [1, 3]) {
      end.session.receive(frame(frames.CALL | frames.STREAM, id, HEAD));
      end.session.receive(frame(frames.DATA, id, new Uint8Array(16_000)));
    }
    assert.deepEqual(end.calls.map((call) => call.over), [false, true]);
    assert.match(
      end.calls[1]!.signal.reason.message,
      /holds 16000 bytes that are not read, and may not hold 16000 more \(limit held 30000\)/,
    );
  });

  test("calls with too many incomplete large messages are refused, and memory stays bounded", async () => {
    const { end } = await greeted({ maxMessage: 50_000, reassembly: 100_000 });
    for (let id = 1; id <= 41; id += 2) {
      end.session.receive(frame(frames.CALL | frames.MORE, id, HEAD + toHex(new Uint8Array(10_000))));
      assert.ok(end.session.holdings.bytes <= 100_000);
    }
    assert.equal(end.calls.length, 0);
    assert.equal(end.session.serving, 10);
    const refused = end.take().flatMap((message) => new Explainer().explain(message))
      .filter((line) => line.startsWith("ERROR"));
    assert.equal(refused.length, 11);
    assert.match(refused[0]!, /NOT_RUN resource_exhausted .* 100000 bytes of messages that are not whole/);
  });

  test("any number of large messages at once get through, both ways, in calls and in streams, beside slow readers", async () => {
    const limits = { maxMessage: 200_000, reassembly: 400_000, window: FLOOR, slice: FLOOR };
    const pair = new TestPair({ dialler: limits, listener: limits });
    await pair.settle();
    const large = new Uint8Array(190_000).fill(7);
    const slow = Array.from({ length: 20 }, () => pair.dialler.open());
    await pair.settle();
    const readers = pair.listener.calls.splice(0);
    for (const exchange of slow) for (let i = 0; i < 3; i++) void exchange.send(large);
    for (const call of readers) for (let i = 0; i < 3; i++) void call.send(large);
    await pair.settle();
    const calls = Array.from({ length: 50 }, () => pair.dialler.call(large));
    const streams = Array.from({ length: 10 }, () => pair.dialler.open());
    for (const exchange of streams) {
      for (let i = 0; i < 3; i++) void exchange.send(large);
      exchange.end();
    }
    await pair.settle();
    assert.equal(pair.listener.calls.length, 60);
    const read: Promise<number>[] = [];
    for (const call of pair.listener.calls) {
      if (call.body !== undefined) call.reply(large);
      else {
        read.push(
          count(call.messages).then((items) => {
            call.reply(large);
            return items;
          }),
        );
      }
    }
    await pair.settle();
    assert.deepEqual(calls.map(({ error, body }) => error ?? body!.length), calls.map(() => large.length));
    assert.deepEqual(await Promise.all(read), streams.map(() => 3));
    // The slow ones come to it at last.
    const inputs = readers.map(({ messages }) => count(messages));
    for (const exchange of slow) exchange.end();
    await pair.settle();
    for (const call of readers) call.end();
    const outputs = slow.map(({ messages }) => count(messages));
    await pair.settle();
    assert.deepEqual(new Set(await Promise.all([...inputs, ...outputs])), new Set([3]));
    const { dialler, listener } = pair;
    assert.deepEqual([dialler.session.holdings.bytes, listener.session.holdings.bytes], [0, 0]);
    assert.deepEqual([dialler.session.sender.unsent, listener.session.sender.unsent], [0, 0]);
  });

  test("a large message that is given up makes room for those that wait", async () => {
    const limits = { maxMessage: 200_000, reassembly: 400_000, highWater: 20_000 };
    const pair = new TestPair({ listener: limits, dialler: limits });
    await pair.settle();
    pair.dialler.wire.buffered = 30_000;
    const calls = Array.from({ length: 10 }, () => pair.dialler.call(new Uint8Array(190_000)));
    const { session, wire } = pair.dialler;
    for (let i = 0; i < 9; i++) {
      wire.buffered = 0;
      session.drained();
      wire.buffered = 30_000;
      calls[i]!.handle.cancel(new MuonError("canceled", "enough"));
    }
    wire.buffered = 0;
    session.drained();
    await pair.settle();
    assert.deepEqual(pair.listener.calls.map(({ body }) => body!.length), [190_000]);
  });

  test("a message of medium size does not wait until large ones are sent", async () => {
    const limits = { maxMessage: 400_000, reassembly: 800_000, slice: FLOOR };
    const pair = new TestPair({ listener: limits, dialler: limits });
    await pair.settle();
    const arrived: number[] = [];
    for (let i = 0; i < 10; i++) pair.dialler.call(new Uint8Array(400_000));
    pair.dialler.call(new Uint8Array(40_000));
    while (arrived.length < 11) {
      for (const message of pair.dialler.take()) pair.listener.session.receive(message);
      for (const message of pair.listener.take()) pair.dialler.session.receive(message);
      while (arrived.length < pair.listener.calls.length) {
        arrived.push(pair.listener.calls[arrived.length]!.body!.length);
      }
    }
    assert.equal(arrived[0], 40_000);
  });

  test("large bodies take turns, and small calls do not wait for them", async () => {
    const pair = new TestPair({ dialler: { highWater: 65_536 } });
    await pair.settle();
    const large = [0, 1, 2].map(() => pair.dialler.call(new Uint8Array(200_000)));
    pair.dialler.call(hex("01"));
    const order: number[] = [];
    const messages = pair.dialler.take();
    for (const message of messages) {
      for (let at = 0; at < message.length;) {
        const length = (message[at + 1]! << 16) | (message[at + 2]! << 8) | message[at + 3]!;
        order.push(message[at + 4]!);
        at += 4 + length;
      }
      pair.listener.session.receive(message);
    }
    assert.deepEqual(order.slice(0, 10), [1, 3, 5, 7, 1, 3, 5, 1, 3, 5]);
    assert.equal(pair.listener.calls.length, 1, "the small one is there first");
    await pair.settle();
    assert.equal(pair.listener.calls.length, 4);
    assert.deepEqual(large.map((call) => call.answers), [0, 0, 0]);
  });

  /** Lets what one end sends arrive at the other; gives the lengths of its large frames. */
  function pass(from: TestEnd, to: TestEnd): number[] {
    const lengths: number[] = [];
    for (const message of from.take()) {
      to.session.receive(message);
      for (let at = 0; at < message.length;) {
        const length = (message[at + 1]! << 16) | (message[at + 2]! << 8) | message[at + 3]!;
        if (length > 1_000) lengths.push(length);
        at += 4 + length;
      }
    }
    return lengths;
  }

  const inSlices = (lengths: readonly number[]) =>
    lengths.length > 1 && lengths.every((length) => length < FLOOR + 100);

  test("a large body goes in one frame where no other call is under way, and in slices beside others", async () => {
    const limits = { fragment: 400_000, slice: FLOOR };
    const pair = new TestPair({ dialler: limits, listener: limits });
    await pair.settle();
    const large = new Uint8Array(300_000).fill(7);

    const first = pair.dialler.call(large);
    assert.equal(pass(pair.dialler, pair.listener).length, 1, "the input");
    pair.listener.calls[0]!.reply(large);
    assert.equal(pass(pair.listener, pair.dialler).length, 1, "the answer");
    assert.deepEqual(first.body, large);

    const stream = pair.dialler.open();
    void stream.send(large);
    assert.equal(pass(pair.dialler, pair.listener).length, 1, "the item of a stream");

    const beside = pair.dialler.call(large);
    assert.ok(inSlices(pass(pair.dialler, pair.listener)));
    await pair.settle();
    pair.listener.calls[2]!.reply(large);
    assert.ok(inSlices(pass(pair.listener, pair.dialler)));
    await pair.settle();
    assert.deepEqual(beside.body, large);
  });

  test("a large body is sent in slices to a peer that is not near", async () => {
    const limits = { fragment: 400_000, slice: FLOOR };
    const pair = new TestPair({ dialler: limits, listener: limits });
    pass(pair.dialler, pair.listener);
    pass(pair.listener, pair.dialler);
    const ping = pair.dialler.take();
    await pair.clock.advance(51);
    for (const message of ping) pair.listener.session.receive(message);
    await pair.settle();
    assert.equal(pair.dialler.session.rtt, 51);
    const large = new Uint8Array(300_000).fill(7);
    pair.dialler.call(large);
    assert.ok(inSlices(pass(pair.dialler, pair.listener)));
    await pair.settle();
    assert.deepEqual(pair.listener.calls[0]!.body, large);
  });

  test("while the socket is full, bodies wait for it, and calls do not", async () => {
    const pair = new TestPair({ dialler: { highWater: 40_000 } });
    await pair.settle();
    pair.dialler.wire.buffered = 50_000;
    const exchange = pair.dialler.open();
    pair.dialler.call(new Uint8Array(100_000));
    pair.dialler.take();
    const wait = exchange.send(hex("01"));
    assert.ok(wait !== undefined);
    pair.dialler.call(hex("02"));
    const sent = pair.dialler.take();
    assert.equal(sent.length, 1);
    assert.ok(sent[0]!.length < 40);
    pair.dialler.wire.buffered = 0;
    pair.dialler.session.drained();
    await wait;
    assert.ok(pair.dialler.take().reduce((sum, message) => sum + message.length, 0) > 83_000);
  });
});
