/** PING, and peers that no longer respond. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { MuonError } from "../../base/model/errors.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import * as frames from "./frames.ts";
import { frame, greeted, hex, TestEnd, TestPair } from "../../../tests/support/worlds/muon_v1.ts";

describe("keepalive", () => {
  test("PING goes out at once and every 15 s, and its round trip is known", async () => {
    const pair = new TestPair();
    await pair.settle();
    assert.equal(pair.dialler.session.rtt, 0);
    await pair.clock.advance(15_000);
    const ping = pair.dialler.take();
    await pair.clock.advance(80);
    for (const message of ping) pair.listener.session.receive(message);
    await pair.settle();
    assert.equal(pair.dialler.session.rtt, 10, "an eighth of 80 ms");
  });

  test("a first round trip that is slow is measured again, twice at most", async () => {
    for (const [delays, fastest] of [[[400, 2], 2], [[400, 90, 80], 80]] as const) {
      const pair = new TestPair();
      const pass = (from: TestEnd, to: TestEnd) => from.take().map((message) => to.session.receive(message));
      pass(pair.listener, pair.dialler);
      for (const delay of delays) {
        pass(pair.dialler, pair.listener);
        await pair.clock.advance(delay);
        pass(pair.listener, pair.dialler);
      }
      assert.equal(pair.dialler.session.fastest, fastest);
      assert.ok(!kinds(pair.dialler.take()).includes(frames.PING));
    }
  });

  test("a peer that sends nothing counts as dead after two PINGs", async () => {
    const pair = new TestPair();
    await pair.settle();
    const call = pair.dialler.call();
    pair.dialler.take();
    await pair.clock.advance(15_000);
    pair.dialler.take();
    await pair.clock.advance(29_999);
    assert.equal(pair.dialler.session.over, false);
    await pair.clock.advance(1);
    assert.match(call.error!.detail, /is dead: nothing came for 30000 ms, not even for a PING/);
    assert.equal(pair.dialler.wire.closed!.code, 1001);
  });

  for (const [ping, pingTimeout] of [[10_000, 5_000], [1_000, 7_000]]) {
    test(`with a PING every ${ping} ms, the peer has ${pingTimeout} ms to send something`, async () => {
      const pair = new TestPair({ dialler: { ping, pingTimeout } });
      await pair.settle();
      let pings = 0;
      for (let ms = 0; ms < 3 * ping - 500; ms += 500) {
        await pair.clock.advance(500);
        const sent = pair.dialler.take();
        pings += kinds(sent).filter((kind) => kind === frames.PING).length;
        for (const message of sent) pair.listener.session.receive(message);
        await pair.settle();
      }
      assert.equal(pings, 2);
      await pair.clock.advance(500 + pingTimeout - 1);
      assert.equal(pair.dialler.session.over, false);
      await pair.clock.advance(1);
      assert.match(
        (await pair.dialler.session.closed)!.detail,
        new RegExp(`nothing came for ${pingTimeout} ms`),
      );
    });
  }

  test("a client that slept until its service gave it up has its next call fail as not processed", async () => {
    const awake = new VirtualClock();
    const client = new TestEnd(new VirtualClock(), { dialler: true });
    const service = new TestEnd(awake, { dialler: false });
    const exchange = () => {
      for (const message of client.take()) service.session.receive(message);
      for (const message of service.take()) client.session.receive(message);
    };
    for (let i = 0; i < 3; i++) exchange();
    const before = client.call();
    exchange();
    await awake.advance(45_000);
    assert.equal(service.session.over, true);
    const after = client.call();
    client.take();
    for (const message of service.take()) client.session.receive(message);
    client.session.lost(service.wire.closed!.code, service.wire.closed!.reason);
    assert.deepEqual(
      [before, after].map(({ error }) => [error!.status, error!.notProcessed]),
      [["unavailable", false], ["unavailable", true]],
    );
  });

  /** The kinds of the frames in messages. */
  function kinds(messages: readonly Uint8Array[]): number[] {
    const found: number[] = [];
    for (const message of messages) {
      for (let at = 0; at < message.length;) {
        found.push(message[at]! & 15);
        at += 4 + ((message[at + 1]! << 16) | (message[at + 2]! << 8) | message[at + 3]!);
      }
    }
    return found;
  }

  for (const slept of ["stood still", "went on"]) {
    test(`after a sleep in which its clock ${slept}, a client's calls wait for a sign of life`, async () => {
      const pair = new TestPair();
      await pair.settle();
      if (slept === "went on") await pair.clock.advance(20_000);
      else pair.clock.jump(20_000);
      pair.dialler.take();
      const call = pair.dialler.call(hex("01"));
      const stream = pair.dialler.open();
      void stream.send(hex("02"));
      const sent = pair.dialler.take();
      assert.deepEqual(kinds(sent), [frames.PING]);
      for (const message of sent) pair.listener.session.receive(message);
      await pair.settle();
      assert.equal(pair.listener.calls.length, 2);
      pair.listener.calls[0]!.reply(hex("03"));
      await pair.settle();
      assert.deepEqual(call.body, hex("03"));
      pair.dialler.call();
      assert.deepEqual(kinds(pair.dialler.take()), [frames.CALL]);
    });
  }

  test("calls over a connection that loses everything fail as not processed, and the next ones use another", async () => {
    const pair = new TestPair();
    await pair.settle();
    const before = pair.dialler.call();
    pair.dialler.take();
    await pair.clock.advance(16_001);
    pair.dialler.take();
    const calls = [pair.dialler.call(), pair.dialler.call(new Uint8Array(100_000))];
    pair.dialler.take();
    await pair.clock.advance(999);
    assert.deepEqual(calls.map(({ answers }) => answers), [0, 0]);
    await pair.clock.advance(1);
    assert.deepEqual(calls.map(({ error }) => [error!.status, error!.notProcessed]), [
      ["unavailable", true],
      ["unavailable", true],
    ]);
    assert.match(calls[0]!.error!.detail, /is silent: it has not answered a PING within 1000 ms/);
    assert.equal(pair.dialler.session.accepting, false);
    assert.equal(before.answers, 0, "a call under way may still be answered");
    before.handle.cancel(new MuonError("canceled", "enough"));
    pair.dialler.take();
    await pair.clock.advance(0);
    pair.dialler.take();
    assert.ok(pair.dialler.wire.closed !== undefined, "closed with its last call");
  });

  test("a connection without a HELLO is given up after 5 s", async () => {
    const pair = new TestPair();
    const waiting = pair.dialler.call();
    await pair.clock.advance(4_999);
    assert.equal(waiting.answers, 0);
    await pair.clock.advance(1);
    assert.match(waiting.error!.detail, /no HELLO came within 5000 ms/);
  });

  test("the PINGs of a peer that does not read are not answered", async () => {
    const { end } = await greeted({ highWater: 1_000 });
    end.wire.buffered = 2_000;
    end.session.receive(frame(frames.PING, 0, new Uint8Array(8)));
    assert.equal(end.take().length, 1);
    for (let i = 0; i < 100; i++) end.session.receive(frame(frames.PING, 0, new Uint8Array(8)));
    assert.equal(end.take().length, 0);
  });
});
