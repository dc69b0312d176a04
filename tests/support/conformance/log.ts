/**
 * The conformance suite for log readers.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { LogBatch, LogQuery, Logs } from "../../../os/mod.ts";
import {
  collectStream,
  eventually,
  inTrace,
  type PartSuite,
  registerDeadNode,
  testDefinerOf,
  testServiceOf,
} from "./part.ts";

const loggingService = (name: string) =>
  testServiceOf(name, (messages: readonly string[], ctx) => {
    for (const message of messages) {
      ctx.log[message.endsWith("!") ? "error" : "info"](message, { password: "hunter2" });
    }
  });
const linesOf = (batches: readonly LogBatch[]) =>
  batches.flatMap(({ lines }) => lines).filter(({ method }) => method === "Test.Run");
const messagesOf = (batches: readonly LogBatch[]) => linesOf(batches).map(({ message }) => message);

/** Defines the conformance tests for a log reader. The services of the harness must log at the level `info` and above. */
export function testLogs(suite: PartSuite<Logs>): void {
  const run = testDefinerOf("log", suite);

  run(
    "lines of all nodes come in one order, without secrets, and can be filtered",
    async ({ part, start, advance }) => {
      const shopService = await start(loggingService("shop"), { id: "1" });
      await start(loggingService("stock"), { id: "2" });
      for (const [service, message] of [["shop", "a"], ["stock", "b!"], ["shop", "c"]] as const) {
        await shopService.call(service, "Test.Run", [message], inTrace(message[0]!));
        await advance(20);
      }
      const lines = linesOf(await Array.fromAsync(part.read()));
      assert.deepEqual(lines.map(({ message, recordedBy }) => `${message} ${recordedBy.node}`), [
        "a shop-1",
        "b! stock-2",
        "c shop-1",
      ]);
      assert.equal(lines[0]!.password, "[redacted]");
      const readMessages = async (query: LogQuery) => messagesOf(await Array.fromAsync(part.read(query)));
      assert.deepEqual(await readMessages({ service: "shop" }), ["a", "c"]);
      assert.deepEqual(await readMessages({ level: "warn" }), ["b!"]);
      assert.deepEqual(await readMessages({ trace: "c".repeat(32) }), ["c"]);
      assert.deepEqual(await readMessages({ since: Date.parse(lines[1]!.time) }), ["b!", "c"]);
      await assert.rejects(readMessages({ level: "loud" as never }), { status: "invalid_argument" });
    },
  );

  run(
    "many lines come in batches, and a node that does not respond is named once",
    async ({ part, start }) => {
      const shopService = await start(loggingService("shop"));
      const messages = Array.from({ length: 250 }, (_, index) => String(index));
      await shopService.call("shop", "Test.Run", messages);
      await registerDeadNode(shopService, "shop");
      const batches = await Array.fromAsync(part.read({ service: "shop" }));
      assert.deepEqual(messagesOf(batches), messages);
      assert.ok(batches.every(({ lines }) => lines.length <= 100));
      assert.deepEqual(batches.flatMap(({ unread }) => unread.map(({ node }) => node)), ["shop-dead"]);
      assert.deepEqual(await Array.fromAsync(part.read({ service: "nobody" })), [{ lines: [], unread: [] }]);
    },
  );

  run("follow continues with new lines and new nodes", async (harness) => {
    const shopService = await harness.start(loggingService("shop"));
    await shopService.call("shop", "Test.Run", ["old"]);
    await using batches = collectStream((signal) => harness.part.read({ follow: true }, { signal }));
    await eventually(harness, () => messagesOf(batches.items).length === 1);
    await shopService.call("shop", "Test.Run", ["new"]);
    await eventually(harness, () => messagesOf(batches.items).length === 2);
    await harness.start(loggingService("stock"));
    await shopService.call("stock", "Test.Run", ["other node"]);
    await eventually(harness, () => messagesOf(batches.items).length >= 3);
    assert.deepEqual(messagesOf(batches.items), ["old", "new", "other node"]);
  });
}

// Re-export these types, so that a user's declaration files can name them in inferred types.
export type { LogQuery } from "../../../os/log/log.ts";
export type { RecordedLine } from "../../../runtime/base/model/span.ts";
