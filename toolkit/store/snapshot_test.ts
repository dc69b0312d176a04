// test: heavy
/** The backup of a Worker whose services go on writing. */
import assert from "node:assert/strict";
import { mkdirSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { Service } from "../../mod.ts";
import {
  assertSnapshots,
  entriesIn,
  entriesOf,
  NO_SNAPSHOT,
  openAccounts,
  put,
} from "../../tests/support/suites/worker_recovery.ts";
import { NEEDS_POSIX } from "../../tests/support/systems.ts";
import { adminWorld } from "../../tests/support/worlds/admin_world.ts";

const MINUTE = 60_000;

@Service("shop")
class Shop {}

/** `backUp` calls a function before each page but the first, with the number of that request. */
async function bank(accounts = 1_100) {
  const world = await adminWorld(Shop);
  const keys = await openAccounts(world, "main", accounts);
  const commit = (...steps) => world.perform("main", "commit", steps);
  const backUp = (between, flags = "") => {
    let pages = 0;
    world.before = async (operation) =>
      void (/snapshot|dump/.test(operation) && pages++ > 0 && await between(pages));
    return world.muon(`store backup ~/file ${flags}`.trim());
  };
  const assertExact = async (between) => {
    assert.doesNotMatch(await backUp(between), /snapshot|exit/);
    assert.deepEqual(await entriesIn(world, "file"), await entriesOf(world, "main"));
  };
  const forget = async () => {
    world.played.database.exec(
      "UPDATE forgotten SET revision=(SELECT max(revision) FROM change); DELETE FROM change",
    );
    await commit(put("accounts/new", 1));
  };
  return Object.assign(world, { keys, commit, backUp, assertExact, forget });
}

/** Makes a folder, which does not exist yet, the one for temporary files. */
function temporaryIn({ folder }) {
  const { TMPDIR } = process.env;
  return {
    path: process.env.TMPDIR = join(folder, "temporary"),
    [Symbol.dispose]() {
      if (TMPDIR === undefined) delete process.env.TMPDIR;
      else process.env.TMPDIR = TMPDIR;
    },
  };
}

test("a backup and a copy have the entries of one moment", async () => {
  using world = await adminWorld(Shop);
  await assertSnapshots(world);
});

test("a backup has the last value and expiry of each key once, and no entry that is gone", async () => {
  using world = await bank();
  const { keys, commit, played: { clock } } = world;
  await commit(put("a/expires", 1, MINUTE), put("a/stays", 1, 9 * MINUTE), put("a/kept", 1, MINUTE));
  await commit(put("a/gone", 1), put("a/gone/not", 1));
  const start = clock.wall();
  await world.assertExact(async () => {
    await commit(
      put("a/first", 1),
      put("a/kept", 2),
      put("a/gone"),
      put(keys[0]),
      put(keys[1], 1, 5 * MINUTE),
    );
    await commit(put(keys[0], 2), put(keys[994], 3), put(keys[995], 4), put(keys[1_099]), put("z/last", 1));
    await clock.advance(2 * MINUTE);
  });
  const lines = readFileSync(join(world.folder, "file"), "utf8").trim().split("\n").map(JSON.parse);
  assert.deepEqual(
    lines.filter(({ expires }) => expires).map(({ key, expires }) => [key, expires - start]),
    [["a/stays", 9 * MINUTE], [keys[1], 5 * MINUTE]],
  );
});

test("changes that need several requests are all in the backup, also if the later pages have become empty", async () => {
  using world = await bank(2_100);
  const { keys, commit } = world;
  await world.assertExact(async (request) => {
    if (request === 3) await commit(...keys.map((key, at) => put(key, at < 2_000 ? at : undefined)));
    if (request === 4) await commit(put(keys[5], "again"), put(keys[1_999]));
  });
});

test(
  "changes that do not fit in memory wait in a file, and no response has them all",
  { skip: NEEDS_POSIX },
  async () => {
    using world = await bank();
    const { keys, commit } = world;
    const large = (at, text) => put(keys[at], text.repeat(1_900_000));
    using temporary = temporaryIn(world);
    mkdirSync(temporary.path);
    const hasFile = [];
    await world.assertExact(async (request) => {
      hasFile.push(
        readdirSync(temporary.path, { recursive: true }).some((name) => name.endsWith("changes.jsonl")),
      );
      for (let at = 0; request === 2 && at < 20; at++) await commit(large(2 * at, "a"));
      if (request === 6) await commit(put(keys[0]), put(keys[1], 1), put(keys[2], 2));
    });
    assert.deepEqual(hasFile, [false, false, false, true, true, true, true]);
  },
);

test("the log must only reach back to the previous page", async () => {
  using world = await bank();
  await world.assertExact(() => world.forget());
  assert.equal(world.played.logged(/a backup or a copy reads/), 2, "the command, and the comparison");
});

test("a backup needs --force if the log no longer reaches back", async () => {
  for (const changes of [1, 1_100]) {
    using world = await bank();
    const output = await world.backUp(async (request) => {
      if (request === 2) await world.commit(...world.keys.slice(0, changes).map((key) => put(key, 1)));
      // With many changes, a part of their revision has been read.
      if (request === (changes === 1 ? 2 : 3)) await world.forget();
    }, "--force");
    assert.match(output, NO_SNAPSHOT);
    assert.equal((await entriesIn(world, "file")).length, 1_101);
  }
});

test("a backup fails and keeps the last file if the object has gone back in time", async () => {
  using world = await bank();
  await world.backUp(() => {});
  const lastFile = readFileSync(join(world.folder, "file"), "utf8");
  const output = await world.backUp(() => world.played.database.exec("DELETE FROM change"));
  assert.match(output, /^error .* no snapshot of one moment[^]*--force[^]*exit 1/);
  assert.equal(readFileSync(join(world.folder, "file"), "utf8"), lastFile);
});

test("a forced backup ends with a warning if the writers stay faster", async () => {
  using world = await bank(2_100);
  const { database } = world.played;
  const output = await world.backUp(() =>
    database.exec(
      "INSERT INTO change SELECT (SELECT max(revision) FROM change) + 1, 'z/' || key FROM kv LIMIT 1000",
    ), "--force");
  assert.match(output, NO_SNAPSHOT);
  assert.equal((await entriesIn(world, "file")).length, 2_100);
});

test("a backup leaves no temporary file, and works without them", { skip: NEEDS_POSIX }, async () => {
  using world = await bank();
  using temporary = temporaryIn(world);
  const output = await world.backUp(() => world.commit(put("a/b", 1)));
  assert.match(output, /set TMPDIR[^]*no snapshot[^]*exit 1/);
  assert.match(await world.backUp(() => {}), /1101 entries/);
  mkdirSync(temporary.path);
  await world.assertExact(() => assert.equal(readdirSync(temporary.path).length, 1));
  const refused = await world.backUp(() => world.perform("main", "beginRestore", "other"));
  assert.match(refused, /^error .*a restore has not ended/);
  assert.deepEqual(readdirSync(temporary.path), []);
});
