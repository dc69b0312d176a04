/** Limits of what a peer may send. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { MuonError } from "../../base/model/errors.ts";
import { Metadata } from "../../base/model/metadata.ts";
import type { IncomingCall } from "../transport.ts";
import * as frames from "./frames.ts";
import type { InboundCall } from "./server_stream.ts";
import { wireOptions } from "./limits.ts";
import { Explainer } from "../../../tests/support/explain_muon_v1.ts";
import { frame, greeted, HEAD, hex, outcome, TestPair } from "../../../tests/support/worlds/muon_v1.ts";

describe("limits", () => {
  test("a message larger than the peer's limit is not sent", async () => {
    const pair = new TestPair({ dialler: { maxMessage: 1_000 }, listener: { maxMessage: 2_000 } });
    await pair.settle();
    const call = pair.dialler.call(new Uint8Array(2_001));
    const exchange = pair.dialler.open();
    const wait = exchange.send(new Uint8Array(2_001))!;
    await pair.settle();
    assert.equal(call.error!.status, "resource_exhausted");
    assert.match(call.error!.detail, /the input has 2001 bytes, and the peer takes 2000/);
    assert.equal(call.error!.notProcessed, true);
    assert.equal((await outcome(wait) as MuonError).status, "resource_exhausted");
    const answered = pair.dialler.call(hex("01"));
    await pair.settle();
    pair.listener.calls.at(-1)!.reply(new Uint8Array(1_001));
    await pair.settle();
    assert.match(answered.error!.detail, /the output has 1001 bytes, and the peer takes 1000/);
    assert.equal(answered.error!.notProcessed, false);
  });

  test("a received message that is too large ends its call", async () => {
    const { end } = await greeted({ maxMessage: 20_000 });
    end.session.receive(
      frame(frames.CALL | frames.MORE, 1, new Uint8Array([...hex(HEAD), ...new Uint8Array(16_000)])),
    );
    end.session.receive(frame(frames.DATA | frames.MORE, 1, new Uint8Array(5_000)));
    assert.equal(end.session.serving, 0);
    assert.equal(end.session.over, false);
    assert.equal(end.calls.length, 0, "the handler never saw it");
  });

  test("calls beyond the limit are refused as not processed", async () => {
    const { end } = await greeted({ maxStreams: 2 });
    for (const id of [1, 3, 5]) end.session.receive(frame(frames.CALL, id, HEAD));
    assert.equal(end.calls.length, 2);
    assert.deepEqual(end.take().flatMap((message) => new Explainer().explain(message)), [
      'ERROR 5 NOT_RUN resource_exhausted 429 id="muon.wire" ' +
      'detail="2 calls are open on the connection already (limit maxStreams)"',
    ]);
  });

  test("a canceled call counts while its handler runs: others wait until it is done", async () => {
    const pair = new TestPair({ listener: { maxStreams: 2 } });
    await pair.settle();
    for (let i = 0; i < 2; i++) {
      const call = pair.dialler.call();
      await pair.settle();
      call.handle.cancel(new MuonError("canceled", "enough"));
      await pair.settle();
    }
    const calls = [1, 2].map((i) => pair.dialler.call(new Uint8Array([i])));
    await pair.settle();
    const { calls: came, session } = pair.listener;
    assert.deepEqual([came.length, session.serving, session.abandoned], [2, 2, 2]);
    came[0]!.reply(hex("01"));
    came[0]!.reply(hex("01"));
    assert.deepEqual([came.length, session.abandoned], [3, 1], "one is done, whatever it says twice");
    assert.deepEqual(came[2]!.body, hex("01"));
    came[2]!.reply(hex("02"));
    assert.deepEqual(came[3]!.body, hex("02"));
    came[3]!.reply(hex("03"));
    await pair.settle();
    assert.deepEqual(calls.map(({ body }) => body), [hex("02"), hex("03")]);
    came[1]!.fail(new MuonError("canceled", "gone"));
    assert.equal(session.abandoned, 0);
  });

  test("a call that ends while it waits for a canceled call's handler is not run", async () => {
    const { pair, end } = await greeted({ maxStreams: 1 });
    end.session.receive(frame(frames.CALL, 1, HEAD));
    end.session.receive(frame(frames.CANCEL, 1, "0100"));
    end.session.receive(frame(frames.CALL, 3, "00 0161 0162 0163 64 00"));
    await pair.clock.advance(100);
    assert.deepEqual(end.take().flatMap((message) => new Explainer().explain(message)), [
      'ERROR 3 NOT_RUN deadline_exceeded 408 id="muon.wire" detail="not answered within 100 ms"',
    ]);
    end.session.receive(frame(frames.CALL, 5, HEAD));
    end.session.receive(frame(frames.CANCEL, 5, "0100"));
    assert.deepEqual([end.calls.length, end.session.serving, end.session.abandoned], [1, 0, 1]);
    end.session.receive(frame(frames.CALL, 7, HEAD));
    end.session.lost(1006, "");
    end.calls[0]!.fail(new MuonError("canceled", "gone"));
    assert.deepEqual([end.calls.length, end.session.serving, end.session.abandoned], [1, 0, 0]);
  });

  test("a call that waits for a canceled call's handler is not run if the connection ends", async () => {
    const { end } = await greeted({ maxStreams: 2 });
    end.session.receive(frame(frames.CALL, 1, HEAD));
    end.session.receive(frame(frames.CANCEL, 1, "0100"));
    end.session.receive(frame(frames.CALL | frames.MORE, 3, HEAD));
    end.session.receive(frame(frames.CALL, 5, HEAD));
    assert.deepEqual([end.calls.length, end.session.serving], [1, 2]);
    end.session.lost(1006, "");
    assert.deepEqual([end.calls.length, end.session.serving], [1, 0]);
  });

  test("too much metadata is refused on the side that knows", async () => {
    const pair = new TestPair({ listener: { maxMetadata: 100 }, dialler: { maxMetadata: 50 } });
    const metadata = Metadata.from({ "x-a": "y".repeat(98) });
    const early = pair.dialler.call(hex("01"), { metadata });
    await pair.settle();
    assert.match(early.error!.detail, /the metadata has 101 bytes, and the peer takes 100/);
    const late = pair.dialler.call(hex("01"), { metadata });
    await pair.settle();
    assert.equal(late.error!.notProcessed, true);
    const answered = pair.dialler.call(hex("01"), { metadata: Metadata.from({ "x-a": "y".repeat(97) }) });
    await pair.settle();
    pair.listener.calls[0]!.reply(hex("01"), Metadata.from({ "x-b": "z".repeat(48) }));
    await pair.settle();
    assert.match(answered.error!.detail, /the metadata has 51 bytes, and the peer takes 50/);
    assert.equal(pair.dialler.session.over, false);
  });

  test("metadata with too many entries, or too long a key, harms no other call", async () => {
    const pair = new TestPair();
    await pair.settle();
    const many = Metadata.from(Array.from({ length: 257 }, (_, i) => [`k${i}`, ""] as const));
    const long = Metadata.from({ ["k".repeat(1_025)]: "" });
    const expected = [
      [many, /257 entries, more than 256/],
      [long, /key has 1025 characters, more than 1024: k{32}…/],
    ] as const;
    for (const [metadata, text] of expected) {
      const call = pair.dialler.call(hex("01"), { metadata });
      await pair.settle();
      assert.match(call.error!.detail, text);
      assert.equal(call.error!.notProcessed, true);
      const exchange = pair.dialler.open();
      exchange.end(metadata);
      assert.match((await outcome(exchange.trailer) as MuonError).detail, text);
      for (
        const answer of [
          (call: IncomingCall) => call.reply(hex("02"), metadata),
          (call: IncomingCall) => ((call as InboundCall).header(metadata), call.reply(hex("02"))),
          (call: IncomingCall) => (call.send(hex("02")), call.end(metadata)),
        ]
      ) {
        const answered = pair.dialler.call(hex("01"));
        await pair.settle();
        answer(pair.listener.calls.at(-1)!);
        await pair.settle();
        const error = answered.error ?? await outcome(answered.stream!.trailer) as MuonError;
        assert.match(error.detail, text);
        assert.equal(error.notProcessed, false);
      }
      const failed = pair.dialler.call(hex("01"));
      await pair.settle();
      pair.listener.calls.at(-1)!.fail(new MuonError("aborted", "as it was"), metadata);
      await pair.settle();
      assert.equal(failed.error!.detail, "as it was");
    }
    assert.equal(pair.dialler.session.over || pair.listener.session.over, false);
  });

  test("options out of range are named", () => {
    assert.throws(() => wireOptions({ window: 100 }), /Option "window" .* from 16384: current value is 100/);
    assert.throws(() => wireOptions({ maxStreams: 1.5 }), /Option "maxStreams" .* current value is 1.5/);
    assert.throws(() => wireOptions({ fragment: 2 ** 24 }), /"fragment" and "maxMetadata" must be below/);
  });
});

test("a peer that makes calls and does not read the responses is disconnected", async () => {
  const { end } = await greeted({ highWater: 1_000, unread: 20_000 });
  const ask = (id: number) => {
    end.session.receive(frame(frames.CALL, id, HEAD));
    const call = end.calls.at(-1)!;
    if (!call.over) call.reply(new Uint8Array(4_000));
    end.wire.buffered += end.take().reduce((sum, message) => sum + message.length, 0);
  };
  for (let id = 1; id <= 9; id += 2) ask(id);
  assert.equal(end.session.over, false, "what is in flight may wait");
  for (let id = 11; id <= 15; id += 2) ask(id);
  assert.equal(end.session.over, true);
  assert.match((await end.session.closed)!.detail, /sends and does not read: more than 20000 bytes/);
  assert.equal(end.wire.closed!.code, 1001);
  assert.equal(end.calls.length, 5, "no further call was taken");
});
