import assert from "node:assert/strict";
import { test } from "node:test";
import {
  giveBack,
  holdBuffer,
  holdBufferForever,
  lend,
  releaseBuffer,
  takeBuffer,
} from "./message_buffer.ts";

test("only the buffer of a lent message is used again, and only once", () => {
  const kept = takeBuffer(20_000);
  giveBack(kept);
  const first = lend(takeBuffer(20_000));
  assert.ok(first.buffer !== kept.buffer, "this message was not lent");
  giveBack(first);
  giveBack(first);
  const second = takeBuffer(10_000);
  assert.ok(second.buffer === first.buffer);
  assert.ok(takeBuffer(10_000).buffer !== first.buffer);
});

test("a message in another buffer than the last one cannot be lent", () => {
  const own = new Uint8Array(20_000);
  const earlier = takeBuffer(20_000);
  takeBuffer(20_000);
  for (const message of [own, earlier]) giveBack(lend(message));
  const next = takeBuffer(20_000);
  assert.ok(next.buffer !== own.buffer && next.buffer !== earlier.buffer);
});

test("the buffer of a held message is used again once it is given back and then released", () => {
  const isReused = (...steps) => {
    const message = holdBuffer(lend(takeBuffer(50_000)));
    for (const step of steps) step(message);
    return takeBuffer(50_000).buffer === message.buffer;
  };
  assert.ok(isReused(giveBack, releaseBuffer));
  for (
    const steps of [[giveBack], [releaseBuffer], [releaseBuffer, giveBack], [
      giveBack,
      holdBufferForever,
      giveBack,
      releaseBuffer,
    ]]
  ) {
    assert.ok(!isReused(...steps), steps.map(({ name }) => name).join());
  }
});

test("calls that end together all return their buffers, up to a limit", () => {
  const messages = Array.from({ length: 5 }, () => holdBuffer(lend(takeBuffer(500_000))));
  for (const step of [giveBack, releaseBuffer]) messages.forEach(step);
  const buffers = messages.map(() => takeBuffer(500_000).buffer);
  assert.equal(messages.filter(({ buffer }) => buffers.includes(buffer)).length, 4);
});

test("short messages and very large buffers are not kept", () => {
  for (const length of [8_192, 3_000_000]) {
    const message = lend(takeBuffer(length));
    giveBack(message);
    assert.ok(takeBuffer(length).buffer !== message.buffer);
  }
});
