// test: heavy
/** `tests/edge/cloudflare_recovery_long_test.ts` loses each request in each way. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Service } from "../../../mod.ts";
import { assertEachLoss, put } from "../../../tests/support/suites/worker_recovery.ts";
import { adminWorld } from "../../../tests/support/worlds/admin_world.ts";
import { withRetriedRequests } from "./retrying_client.ts";

@Service("shop")
class Shop {}

test("a restore ends whichever response is lost", async () => {
  using world = await adminWorld(Shop);
  await assertEachLoss(world, "restore", "after");
});

test("a repeated request has the result of its first attempt", async () => {
  using world = await adminWorld(Shop);
  const once = (operation, input) => world.perform("main", operation, input);
  const twice = withRetriedRequests(once, { repeating: (send) => send(false).then(() => send(true)) });
  const ifNew = (...steps) => steps.map((step) => ({ ...step, revision: 0 }));
  const unique = { table: "users", field: "email" };
  await twice("addUnique", unique);
  const revision = await once("commit", [put("a/1", 12), put("a/2", 1), put("users/a", { email: "a" })]);
  const [written, deleted, refused, ...conflicts] = await twice("commitEach", [
    ifNew(put("a/3", 1), put("a/4"), { key: "a/1x" }),
    [{ ...put("a/2"), revision }, { key: "a/1", revision }],
    [put("users/b", { email: "a" })],
    ...[1, 13, 123, undefined].map((value) => ifNew(put("a/1", value))),
    [{ ...put("a/5", 1), revision }],
  ]);
  assert.equal(written.revision, (await once("get", "a/3")).revision);
  assert.equal(deleted.revision, 0);
  assert.equal(refused.failure.status, "already_exists");
  assert.deepEqual(conflicts.map(({ revision }) => revision), Array(5).fill(undefined));
  assert.equal(await twice("dropUnique", unique), true);
  await assert.rejects(twice("endRestore", "none"), { status: "aborted" });
});
