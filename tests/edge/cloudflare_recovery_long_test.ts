// test: once
/** Backups and restores on workerd, with writers and with lost requests. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { OBJECTS, startWorkers } from "../support/miniflare.ts";
import {
  assertEachLoss,
  assertSnapshots,
  entriesIn,
  LOSSES,
  NO_SNAPSHOT,
  openAccounts,
  put,
} from "../support/suites/worker_recovery.ts";
import { ownerOf, SECRET } from "../support/worlds/admin_world.ts";

const workers = await startWorkers([{
  name: "shop",
  main: "tests/fixtures/cloudflare/recovery.ts",
  compatibilityFlags: ["nodejs_compat"],
  variables: { MUON_ADMIN_SECRET: SECRET },
  ...OBJECTS,
}]);
after(() => workers[Symbol.asyncDispose]());

test("a backup and a copy have the entries of one moment, and the Worker logs them", async () => {
  using owner = await ownerOf(workers.url);
  await assertSnapshots(owner);
  for (const line of [/a copy reads the store/, /restore has begun/, /restore has ended/]) {
    await workers.printed(line);
  }
});

test("a forced backup warns if the log no longer reaches back", async () => {
  using owner = await ownerOf(workers.url);
  const [first] = await openAccounts(owner, "main", 1_100);
  owner.before = async (operation) => {
    if (operation !== "snapshot") return;
    await owner.perform("main", "commit", [put(first, 1)]);
    await owner.perform("main", "forget");
  };
  assert.match(await owner.muon("store backup ~/file --force"), NO_SNAPSHOT);
  assert.equal((await entriesIn(owner, "file")).length, 1_100);
});

for (const action of ["restore", "copy"]) {
  for (const loss of LOSSES) {
    test(`a ${action} ends whichever request is lost: ${loss}`, async () => {
      using owner = await ownerOf(workers.url);
      await assertEachLoss(owner, action, loss);
    });
  }
}
