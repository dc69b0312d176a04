/** GOAWAY and the end of a connection. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { MuonError } from "../../base/model/errors.ts";
import { Metadata } from "../../base/model/metadata.ts";
import { all, hex, outcome, TestPair } from "../../../tests/support/worlds/muon_v1.ts";

describe("GOAWAY and the end", () => {
  test("a draining peer finishes the calls it has accepted, and runs no others", async () => {
    const pair = new TestPair();
    await pair.settle();
    const taken = pair.dialler.call(hex("01"));
    await pair.settle();
    const drained = pair.listener.session.drain();
    let over = false;
    drained.then(() => over = true);
    // These cross with GOAWAY.
    const crossing = pair.dialler.call(hex("02"), { metadata: Metadata.from({ "x-new": "1" }) });
    await pair.settle();
    assert.equal(crossing.error!.status, "unavailable");
    assert.equal(crossing.error!.notProcessed, true);
    assert.equal(pair.listener.calls.length, 1);
    assert.equal(pair.dialler.session.accepting, false);
    const late = pair.dialler.call(hex("03"));
    await pair.settle();
    assert.match(late.error!.detail, /takes no more calls: the peer stops/);
    assert.equal(late.error!.notProcessed, true);
    assert.equal(over, false);
    pair.listener.calls[0]!.reply(new Uint8Array(100_000));
    await pair.settle();
    assert.equal(taken.body!.length, 100_000);
    assert.equal(over, true);
    pair.listener.session.close();
    assert.equal(pair.listener.wire.closed!.code, 1001);
    assert.equal(await pair.listener.session.closed, undefined);
  });

  test("metadata keys that a refused call defined are still known", async () => {
    const pair = new TestPair();
    await pair.settle();
    const exchange = pair.dialler.open();
    await pair.settle();
    void pair.listener.session.drain();
    pair.dialler.call(hex("02"), { metadata: Metadata.from({ "x-new": "1" }) });
    exchange.end(Metadata.from({ "x-new": "2" }));
    await pair.settle();
    assert.equal(pair.listener.session.over, false);
    assert.deepEqual(await all(pair.listener.calls[0]!.messages), []);
  });

  test("a lost socket fails each call, and the errors say which were not processed", async () => {
    const pair = new TestPair();
    await pair.settle();
    const sent = pair.dialler.call(hex("01"));
    const exchange = pair.dialler.open();
    await pair.settle();
    const partly = pair.dialler.call(new Uint8Array(3_000_000));
    pair.dialler.take();
    const never = pair.dialler.call(hex("02"));
    pair.dialler.session.lost(1006, "");
    pair.listener.session.lost(1006, "");
    assert.deepEqual(
      [sent, partly, never].map(({ error }) => [error!.status, error!.notProcessed]),
      [["unavailable", false], ["unavailable", true], ["unavailable", true]],
    );
    assert.match(
      sent.error!.message,
      /connection to listener:1 was lost \(code 1006\).*calling greeter Greeter.Hello/,
    );
    assert.equal((await outcome(all(exchange.messages)) as MuonError).status, "unavailable");
    assert.equal((await pair.dialler.session.closed)!.status, "unavailable");
    for (const call of pair.listener.calls) assert.equal(call.signal.reason.status, "unavailable");
    const late = pair.dialler.call(hex("03"));
    await pair.settle();
    assert.equal(late.error!.notProcessed, true);
    assert.equal(pair.dialler.session.inflight + pair.listener.session.serving, 0);
  });

  test("closing ends calls with unavailable", async () => {
    const pair = new TestPair();
    const call = pair.dialler.call();
    await pair.settle();
    pair.dialler.session.close();
    assert.match(call.error!.detail, /was closed by this end/);
    assert.equal(pair.dialler.wire.closed!.code, 1000);
    await pair.settle();
    pair.listener.session.lost(1000, "");
    assert.match(pair.listener.calls[0]!.signal.reason.detail, /dialler:1 closed the connection: closes/);
    assert.equal(await pair.listener.session.closed, undefined, "it was in order");
  });
});
