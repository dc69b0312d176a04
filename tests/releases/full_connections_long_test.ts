/** Full connections between the current code and the last release, in both directions. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { LIMITS } from "../../runtime/base/model/policy.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { openStreams, startFeed } from "../support/feed.ts";
import { lastRelease } from "../support/releases.ts";

const COUNT = 10_000;

const { commit, folder, skip } = lastRelease();

const load = () => import(pathToFileURL(join(folder, "mod.ts")).href);
for (const transport of ["ws", "grpc"]) {
  test(`${transport}: a node of ${commit} serves streams over extra connections`, { skip }, async () => {
    await using feed = await startFeed(transport, { node: await load() });
    const streams = await openStreams(COUNT, () => feed.client.feed());
    await feed.call("Publish");
    for (const stream of streams) assert.equal((await stream.next()).value, "news");
    assert.equal(feed.state.peers.size, Math.ceil(COUNT / LIMITS.maxStreams));
  });

  test(
    `${transport}: the calls of a caller of ${commit} wait on its one connection`,
    { skip },
    async () => {
      await using feed = await startFeed(transport, { caller: await load() });
      const calls = Promise.all(Array.from({ length: COUNT }, () => feed.call("Hang")));
      await until(() => feed.state.hanging === LIMITS.maxStreams);
      feed.state.released.resolve();
      assert.deepEqual(new Set(await calls), new Set(["released"]));
    },
  );
}
