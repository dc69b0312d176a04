/** Nodes of 7c65f33 beside current nodes that are ready, and that are not. */
// test: once
import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { ROOT } from "../../tools/runtimes.ts";
import { release } from "../support/releases.ts";
import { serverOrSkip } from "../support/server.ts";
import { BILLING, Deployment, misspelt, untilWorking } from "./deployment.ts";

const old = release("7c65f33");
const { skip, url: database } = await serverOrSkip("postgres");

test("a node of 7c65f33 gets the work of a current node that is not ready", {
  skip: old.skip || skip,
  timeout: 240_000,
}, async () => {
  cpSync(join(ROOT, BILLING), join(old.folder, BILLING));
  await using system = new Deployment({});
  const released = await system.deploy("old", database, old.folder);
  await system.load();
  const wrong = await system.deploy("wrong", misspelt(database));
  assert.equal(await system.handled(200), 0);
  const current = await system.deploy("new", database);
  await Promise.all([untilWorking(released), untilWorking(current)]);

  // The release reads the marked record, and calls all three nodes.
  const oldHealth = system.muon(["health", "--json"], old.folder);
  assert.equal(await oldHealth.exited, 0, oldHealth.stderr);
  assert.equal(JSON.parse(oldHealth.stdout).length, 3);
  assert.equal(await released.stop(), 0);
  assert.equal(await system.handled(100), 0);
  assert.deepEqual(system.failures, []);
  assert.doesNotMatch(wrong.stdout, /began/);

  // A node of the release whose check fails is no reason to pause, and `muon health` names it.
  await system.deploy("bad", misspelt(database), old.folder);
  await current.stop();
  await untilWorking(wrong, ["began event"]);
  const health = system.muon(["health"]);
  assert.equal(await health.exited, 1);
  assert.match(health.stdout, /billing bad is not ready: database/);
});
