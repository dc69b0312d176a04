// test: heavy
/** Which command may finish an interrupted restore into a Worker, and what the store has afterwards. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Service } from "../../../mod.ts";
import { entriesOf, put } from "../../../tests/support/suites/worker_recovery.ts";
import { adminWorld } from "../../../tests/support/worlds/admin_world.ts";

const COPY = "store copy cloudflare:MUON/from cloudflare: --allow_lower_tokens";
const RESTORE = "store restore ~/file --allow_lower_tokens";
const OTHER = /Another restore .* has not ended/;
/** No check of a workflow removes this key. */
const OF_RUNS = "muon.flow/other";

@Service("shop")
class Shop {}

async function started(own = []) {
  const world = await adminWorld(Shop);
  const change = async (...steps) => {
    await world.perform("from", "commit", steps);
    assert.doesNotMatch(await world.muon("store backup ~/file cloudflare:MUON/from"), /exit/);
  };
  const interrupt = async (command, at = "endRestore") => {
    world.before = (operation) => operation === at && new Response(null, { status: 502 });
    assert.match(await world.muon(command), /until a restore has ended[^]*exit 1/);
    world.before = () => {};
  };
  const keysAfter = async (command) => {
    assert.doesNotMatch(await world.muon(command), /exit/);
    return (await entriesOf(world, "main")).map(([key]) => key);
  };
  await world.perform("main", "commit", own.map((key) => put(key, "own")));
  await change(put("a/1", 1), put("b/1", 1), put(OF_RUNS, 1));
  return Object.assign(world, { change, interrupt, keysAfter });
}

test("the same command finishes although the source has changed, and leaves nothing that it has lost", async () => {
  for (const command of [COPY, RESTORE]) {
    for (
      const [first, second] of [["", ""], ["", "--force"], ["--force", "--replace"], [
        "--replace",
        "--replace",
      ]]
    ) {
      using world = await started(["c/own"]);
      await world.interrupt(`${command} --except c ${first}`);
      await world.change(put("b/1"), put(OF_RUNS), put("a/2", 2));
      assert.deepEqual(await world.keysAfter(`${command} --except c ${second}`), ["a/1", "a/2", "c/own"]);
      assert.equal(await world.perform("main", "get", "muon.probe/restore"), undefined);
    }
  }
});

test("a copy with --force keeps the target's own entries, however often it is interrupted", async () => {
  using world = await started(["a/own"]);
  await world.interrupt(`${COPY} --force`);
  await world.change(put("b/1"), put(OF_RUNS), put("b/2", 2));
  await world.interrupt(`${COPY} --force`, "beginRestore");
  await world.change(put("b/3", 3));
  await world.interrupt(`${COPY} --force`);
  await world.change(put("b/3"));
  let isHeld = false;
  world.before = (operation) => {
    if (isHeld) throw new Error("connection lost");
    isHeld = operation === "beginRestore";
  };
  assert.match(await world.muon(`${COPY} --force`), /exit 1/);
  world.before = () => {};
  assert.match(await world.muon(COPY), OTHER);
  assert.deepEqual(await world.keysAfter(`${COPY} --force`), ["a/1", "a/own", "b/2", OF_RUNS]);
});

test("an entry that a service has written just before the store closed is not taken for a leftover", async () => {
  using world = await started();
  world.before = async (operation) => {
    if (operation === "beginRestore") await world.perform("main", "commit", [put("a/own", 1)]);
    return operation === "endRestore" && new Response(null, { status: 502 });
  };
  assert.match(await world.muon(`${COPY} --force`), /exit 1/);
  world.before = () => {};
  await world.change(put("a/1"));
  assert.deepEqual(await world.keysAfter(`${COPY} --force`), ["a/own", "b/1", OF_RUNS]);
});

test("a command that would leave a bucket half written does not open the store", async () => {
  for (
    const [first, second] of [
      [`${RESTORE} --force`, `${RESTORE} --force`],
      [`${COPY} --replace`, `${COPY} --force`],
      [COPY, `${COPY} --replace --buckets a`],
      [COPY, RESTORE],
    ]
  ) {
    using world = await started();
    await world.interrupt(first);
    await world.change(put("b/1"));
    assert.match(await world.muon(second), OTHER);
    assert.deepEqual(await world.keysAfter(`${RESTORE} --replace`), ["a/1", OF_RUNS]);
  }
});

test("the same keys need no deletion, and an open store no warning", async () => {
  using world = await started();
  world.before = (operation) => operation === "listUnique" && new Response(null, { status: 502 });
  assert.match(await world.muon(RESTORE), /^error /);
  await world.interrupt(RESTORE);
  world.before = async () => assert.ok(await world.perform("main", "get", "a/1"));
  assert.deepEqual(await world.keysAfter(RESTORE), ["a/1", "b/1", OF_RUNS]);
});

test("a partial backup under the same name is another restore", async () => {
  using world = await started();
  await world.interrupt(RESTORE);
  await world.muon("store backup ~/file cloudflare:MUON/from --buckets a");
  assert.match(await world.muon(`${RESTORE} --replace`), OTHER);
});

test("the record does not count for the mark of an earlier release's command", async () => {
  using world = await started();
  await world.interrupt(COPY);
  assert.ok(await world.perform("main", "get", "muon.probe/restore"));
  await world.perform("main", "beginRestore", "replace other");
  assert.match(await world.muon(COPY), OTHER);
});

test("a restore stops writing when another has taken over", async () => {
  for (const later of [0, 1, 2, 3]) {
    using world = await started();
    let commits;
    world.before = async (operation) => {
      if (operation === "beginRestore") commits = 0;
      if (operation !== "commitEach" || commits === undefined || commits++ < Math.min(later, 2)) return;
      world.before = () => {};
      await world.change(put("a/1", "second"));
      await world.keysAfter(`${RESTORE} --replace`);
      if (later === 3) return new Response(null, { status: 502 });
    };
    assert.match(await world.muon(COPY), /Another restore has written[^]*exit 1/);
    assert.deepEqual((await entriesOf(world, "main"))[0], ["a/1", '"second"']);
  }
});

test("a repeated end does not take the mark of another restore for its own", async () => {
  using world = await started();
  world.before = async (operation) => {
    if (operation !== "endRestore") return;
    world.before = () => {};
    await world.perform("main", "beginRestore", "other");
    throw new Error("connection lost");
  };
  assert.match(await world.muon(COPY), /Another restore has written[^]*exit 1/);
});

test("only the same command learns that the store was opened, and only once", async () => {
  using world = await started();
  await world.interrupt(RESTORE);
  await world.perform("main", "endRestore", await world.perform("main", "restoring"));
  assert.match(await world.muon(COPY), /has entries already/);
  assert.match(await world.muon(RESTORE), /had written all entries.*\n0 entries.*\n$/);
  assert.match(await world.muon(RESTORE), /has entries already/);

  using early = await started();
  await early.interrupt(RESTORE, "beginRestore");
  await early.perform("main", "commit", [put("a/own", 1)]);
  assert.match(await early.muon(RESTORE), /has entries already/);
});

test("a key that the object cannot take is refused while the store is open", async () => {
  using world = await started();
  await world.change(put(`a/${"ü".repeat(3_999)}`, 1));
  await world.keysAfter(COPY);
  await world.perform("from", "commit", [put(`a/${"ü".repeat(3_999)}x`, 1)]);
  assert.match(await world.muon(`${COPY} --force`), /^error .*at most 8000 bytes/);
  assert.equal(await world.perform("main", "restoring"), undefined);
});

test("only muon store repeats requests, and not those that are refused", async () => {
  using world = await started();
  const requestsOf = async (command, status) => {
    world.requests.length = 0;
    world.before = () => new Response(null, { status });
    assert.match(await world.muon(command), status === 302 ? /behind a path or a login/ : /HTTP 502/);
    return world.requests.length;
  };
  assert.equal(await requestsOf("health", 502), 1);
  assert.equal(await requestsOf(COPY, 302), 1);
  const repeats = await requestsOf(COPY, 502);
  assert.ok(repeats > 1 && repeats <= 8, `${repeats} requests`);
});
