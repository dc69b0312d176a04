// test: every runtime
import assert from "node:assert/strict";
import { Writable } from "node:stream";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { joinBatch } from "./write_batch.ts";

/** Returns what has been sent, and a function that writes a response to a socket of its own at a time in ms. */
async function sockets(): Promise<[sent: string[], respond: (text: string, now: number) => void]> {
  await nextTurn();
  const sent: string[] = [];
  return [sent, (text, now) => {
    const socket = new Writable({
      write(chunk, _encoding, done): void {
        sent.push(String(chunk));
        done();
      },
    });
    joinBatch(socket, now);
    socket.write(text);
  }];
}

test("the first response of each turn is sent at once, and the others at the end of the turn", async () => {
  const [sent, respond] = await sockets();
  for (const now of [100, 100.5]) {
    for (const text of ["a", "b", "c"]) respond(text, now);
    assert.deepEqual(sent, ["a"]);
    await nextTurn();
    assert.deepEqual(sent.splice(0), ["a", "b", "c"]);
  }
});

test("a slow handler ends the batch, so that responses do not wait for a long turn", async () => {
  const [sent, respond] = await sockets();
  respond("a", 0);
  respond("b", 0.5);
  respond("c", 5);
  respond("d", 5.5);
  assert.deepEqual(sent, ["a", "b", "c"]);
  await nextTurn();
  assert.deepEqual(sent, ["a", "b", "c", "d"]);
});
