/** The requests of one method take all connections that `fetch` has on Node and Bun, and other methods go on. */
// test: heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { PROGRESS_CHECK_INTERVAL } from "../../../runtime/client/internal/unanswered_calls.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { openStreams, startFeed } from "../../support/feed.ts";

/** Requests that `fetch` makes at a time there. */
const LIMIT = 256;

test("http: more streams than fetch has connections get their items, and calls go on", async () => {
  await using feed = await startFeed("http");
  const streams = await openStreams(LIMIT + 10, () => feed.call("Feed"));
  await feed.call("Publish");
  for (const stream of streams) assert.equal((await stream.next()).value, "news");
});

for (const transport of ["http", "mucp"]) {
  test(`${transport}: calls that hang stop no other method`, async () => {
    await using feed = await startFeed(transport);
    const calls = Promise.all(Array.from({ length: LIMIT + 10 }, () => feed.call("Hang")));
    await until(() => feed.state.hanging >= LIMIT);
    await sleep(2 * PROGRESS_CHECK_INTERVAL);
    assert.equal(await feed.call("Ping"), "pong");
    feed.state.released.resolve();
    await calls;
  });
}
