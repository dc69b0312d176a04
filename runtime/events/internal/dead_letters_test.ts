/** Which dead letters a change of all of them reaches, and how many it holds at a time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  countDeadLetters,
  listDeadLetters,
  redactAndShorten,
  redriveDeadLetters,
  removeDeadLetters,
} from "./dead_letters.ts";

/** A store with dead letters of these times. An event that is delivered again fails again at once. */
function storeOf(times) {
  const letters = new Set(times.map((time, id) => ({ topic: "t", time, message: { id: `${id}` } })));
  const store = {
    letters,
    steps: [],
    async *[Symbol.asyncIterator]() {
      for (const letter of letters) yield (store.steps.push("read"), letter);
    },
    remove: (letter) => (store.steps.push("remove"), letters.delete(letter)),
    redrive: (letter) => (letters.delete(letter), letters.add({ ...letter })),
  };
  return store;
}

test("each dead letter is changed before the next is read", async () => {
  const store = storeOf([1, 2]);
  assert.equal(await removeDeadLetters(store, {}), 2);
  assert.deepEqual(store.steps.slice(-4), ["read", "remove", "read", "remove"]);
});

test("an event that fails again in the same ms is delivered only once", async () => {
  assert.deepEqual(await redriveDeadLetters(storeOf([5, 5, 5]), {}), { again: 3 });
});

test("a change spares what has come after its count, also with an earlier time, or in the place of another", async () => {
  for (const [isOneGone, time] of [[false, 1], [true, 9]]) {
    const store = storeOf([5, 8]);
    const counted = await countDeadLetters(store, {});
    const later = { topic: "t", time, message: { id: "later" } };
    if (isOneGone) store.letters.delete([...store.letters][0]);
    store.letters.add(later);
    await removeDeadLetters(store, { counted });
    assert.deepEqual([...store.letters], [later]);
  }
  assert.equal(await removeDeadLetters(storeOf([0]), { counted: { count: 0, newest: 0 } }), 0);
});

test("an excerpt searches only the beginning of a long text, and hides a secret that goes on beyond it", () => {
  const long = "s3cret".repeat(10_000);
  for (
    const text of [
      `{"token":"${long}"}`,
      `[["token","${long}"]]`,
      `nats://ada:${long}@host`,
      `{"token":"${"\\\\".repeat(30_000)}"}`.replace(':"', ':"s3cret!'),
    ]
  ) {
    assert.match(redactAndShorten(`${text} the end`), /^.{1,20}\[redacted\]?…$/);
  }
  assert.equal(redactAndShorten(long), `${long.slice(0, 1_999)}…`);
});

test("only a list of one dead letter has its whole event, and hides the secrets at its end", async () => {
  const eventOf = async (length, limit, filter) => {
    const body = new TextEncoder().encode(JSON.stringify({ text: "a".repeat(length), token: "s3cret" }));
    const letter = { topic: "t", time: 1, reason: "", message: { id: "1", header: {}, body } };
    return (await listDeadLetters([letter], limit, filter)).latest[0].event;
  };
  assert.match(await eventOf(400_000, 1, { whole: true }), /^\{"text":"a{400000}","token":"\[redacted\]"\}$/);
  assert.equal((await eventOf(600_000, 1, { whole: true })).length, 500_000);
  assert.equal((await eventOf(3_000, 2, { whole: true })).length, 2_000);
  assert.equal((await eventOf(3_000, 1, {})).length, 2_000);
});
