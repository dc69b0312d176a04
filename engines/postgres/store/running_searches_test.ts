import assert from "node:assert/strict";
import { test } from "node:test";
import { SILENT } from "../../../runtime/system/log.ts";
import { untilAborted } from "../../../runtime/util/async.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { createVirtualSystem } from "../../../testing/virtual_platform.ts";
import { RunningSearches } from "./running_searches.ts";

test("a search is repeated only if the signal for an abandoned search may have ended it", async () => {
  const clock = new VirtualClock();
  const sent = [];
  const query = () => new Promise((resolve, reject) => sent.push({ resolve, reject }));
  const searches = new RunningSearches({
    link: { run: (work, options) => untilAborted(work({ query }), options?.signal) },
    reader: { run: () => Promise.resolve([]) },
    system: createVirtualSystem({ clock }),
    log: SILENT,
  });
  const canceled = { code: "57014" };
  const timedOut = assert.rejects(searches.query("SELECT"), canceled);
  sent.pop().reject(canceled);
  await timedOut;

  const caller = new AbortController();
  const [abandoned, innocent, wrong] = [caller, {}, {}].map((options) =>
    searches.query("SELECT", [], options)
  );
  caller.abort();
  await assert.rejects(abandoned);
  for (const error of [canceled, canceled, { code: "42601" }]) sent.shift().reject(error);
  await assert.rejects(wrong, { code: "42601" });
  assert.equal(sent.length, 1);
  sent[0].resolve(["row"]);
  assert.deepEqual(await innocent, ["row"]);
});
