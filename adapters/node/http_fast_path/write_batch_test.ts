// test: every runtime
import assert from "node:assert/strict";
import { Writable } from "node:stream";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { machineClock } from "../clock.ts";
import { joinBatch } from "./write_batch.ts";

let now = 0;

/** Returns what has been sent, and a function that writes a socket's name to it, some ms after the last write. */
async function sockets(): Promise<[sent: string[], respond: (name: string, after?: number) => void]> {
  await nextTurn();
  const sent: string[] = [];
  const write = (chunk: Uint8Array, _encoding: string, done: () => void): void => {
    sent.push(String(chunk));
    done();
  };
  const all = new Map([..."abcde"].map((name) => [name, new Writable({ write })]));
  // Later than all that other tests of this process have written.
  now = Math.max(now, machineClock.now()) + 100;
  return [sent, (name, after = 0) => {
    joinBatch(all.get(name)!, now += after);
    all.get(name)!.write(name);
  }];
}

test("once two responses have followed each other closely, the others wait for the end of the turn", async () => {
  const [sent, respond] = await sockets();
  for (const name of "abcd") respond(name, 0.25);
  assert.equal(sent.join(""), "ab");
  await nextTurn();
  assert.equal(sent.join(""), "abcd");
  respond("e");
  assert.equal(sent.join(""), "abcde");
});

test("responses to a single connection, and rare responses, are sent at once", async () => {
  const [sent, respond] = await sockets();
  for (const name of "aaa") respond(name);
  respond("b", 2);
  respond("c");
  assert.equal(sent.join(""), "aaabc");
});

test("a slow handler ends the batch, so that responses do not wait for a long turn", async () => {
  const [sent, respond] = await sockets();
  for (const name of "abc") respond(name);
  respond("d", 5);
  respond("e", 0.5);
  assert.equal(sent.join(""), "abcd");
  await nextTurn();
  assert.equal(sent.join(""), "abcde");
});
