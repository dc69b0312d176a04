/** Calls, their responses, cancellation and deadlines. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { concat } from "../../base/util/bytes.ts";
import { MuonError } from "../../base/model/errors.ts";
import { Metadata } from "../../base/model/metadata.ts";
import { callTraceparent, type Traced } from "../../base/model/trace.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import type { IncomingCall } from "../transport.ts";
import * as frames from "./frames.ts";
import type { InboundCall } from "./server_stream.ts";
import {
  all,
  frame,
  greeted,
  HEAD,
  HELLO,
  hex,
  outcome,
  type TestCall,
  TestEnd,
  testHead,
  TestPair,
} from "../../../tests/support/worlds/muon_v1.ts";

describe("calls", () => {
  test("both peers can make unary calls at the same time", async () => {
    const pair = new TestPair();
    const there = pair.dialler.call(hex("0102"), {
      metadata: Metadata.from({ "x-a": "1" }),
      idempotent: true,
    });
    const back = pair.listener.call(hex("03"), { service: "edge" });
    await pair.settle();
    const [call] = pair.listener.calls;
    assert.deepEqual(
      { ...call!.head, metadata: call!.head.metadata.toJSON() },
      {
        service: "greeter",
        endpoint: "Greeter.Hello",
        metadata: { "x-a": "1" },
        contentType: "application/json",
        timeout: 0,
        idempotent: true,
      },
    );
    assert.deepEqual(call!.body, hex("0102"));
    assert.equal(call!.deadline, undefined);
    call!.reply(hex("04"), Metadata.from({ "x-t": "2" }));
    pair.dialler.calls[0]!.reply(hex("05"));
    assert.equal(call!.over, true);
    await pair.settle();
    assert.deepEqual([there.body, there.trailer!.toJSON(), there.answers], [hex("04"), { "x-t": "2" }, 1]);
    assert.deepEqual([back.body, back.trailer!.size], [hex("05"), 0]);
    assert.equal(pair.dialler.session.inflight + pair.listener.session.serving, 0);
  });

  test("a call has the traceparent of its caller, or one that both peers derive", async () => {
    const pair = new TestPair();
    await pair.settle();
    const given = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00";
    const sink = (trace?: Traced) => ({ trace, reply() {}, fail() {} });
    const body = new Uint8Array([7]);
    const call = (from: TestEnd, trace?: Traced) =>
      from.session.unary(testHead(), body, sink(trace)).traceparent;
    const said = [
      call(pair.dialler),
      call(pair.dialler, { traceparent: given }),
      call(pair.dialler, { traceparent: given.replaceAll(/[^-]/g, "0") }),
    ];
    await pair.settle();
    const { calls } = pair.listener;
    const derived = (id: string) => callTraceparent(`0102030405060708`, Number(id));
    assert.deepEqual(said.slice(0, 2), [derived("001"), given]);
    assert.deepEqual(calls.map(({ traceparent }) => traceparent), [derived("001"), given, derived("005")]);
    // What a handler passes on to its own calls is written as it came, or derived.
    for (const inbound of calls) call(pair.listener, inbound as Traced);
    await pair.settle();
    assert.deepEqual(pair.dialler.calls.map(({ traceparent }) => traceparent), [
      derived("001"),
      given,
      derived("005"),
    ]);
    assert.deepEqual([...pair.dialler.calls[1]!.body!], [7]);
    const { end } = await greeted();
    end.session.receive(frame(frames.CALL | frames.TRACED, 1, "00 0161 0162 0163 00 4bf9"));
    assert.match(end.wire.closed!.reason, /cut short/);
  });

  test("calls made before the peer's HELLO arrives are processed, the first one at once", async () => {
    const pair = new TestPair();
    const calls: TestCall[] = [];
    for (let i = 0; i < 100; i++) calls.push(pair.dialler.call(new Uint8Array([i])));
    for (const message of pair.dialler.take()) pair.listener.session.receive(message);
    assert.equal(pair.listener.calls.length, 1);
    await pair.settle();
    assert.equal(pair.listener.calls.length, 100);
    for (const call of pair.listener.calls) call.reply(call.body!);
    await pair.settle();
    assert.deepEqual(calls.map((call) => call.body![0]), calls.map((_, i) => i));
  });

  test("a stream each way, with header and trailers", async () => {
    const pair = new TestPair();
    const exchange = pair.dialler.open();
    assert.equal(exchange.send(hex("01")), undefined);
    assert.equal(exchange.send(hex("02")), undefined);
    exchange.end(Metadata.from({ "x-in": "1" }));
    await pair.settle();
    const call = pair.listener.calls[0]! as IncomingCall & { header(metadata: Metadata): void };
    assert.equal(call.body, undefined);
    assert.deepEqual(await all(call.messages), [[1], [2]]);
    call.header(Metadata.from({ "x-h": "1" }));
    call.send(hex("03"));
    call.send(hex("04"));
    call.end(Metadata.from({ "x-t": "1" }));
    await pair.settle();
    assert.equal((await exchange.header).get("x-h"), "1");
    assert.equal(await exchange.streaming, true);
    assert.deepEqual(await all(exchange.messages), [[3], [4]]);
    assert.equal((await exchange.trailer).get("x-t"), "1");
    assert.equal(pair.dialler.session.inflight + pair.listener.session.serving, 0);
  });

  test("a stream of inputs that is answered by one value", async () => {
    const pair = new TestPair();
    const exchange = pair.dialler.open();
    exchange.send(hex("01"));
    await pair.settle();
    pair.listener.calls[0]!.reply(hex("09"), Metadata.from({ "x-t": "1" }));
    await pair.settle();
    assert.equal(await exchange.streaming, false);
    assert.deepEqual(await all(exchange.messages), [[9]]);
    assert.equal((await exchange.trailer).get("x-t"), "1");
    await assert.rejects(exchange.send(hex("02"))!, /the call is over/);
  });

  test("one input that is answered by a stream", async () => {
    const pair = new TestPair();
    const call = pair.dialler.call(hex("01"));
    await pair.settle();
    pair.listener.calls[0]!.send(hex("02"));
    await pair.settle();
    assert.equal(call.body, undefined);
    pair.listener.calls[0]!.send(hex("03"));
    pair.listener.calls[0]!.end();
    await pair.settle();
    assert.deepEqual(await all(call.stream!.messages), [[2], [3]]);
    assert.equal(await call.stream!.streaming, true);
    assert.equal(call.answers, 1);
  });

  test("a whole input is also a stream of one", async () => {
    const pair = new TestPair();
    pair.dialler.call(hex("07"));
    await pair.settle();
    assert.deepEqual(await all(pair.listener.calls[0]!.messages), [[7]]);
  });

  test("an error ends a stream after the items that were sent before it", async () => {
    const pair = new TestPair();
    const exchange = pair.dialler.open();
    await pair.settle();
    const details = [{ type: "google.rpc.ErrorInfo", value: { reason: "X" } }];
    pair.listener.calls[0]!.send(hex("01"));
    pair.listener.calls[0]!.fail(
      new MuonError("not_found", "no user 42", { id: "users", code: 4404, details }),
    );
    await pair.settle();
    const items: number[][] = [];
    const failure = await outcome((async () => {
      for await (const item of exchange.messages) items.push([...item]);
    })());
    assert.deepEqual(items, [[1]]);
    assert.ok(failure instanceof MuonError);
    assert.deepEqual(failure.toJSON(), {
      id: "users",
      code: 4404,
      detail: "no user 42",
      status: "not_found",
      details,
    });
    assert.deepEqual(failure.where, { service: "greeter", endpoint: "Greeter.Hello", address: "listener:1" });
    assert.equal(await outcome(exchange.trailer), failure);
  });

  test("a sink hears of a call that cannot be made, but not before the call was made", async () => {
    const pair = new TestPair();
    await pair.settle();
    const call = pair.dialler.call(hex("01"), { timeout: -1 });
    assert.equal(call.answers, 0);
    await pair.settle();
    assert.equal(call.error!.status, "deadline_exceeded");
    assert.equal(call.error!.notProcessed, true);
    const canceled = pair.dialler.call(hex("01"), { timeout: -1 });
    canceled.handle.cancel(new MuonError("canceled", "mine"));
    await pair.settle();
    assert.deepEqual([canceled.answers, canceled.error!.detail], [1, "mine"]);
  });
});

describe("when responses are sent", () => {
  const call = (id: number) => frame(frames.CALL, id, HEAD);
  const ids = (messages: readonly Uint8Array[]) =>
    messages.map((message) => {
      const ids: number[] = [];
      for (let at = 0; at < message.length; at += 4 + message[at + 3]!) ids.push(message[at + 4]!);
      return ids;
    });

  /** A listener that answers at once, but for call 1. */
  function answering(): TestEnd {
    const end = new TestEnd(new VirtualClock(), {
      dialler: false,
      accept: (call) => {
        if ((call as InboundCall).id !== 1) call.reply(hex("01"));
      },
    });
    end.session.receive(HELLO);
    end.take();
    return end;
  }

  test("the response to a single call is sent at once if it is ready", () => {
    const end = answering();
    end.session.receive(call(3));
    assert.equal(end.wire.awake, false);
    assert.deepEqual(ids(end.wire.sent), [[3]]);
    // What comes later does not wait for somebody who is gone.
    end.session.receive(concat([call(5), call(7)]));
    assert.equal(end.wire.awake, true);
    assert.deepEqual(ids(end.take()), [[3], [5, 7]]);
  });

  test("responses to calls that came together are sent together, at the end of the turn", () => {
    const end = answering();
    end.session.receive(concat([call(3), call(5)]));
    // Those are waited for, so that it joins them.
    end.session.receive(call(7));
    assert.deepEqual(end.wire.sent, []);
    assert.deepEqual(ids(end.take()), [[3, 5, 7]]);
  });

  test("a response waits for the end of the turn while another call is open", () => {
    const end = answering();
    end.session.receive(call(1));
    end.session.receive(call(3));
    assert.deepEqual(end.wire.sent, []);
    assert.equal(end.wire.awake, true);
    end.calls[0]!.reply(hex("02"));
    assert.deepEqual(ids(end.take()), [[3, 1]]);
  });

  test("a prompt peer sends a call at once if no other is open, else with the others of its turn", () => {
    const end = new TestEnd(new VirtualClock(), { dialler: true, prompt: true });
    end.session.receive(HELLO);
    end.take();
    end.call();
    assert.equal(end.wire.awake, false);
    assert.deepEqual(ids(end.wire.sent), [[1]]);
    end.call();
    end.call();
    assert.deepEqual(ids(end.take()), [[1], [3, 5]]);
  });

  test("a peer that is not prompt sends a call at the end of the turn", () => {
    const end = new TestEnd(new VirtualClock(), { dialler: true });
    end.session.receive(HELLO);
    end.take();
    end.call();
    assert.deepEqual(end.wire.sent, []);
    assert.deepEqual(ids(end.take()), [[1]]);
  });
});

describe("canceling and deadlines", () => {
  test("a caller's cancel reaches the handler's signal, and its own sink at once", async () => {
    const pair = new TestPair();
    const call = pair.dialler.call();
    await pair.settle();
    const { signal } = pair.listener.calls[0]!;
    call.handle.cancel(new MuonError("canceled", "enough"));
    assert.equal(call.error!.detail, "enough");
    call.handle.cancel(new MuonError("canceled", "again"));
    await pair.settle();
    assert.equal(call.answers, 1);
    assert.equal(signal.aborted, true);
    assert.equal(signal.reason.detail, "enough");
    assert.equal(pair.listener.calls[0]!.over, true);
    pair.listener.calls[0]!.reply(hex("01"));
    await pair.settle();
    assert.equal(call.answers, 1);
  });

  test("a signal that is first read after the cancellation is already aborted", async () => {
    const pair = new TestPair();
    const call = pair.dialler.call();
    await pair.settle();
    call.handle.cancel(new MuonError("canceled", "enough"));
    await pair.settle();
    assert.equal(pair.listener.calls[0]!.signal.aborted, true);
  });

  test("a stream ends by its caller's signal, by cancel, and by leaving the loop", async () => {
    const pair = new TestPair();
    const controller = new AbortController();
    const bySignal = pair.dialler.open({}, controller.signal);
    const byCancel = pair.dialler.open();
    const byLeaving = pair.dialler.open();
    await pair.settle();
    for (const call of pair.listener.calls) for (let i = 0; i < 3; i++) call.send(hex("01"));
    await pair.settle();
    controller.abort(new Error("window closed"));
    byCancel.cancel();
    for await (const _ of byLeaving.messages) break;
    const error = await outcome(all(bySignal.messages)) as MuonError;
    assert.deepEqual([error.status, error.detail], ["canceled", "window closed"]);
    assert.equal((await outcome(byCancel.trailer) as MuonError).status, "canceled");
    await pair.settle();
    for (const call of pair.listener.calls) {
      assert.equal(call.over, true);
      assert.equal(call.signal.aborted, true);
      assert.equal(((await outcome(call.send(hex("02"))!)) as MuonError).status, "canceled");
    }
    assert.equal(pair.dialler.session.inflight + pair.listener.session.serving, 0);
    const late = pair.dialler.open({}, controller.signal);
    assert.equal((await outcome(late.trailer) as MuonError).notProcessed, true);
  });

  test("a deadline travels and ends the call on both sides at its time", async () => {
    const pair = new TestPair();
    const call = pair.dialler.call(hex("01"), { timeout: 200 });
    await pair.settle();
    const incoming = pair.listener.calls[0]!;
    assert.equal(incoming.deadline, pair.clock.now() + 200);
    const { signal } = incoming;
    await pair.clock.advance(199);
    assert.deepEqual([call.answers, signal.aborted], [0, false]);
    await pair.clock.advance(1);
    assert.deepEqual([call.error!.status, call.error!.detail], [
      "deadline_exceeded",
      "no answer within 200 ms",
    ]);
    assert.equal(signal.aborted, true);
    assert.equal(signal.reason.status, "deadline_exceeded");
    await pair.settle();
    assert.equal(call.answers, 1);
    assert.equal(pair.dialler.session.inflight + pair.listener.session.serving, 0);
  });

  test("a stream's deadline is that of its first answer", async () => {
    const pair = new TestPair();
    const exchange = pair.dialler.open({ timeout: 200 });
    const unary = pair.dialler.call(hex("01"), { timeout: 200 });
    await pair.settle();
    for (const call of pair.listener.calls) call.send(hex("01"));
    await pair.settle();
    await pair.clock.advance(1_000);
    for (const call of pair.listener.calls) {
      assert.equal(call.over, false);
      call.end();
    }
    await pair.settle();
    assert.deepEqual(await all(exchange.messages), [[1]]);
    assert.deepEqual(await all(unary.stream!.messages), [[1]]);
  });

  test("a stream without a response before its deadline fails", async () => {
    const pair = new TestPair();
    const exchange = pair.dialler.open({ timeout: 200 });
    await pair.settle();
    await pair.clock.advance(200);
    assert.equal((await outcome(all(exchange.messages)) as MuonError).status, "deadline_exceeded");
  });
});
