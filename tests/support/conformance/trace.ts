/**
 * The conformance suite for trace readers.
 *
 * @module
 */

import assert from "node:assert/strict";
import { MuonError } from "../../../mod.ts";
import type { Traces } from "../../../os/mod.ts";
import {
  eventually,
  inTrace,
  type PartSuite,
  registerDeadNode,
  testDefinerOf,
  testServiceOf,
} from "./part.ts";

/**
 * Defines the conformance tests for a trace reader. The services of the harness must not sample any traces on their
 * own.
 */
export function testTraces(suite: PartSuite<Traces>): void {
  const run = testDefinerOf("trace", suite);

  run("calls and events of two services form one tree, with their log lines", async (harness) => {
    const { part, start } = harness;
    await start(
      (service) =>
        testServiceOf("stock", () => ({}))(service).subscribe("taken", (_, ctx) => ctx.log.info("handled"), {
          everyNode: true,
        }),
      { name: "stock", id: "a" },
    );
    const shopService = await start(
      testServiceOf("shop", async (_, ctx) => {
        await ctx.call("stock", "Test.Run", {});
        return await ctx.publish("taken", {});
      }),
      { id: "b" },
    );
    for (const digit of "ab") await shopService.call("shop", "Test.Run", {}, inTrace(digit));
    await eventually(harness, async () => (await part.read("a".repeat(32))).spans.length >= 6);
    const { spans, lines, omitted, unread } = await part.read("a".repeat(32));
    const pathOf = (id: string | undefined): string => {
      const span = spans.find((each) => each.id === id);
      return span === undefined ? "" : `${pathOf(span.parent)}/${span.kind}`;
    };
    assert.deepEqual(spans.map(({ id, recordedBy }) => `${pathOf(id)} ${recordedBy.node}`).sort(), [
      "/client shop-b",
      "/client/server shop-b",
      "/client/server/client shop-b",
      "/client/server/client/server stock-a",
      "/client/server/producer shop-b",
      "/client/server/producer/consumer stock-a",
    ]);
    assert.deepEqual([lines.map(({ message }) => message), omitted, unread], [["handled"], 0, []]);
  });

  run(
    "search returns each trace once, the newest first, and failed calls that were not sampled",
    async ({ part, start, advance }) => {
      const shopService = await start(
        testServiceOf(
          "shop",
          ({ fail }: { fail: boolean }) => fail ? Promise.reject(new MuonError("aborted", "no")) : {},
        ),
      );
      for (
        const [digit, fail, sampled] of [["a", false, true], ["b", true, true], ["c", true, false]] as const
      ) {
        await shopService.call("shop", "Test.Run", { fail }, inTrace(digit, { sampled })).catch(() => {});
        await advance(20);
      }
      const searchTraces = async (query = {}) =>
        (await part.search({ service: "shop", ...query })).spans.map(({ trace }) => trace[0]).join("");
      assert.equal(await searchTraces(), "cba");
      assert.equal(await searchTraces({ failed: true }), "cb");
      assert.equal(await searchTraces({ failed: false, endpoint: "Test.Run" }), "a");
      assert.equal(await searchTraces({ limit: 1 }), "c");
      for (
        const query of [{ service: "stock" }, { endpoint: "Test.Other" }, { minDuration: 60_000 }, {
          since: 1e14,
        }]
      ) {
        assert.equal(await searchTraces(query), "");
      }
      assert.equal((await part.read("b".repeat(32))).spans.length, 2);
    },
  );

  run("a node that does not respond is named, and wrong inputs are refused", async ({ part, start }) => {
    await registerDeadNode(await start(testServiceOf("shop", () => {})), "shop");
    for (
      const { spans, unread } of [await part.read("f".repeat(32)), await part.search({ service: "other" })]
    ) {
      assert.deepEqual([spans, unread.map(({ node }) => node)], [[], ["shop-dead"]]);
    }
    await assert.rejects(part.read("42"), { status: "invalid_argument" });
    await assert.rejects(part.search({ servise: "shop" } as never), /servise: is unknown/);
  });
}

// Re-export these types, so that a user's declaration files can name them in inferred types.
export type { TraceQuery } from "../../../os/trace/trace.ts";
