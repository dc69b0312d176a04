// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { until } from "../../../testing/conformance/real_time.ts";
import { OpenList, OpenLists } from "./open_lists.ts";

test(
  "a list whose iterator was dropped is forgotten",
  { skip: !globalThis.Bun && "needs Bun.gc" },
  async () => {
    const [lists, kept] = [new OpenLists(), new OpenList("a/1", "a0")];
    lists.add(kept);
    for (let n = 0; n < 100; n++) lists.add(new OpenList("a/1", "a0"));
    // The collector takes any number on the stack for a reference, so a few lists may stay.
    await until(() => (globalThis.Bun.gc(true), lists.all().length < 10));
    assert.ok(lists.all().includes(kept) && !lists.all().includes(undefined));
  },
);
