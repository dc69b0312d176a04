import assert from "node:assert/strict";
import { test } from "node:test";
import { SILENT } from "../../../runtime/base/log/log.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { createVirtualSystem } from "../../../testing/virtual_platform.ts";
import { RunningSearches } from "./running_searches.ts";

function world() {
  const clock = new VirtualClock();
  const [sent, ended] = [[], new Set()];
  const query = (sql) =>
    new Promise((resolve, reject) => sent.push({ comment: sql.split(" ")[0], resolve, reject }));
  const cancel = (_, [comments]) =>
    Promise.resolve(JSON.parse(comments).map((comment) => ended.add(comment)));
  const searches = new RunningSearches({
    link: { run: (work, options) => untilAborted(work({ query }), options?.signal) },
    reader: { run: (work) => work({ query: cancel }) },
    system: createVirtualSystem({ clock }),
    log: SILENT,
  });
  return { clock, sent, ended, searches };
}

test("comments repeat, and one is ended only when none of its callers waits", async () => {
  const { clock, sent, ended, searches } = world();
  const begin = () => {
    const caller = new AbortController();
    searches.query("SELECT", [], caller).catch(() => {});
    return { ...sent.at(-1), giveUp: () => (caller.abort(), clock.advance(20)) };
  };
  begin().resolve([]);
  await clock.advance(0);
  const all = Array.from({ length: 17 }, begin);
  assert.deepEqual([all[0].comment, all[15].comment], [sent[0].comment, all[16].comment]);
  await all[15].giveUp();
  assert.notEqual(begin().comment, all[15].comment);
  await all[0].giveUp();
  assert.notEqual(begin().comment, all[0].comment);
  assert.deepEqual([...ended], [all[0].comment]);
  all[16].resolve([]);
  await clock.advance(20);
  assert.deepEqual([...ended], [all[0].comment, all[15].comment]);
  for (const { resolve } of sent) resolve([]);
  await clock.advance(20);
  ended.clear();
  await clock.advance(1_000);
  assert.equal(ended.size, 0);
});

test("a search is repeated only if the signal for an abandoned search may have ended it", async () => {
  const { sent, searches } = world();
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
