import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../../testing.ts";
import { text } from "../util/bytes.ts";
import { BodyReader } from "./settled_answer.ts";

/** Reads a stream that yields its declared bytes, and does something else `ms` later. Returns what is read when. */
async function readsOf(ms, then) {
  const clock = new VirtualClock();
  const began = clock.now();
  const start = (stream) => {
    stream.enqueue("abc");
    clock.after(ms, () => then(stream));
  };
  const body = new BodyReader(new ReadableStream({ start }));
  body.expect(3);
  const reads = [];
  const note = (what) => reads.push(`${clock.now() - began} ${what}`);
  const reading = (async () => {
    for (let chunk = await body.read(clock); chunk; chunk = await body.read(clock)) note(text(chunk));
    note("end");
  })().catch(({ message }) => note(message));
  await clock.advance(60_000);
  await reading;
  return reads;
}

test("the last chunk waits for the end of its stream, but only briefly", async () => {
  const close = (stream) => stream.close();
  assert.deepEqual(await readsOf(10, close), ["10 abc", "10 end"]);
  assert.deepEqual(await readsOf(30_000, close), ["200 abc", "30000 end"]);
});

test("further bytes and errors fail the body, also after its last chunk was read", async () => {
  const faults = {
    "A response's body is longer than its content-length of 3": (stream) => stream.enqueue("d"),
    lost: (stream) => stream.error(new Error("lost")),
  };
  for (const [message, fault] of Object.entries(faults)) {
    assert.deepEqual(await readsOf(190, fault), [`190 ${message}`]);
    assert.deepEqual(await readsOf(210, fault), ["200 abc", `210 ${message}`]);
  }
});
