import assert from "node:assert/strict";
import { test } from "node:test";
import { AccountStreams } from "./account_streams.ts";

test("only the open streams of the account are checked, also if a stream is removed twice", async () => {
  const streams = new AccountStreams();
  const checked = [];
  const add = (id, name) => streams.add(id, () => Promise.resolve(checked.push(name)));
  const removeFirst = add("ada", "first");
  removeFirst();
  const removeSecond = add("ada", "second");
  add("ada", "third");
  add("bob", "other");
  removeFirst();
  removeSecond();
  await streams.recheck("ada");
  assert.deepEqual(checked, ["third"]);
});
