import assert from "node:assert/strict";
import { test } from "node:test";
import { ChangeFeed } from "./change_feed.ts";

function subscribe(feed, prefix, signal = new AbortController().signal) {
  const subscriber = { prefix, exact: false, session: { signal, wake() {} }, changes: new Map() };
  feed.add(subscriber);
  return subscriber;
}

test("a prefix is forgotten with its last watch", () => {
  const feed = new ChangeFeed((key) => key);
  const leaving = new AbortController();
  subscribe(feed, "a");
  subscribe(feed, "b", leaving.signal);
  leaving.abort();
  assert.deepEqual(feed.watched(1), [{ prefix: "a", exact: false }]);
});

test("a watch is removed for the changes that it has left unread, and not for one large batch", () => {
  const feed = new ChangeFeed((key) => key, 2);
  const leaving = new AbortController();
  const [quick, slow] = [subscribe(feed, "a"), subscribe(feed, "a", leaving.signal)];
  feed.distribute(["a1", "a2", "a3"]);
  assert.deepEqual(feed.take(quick), ["a1", "a2", "a3"]);
  feed.distribute(["a4"]);
  assert.equal(feed.take(slow), undefined);
  // The removed watch must not count as leaving a second time, which would end the feed.
  leaving.abort();
  assert.deepEqual([feed.take(quick), feed.size], [["a4"], 1]);
});
