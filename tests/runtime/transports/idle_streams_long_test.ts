/** Thousands of streams of one node that are idle or not read: the items of others, the calls beside them, and memory. */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { type ClientHttp2Session, connect } from "node:http2";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { until } from "../../../testing/conformance/real_time.ts";
import { currentRuntime } from "../../../tools/runtimes.ts";
import { type Spawned, spawnOn } from "../../support/processes.ts";
import { FLOOD_ITEM, openStreams, startFeed } from "../../support/feed.ts";
import { NEEDS_LINUX } from "../../support/systems.ts";

const STREAMS = 20_000;
/** The clients use HTTP/2, because a process may often have fewer files open than there are streams. */
const STREAMS_OF_CLIENT = 500;
/** Most resident memory of a stream in each process, in bytes. It includes garbage that is not collected yet. */
const MEMORY_OF_STREAM = 50_000;

function residentBytes({ pid }: Spawned): number {
  return 1_024 * Number(/VmRSS:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, "utf8"))![1]);
}

/** Opens a stream of events. Each of the returned promises resolves when its item has arrived. */
function follow(client: ClientHttp2Session): Record<"welcome" | "news", Promise<void>> {
  const [welcome, news] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  let received = "";
  client.request({ ":path": "/feed", accept: "text/event-stream" }).on("error", () => {}).on(
    "data",
    (chunk) => {
      received += chunk;
      if (received.includes("welcome")) welcome.resolve();
      if (received.includes("news")) news.resolve();
    },
  );
  return { welcome: welcome.promise, news: news.promise };
}

test(
  "20,000 idle streams get their items, and calls go on",
  { skip: NEEDS_LINUX, timeout: 120_000 },
  async () => {
    await using stack = new AsyncDisposableStack();
    const folder = mkdtempSync(join(tmpdir(), "muon-idle-"));
    stack.defer(() => rmSync(folder, { recursive: true }));
    const env = { MUON_REGISTRY: "file", MUON_REGISTRY_ADDRESS: folder, MUON_BROKER: "memory" };
    const node = stack.use(spawnOn(currentRuntime(), "tests/fixtures/feed.ts", { env }));
    const args = ["api", "--api_address", "127.0.0.1:0"];
    const gateway = stack.use(spawnOn(currentRuntime(), "toolkit/cli/muon.ts", { env, args }));
    const [url] = await gateway.ready(/http:\/\/127[\d.:]+/);
    const call = async (path: string, method = "GET") => {
      const response = await fetch(url + path, { method });
      await response.text();
      return response.ok;
    };
    await until(() => call("/ping"));
    const processes = Object.entries({ gateway, node }).map(([name, one]) => ({
      name,
      one,
      before: residentBytes(one),
    }));

    const news: Promise<void>[] = [];
    while (news.length < STREAMS) {
      const client = connect(url).on("error", () => {});
      stack.defer(() => client.destroy());
      const streams = Array.from({ length: STREAMS_OF_CLIENT }, () => follow(client));
      await Promise.all(streams.map(({ welcome }) => welcome));
      news.push(...streams.map((stream) => stream.news));
      assert.ok(await call("/ping"), `a call beside ${news.length} streams`);
    }
    assert.ok(await call("/publish", "POST"));
    await Promise.all(news);

    for (const { name, one, before } of processes) {
      const each = Math.round((residentBytes(one) - before) / STREAMS);
      console.log(`${name} on ${currentRuntime()}: ${each} bytes for each stream`);
      assert.ok(each < MEMORY_OF_STREAM, `the ${name} needs ${each} bytes for each stream`);
    }
  },
);

for (const transport of ["ws", "grpc"]) {
  test(
    `${transport}: readers that have stopped do not end a stream that is read`,
    { timeout: 120_000 },
    async () => {
      await using feed = await startFeed(transport);
      const read = feed.call("Flood")[Symbol.asyncIterator]();
      await read.next();
      // Each keeps at least a quarter of an item, and together they would keep more than the connection may.
      const stalled: AsyncIterator<unknown>[] = [];
      while (stalled.length < 1_200) {
        stalled.push(...await openStreams(20, () => feed.call("Flood")));
        assert.equal((await read.next()).value.length, FLOOD_ITEM.length);
        assert.equal(await feed.call("Ping"), "pong");
      }
      await assert.rejects(stalled[0].next(), { status: "resource_exhausted" });
      assert.equal((await stalled.at(-1).next()).done, false);
    },
  );
}
