/** Peers that break the protocol. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { below, type Random, seeded } from "../../base/system/random.ts";
import * as frames from "./frames.ts";
import { frame, greeted, HEAD, HELLO, hex, TestPair } from "../../../tests/support/worlds/muon_v1.ts";

describe("a peer that breaks the protocol", () => {
  const lies: [string, Uint8Array[], RegExp][] = [
    ["a frame cut short", [hex("0300")], /head is cut short/],
    ["a frame longer than its message", [hex("030000ff01")], /a frame is cut short/],
    ["a frame longer than allowed", [hex("03ffffff01")], /a frame has 16777215 bytes, more than 40960/],
    ["a call of this end's parity", [frame(frames.CALL, 2, HEAD)], /call 2 came behind call 0/],
    ["a call on stream 0", [frame(frames.CALL, 0, HEAD)], /call 0 came/],
    [
      "an id used twice",
      [frame(frames.CALL, 1, HEAD), frame(frames.CALL, 1, HEAD)],
      /call 1 came behind call 1/,
    ],
    ["data on a stream never opened", [frame(frames.DATA, 7, "01")], /stream 7, never opened/],
    [
      "an answer to a call never made",
      [frame(frames.REPLY, 2, "01")],
      /an answer came to call 2, never made/,
    ],
    [
      "an answer to its own call",
      [frame(frames.CALL, 1, HEAD), frame(frames.REPLY, 1, "01")],
      /call 1, never made/,
    ],
    ["a route never defined", [frame(frames.CALL, 1, "07")], /route 5 was never defined/],
    ["a second HELLO", [HELLO], /second HELLO/],
    ["a PING of 3 bytes", [frame(frames.PING, 0, "010203")], /3 bytes instead of 8/],
    [
      "data behind a whole input",
      [frame(frames.CALL, 1, HEAD), frame(frames.DATA, 1, "01")],
      /DATA came on call 1 behind its whole input/,
    ],
    [
      "data behind END",
      [frame(frames.CALL | frames.STREAM, 1, HEAD), frame(frames.END, 1, "00"), frame(frames.DATA, 1, "01")],
      /DATA came on call 1 behind/,
    ],
    ["a CANCEL of this end's call", [frame(frames.CANCEL, 2, "0100")], /CANCEL came on call 2/],
  ];
  for (const [name, messages, expected] of lies) {
    test(`${name} ends the connection, and says why`, async () => {
      const { end } = await greeted();
      const call = name.includes("never made") ? undefined : end.call();
      end.take();
      for (const message of messages) end.session.receive(message);
      const error = await end.session.closed;
      assert.equal(error!.status, "unavailable");
      assert.match(error!.detail, expected);
      assert.equal(end.wire.closed!.code, 1002);
      assert.match(end.wire.closed!.reason, expected);
      if (call !== undefined) assert.match(call.error!.detail, /broke muon.v1/);
      const told = new TextDecoder().decode(end.wire.sent.at(-1));
      assert.match(told, expected, "GOAWAY says so too");
    });
  }

  test("anything before HELLO ends the connection", async () => {
    const pair = new TestPair();
    pair.listener.session.receive(frame(frames.CALL, 1, HEAD));
    assert.match((await pair.listener.session.closed)!.detail, /the first frame is no HELLO/);
  });

  test("frames of ended calls and frames of unknown kinds are skipped", async () => {
    const { end } = await greeted();
    end.session.receive(frame(frames.CALL, 1, HEAD));
    end.calls[0]!.reply(hex("01"));
    for (
      const message of [
        frame(frames.DATA, 1, "01"),
        frame(frames.END, 1, "00"),
        frame(frames.CREDIT, 1, "01"),
        frame(frames.CANCEL, 1, "0100"),
        frame(15, 9, "0102"),
        new Uint8Array(0),
      ]
    ) end.session.receive(message);
    assert.equal(end.session.over, false);
  });

  test("a sink that throws does not affect other calls of the batch", async () => {
    const pair = new TestPair();
    await pair.settle();
    const bad = pair.dialler.call(hex("01"));
    const good = pair.dialler.call(hex("02"));
    bad.reply = () => {
      throw new Error("broken sink");
    };
    for (const message of pair.dialler.take()) pair.listener.session.receive(message);
    for (const call of pair.listener.calls) call.reply(hex("03"));
    const [batch] = pair.listener.take();
    assert.throws(() => pair.dialler.session.receive(batch!), /broken sink/);
    assert.deepEqual(good.body, hex("03"));
  });

  for (const seed of [1, 2, 3, 4]) {
    test(`random bytes do not make a session throw, hang or keep memory (seed ${seed})`, async () => {
      const random = seeded(seed);
      for (let round = 0; round < 150; round++) {
        const { pair, end } = await greeted({ held: 100_000, maxMessage: 50_000, unsent: 60_000 });
        for (let i = 0; i < 30 && !end.session.over; i++) {
          end.session.receive(mutant(random));
          end.take();
          for (const call of end.calls.splice(0)) {
            const choice = below(random, 6);
            if (choice < 2) call.reply(call.body ?? hex("01"));
            else if (choice === 2) call.send(hex("02"));
            else if (choice === 3) call.reply(new Uint8Array(40_000));
            else if (choice === 4) { for (let j = 0; j < 4; j++) void call.send(new Uint8Array(20_000)); }
          }
          assert.ok(end.session.holdings.bytes <= 100_000);
          assert.ok(end.session.sender.unsent <= 60_000 + 40_064, "not more than a message above");
        }
        end.session.close();
        assert.equal(end.session.serving, 0);
        assert.deepEqual([end.session.holdings.bytes, end.session.sender.unsent], [0, 0]);
        await pair.clock.advance(0);
      }
    });
  }
});

/** A message that is nearly right. */
function mutant(random: Random): Uint8Array {
  const id = 1 + 2 * below(random, 8);
  const bytes = new Uint8Array(below(random, 3) === 0 ? below(random, 9_000) : below(random, 12));
  for (let i = 0; i < bytes.length; i++) bytes[i] = below(random, 256);
  const seeds: Uint8Array[] = [
    frame(frames.CALL | (below(random, 4) << 4), id, new Uint8Array([...hex(HEAD), ...bytes])),
    frame(frames.CALL | frames.STREAM, id, HEAD),
    frame(frames.DATA | (below(random, 2) << 4), id, bytes),
    frame(frames.END, id, "00"),
    frame(frames.CANCEL, id, "0100"),
    frame(frames.CREDIT, id, "8010"),
    frame(1 + below(random, 15), below(random, 4), bytes),
  ];
  const message = seeds[below(random, seeds.length)]!.slice();
  if (random.next() < 0.2) message[below(random, message.length)] = below(random, 256);
  return random.next() < 0.05 ? message.slice(0, below(random, message.length)) : message;
}
