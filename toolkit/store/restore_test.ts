// test: very heavy
/** Backups and restores of a Worker, whose services cannot be stopped. */
import assert from "node:assert/strict";
import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import * as z from "zod";
import { Method, Service, Subscribe, topic } from "../../mod.ts";
import { event, Every, kv, table, Workflow, workflows } from "../../os/mod.ts";
import { runMuon } from "../../tests/support/command.ts";
import { adminWorld, SECRET } from "../../tests/support/worlds/admin_world.ts";

const MINUTE = 60_000;
const users = table("users", z.object({ email: z.string() }), { unique: ["email"] });
const notes = kv("notes", z.string());
const reminded = topic("reminded", z.string());

@Service("shop", { uses: [notes] })
class Shop {
  done = new Set();

  @Method({ input: z.string() })
  async note(key, ctx) {
    await ctx.use(notes).set(key, "live");
    return "noted";
  }

  @Method()
  async begin(_, ctx) {
    await ctx.use(notes).set("brief", "a", {
      ttl: 60 * MINUTE,
      publish: event(reminded, "event", { delay: MINUTE }),
    });
    await workflows(ctx, "shop").wait("1").start();
    return "begun";
  }

  @Workflow({ perAccount: false, expose: ["start", "status", "result", "send", "cancel", "resume"] })
  async wait(_, flow) {
    await flow.sleep("pause", MINUTE);
    await flow.step("end", () => void this.done.add("run"));
  }

  @Subscribe(reminded, { queue: "shop" })
  remind(text) {
    this.done.add(text);
  }

  @Every(MINUTE)
  tick() {
    this.done.add("job");
  }
}

@Service("shop")
class Idle {}

async function filled(rows = 300) {
  const world = await adminWorld(Shop);
  await using mesh = await world.connect();
  await mesh.client("shop").begin();
  await Promise.all(
    Array.from({ length: rows }, (_, at) => mesh.use(users).set(`u${at}`, { email: `e${at}` })),
  );
  await world.played.clock.advance(5_000);
  return world;
}

/** Returns a Worker that has run for a moment, with the backup of another Worker in `~/file`. */
async function target() {
  using from = await filled();
  assert.match(await from.muon("store backup ~/file"), /^\d+ entries from cloudflare: to \S+\n$/m);
  const shop = new Shop();
  const world = await adminWorld(shop);
  copyFileSync(join(from.folder, "file"), join(world.folder, "file"));
  await world.played.fetch("/healthz");
  await world.played.clock.advance(10_000);
  const count = (prefix) =>
    world.played.database.prepare("SELECT count(*) AS n FROM kv WHERE key GLOB ?").get(`${prefix}*`).n;
  return Object.assign(world, { done: shop.done, count });
}

/** Runs a restore whose connection is lost before an operation, once some rows are written. */
async function interrupted(world, { at = "commitEach", flags = "" } = {}) {
  world.before = (operation) => {
    if (operation === at && world.count("users/") > 0) throw new Error("connection lost");
  };
  const output = await world.muon(`store restore ~/file ${flags}`);
  assert.match(output, /cannot use cloudflare: until a restore has ended[^]*connection lost[^]*exit 1/);
  world.before = () => {};
}

const RESTORED = /\d+ entries from \S+ to cloudflare:.*\n$/;

test("a restore brings expiries and unique rules, into a store that has only the notes of jobs", async () => {
  using world = await target();
  assert.ok(world.count("muon.jobs/") > 0);
  assert.match(await world.muon("store restore ~/file"), RESTORED);
  await using mesh = await world.connect();
  await assert.rejects(mesh.use(table("users", z.any())).set("new", { email: "e1" }), {
    status: "already_exists",
  });
  await world.played.clock.advance(55 * MINUTE);
  assert.equal(await mesh.use(notes).get("brief"), "a");
  await world.played.clock.advance(5 * MINUTE);
  assert.equal(await mesh.use(notes).get("brief"), undefined);
  assert.equal(await mesh.use(users).count(), 300);
});

test("a backup in which a unique value has moved is restored with all rows, and without that rule", async () => {
  using world = await filled(1_100);
  await using mesh = await world.connect();
  await mesh.use(table("vips", z.any(), { unique: ["email"] })).set("a", { email: "a" });
  let pages = 0;
  world.before = async (operation) => {
    if (operation !== "snapshot" || ++pages !== 2) return;
    await mesh.use(users).delete("u10");
    await mesh.use(users).set("zy", { email: "e10" });
    world.played.database.exec("DELETE FROM change");
  };
  assert.match(await world.muon("store backup ~/file --force"), /no snapshot/);
  assert.match(
    await world.muon("store restore ~/file --replace"),
    /"u10","zy".*muon store drop_unique users email/,
  );
  for (const [table, field] of [["users", "email"], ["vips", "email"]]) {
    assert.doesNotMatch(await world.muon(`store drop_unique ${table} ${field}`), /exit/);
  }
  assert.match(
    await world.muon("store restore ~/file --replace"),
    /^error .*has all entries, but .*"u10","zy"[^]*exit 1/m,
  );
  assert.equal(await world.played.call("Note", "a"), "noted");
  assert.equal(await mesh.use(table("users", z.any())).count(), 1_101);
  await assert.rejects(mesh.use(table("vips", z.any())).set("b", { email: "a" }), {
    status: "already_exists",
  });
});

test("a script can neither read nor write a store that is half restored", async () => {
  using world = await target();
  await using mesh = await world.connect();
  await mesh.use(notes).get("a");
  await interrupted(world);
  await assert.rejects(mesh.use(notes).get("a"), /a restore has not ended/);
  await assert.rejects(mesh.use(notes).set("a", "b"), /a restore has not ended/);
  assert.match(await world.muon("store restore ~/file --force"), RESTORED);
  assert.equal(await mesh.use(notes).get("brief"), "a");
});

test("a store with entries is refused, and never held", async () => {
  using world = await target();
  await world.played.call("Note", "a");
  assert.match(await world.muon("store restore ~/file"), /^error .*has entries already, such as in notes/);
  assert.match(await world.muon("store restore ~/file cloudflare:MUON/b --buckets notes"), /^1 entry/m);
  world.played.calls.length = 0;
  assert.match(await world.muon("store copy cloudflare:MUON/b cloudflare:"), /has entries already/);
  assert.ok(!world.played.calls.includes("admin/beginRestore"));
  assert.match(await world.muon("store restore ~/file --buckets users"), RESTORED);
  assert.match(await world.muon("store restore ~/file --force"), RESTORED);
  assert.equal(world.count("notes/a"), 1);
  assert.match(await world.muon("store restore ~/file --replace"), RESTORED);
  assert.equal(world.count("notes/a"), 0);
});

test("a restore that fails before its first write leaves the store open", async () => {
  using world = await target();
  world.before = (operation) => operation === "listUnique" && new Response("", { status: 502 });
  assert.match(await world.muon("store restore ~/file"), /^error .*HTTP 502: see its log/);
  assert.equal(await world.played.call("Note", "a"), "noted");
});

test("a write just before the restore stops it, and the store opens again", async () => {
  using world = await target();
  world.before = (operation) => operation === "beginRestore" && world.played.call("Note", "a");
  assert.match(await world.muon("store restore ~/file"), /^error .*has entries already/);
  assert.equal(world.count("users/"), 0);
  assert.equal(await world.played.call("Note", "b"), "noted");
});

for (const at of ["commitEach", "addUnique", "endRestore"]) {
  test(`after an interruption at ${at}, nothing runs until the same command has ended`, async () => {
    using world = await target();
    for (const _ of [1, 2]) {
      await interrupted(world, { at });
      await world.played.clock.advance(MINUTE);
      world.played.evict();
      assert.equal(await world.played.call("Note", "a"), "unavailable");
    }
    assert.deepEqual([...world.done], []);
    assert.match(await world.muon("store backup ~/half"), /a restore has not ended[^]*exit 1/);

    assert.match(await world.muon("store restore ~/file"), RESTORED);
    await world.played.clock.advance(MINUTE);
    assert.deepEqual([...world.done].sort(), ["event", "job", "run"]);
    assert.equal(world.count("users/"), 300);
    world.played.evict();
    assert.equal(await world.played.call("Note", "a"), "noted");
    assert.match(await world.muon("store restore ~/file"), /has entries already/);
  });
}

test("an alarm that was set before the restore waits, too", async () => {
  using world = await target();
  await world.played.call("Begin");
  await world.played.clock.advance(5_000);
  await interrupted(world, { flags: "--replace" });
  await world.played.clock.advance(3 * MINUTE);
  assert.deepEqual([...world.done], []);
  assert.equal(world.played.logged(/alarm has failed/), 0);
  assert.match(await world.muon("store restore ~/file"), /Another restore .* has not ended/);
  assert.match(await world.muon("store restore ~/file --replace"), RESTORED);
  await world.played.clock.advance(MINUTE);
  assert.deepEqual([...world.done].sort(), ["event", "job", "run"]);
});

test("an alarm that is publishing when the restore begins writes nothing", async () => {
  using world = await target();
  const sending = Promise.withResolvers();
  await world.played.call("Begin");
  world.played.own.slowness = sending.promise;
  await world.played.clock.advance(MINUTE + 500);
  assert.equal(world.played.own.tries, 1);
  await interrupted(world, { flags: "--force" });
  sending.resolve();
  await world.played.clock.advance(1_000);
  assert.equal(world.count("muon.outbox.for/"), 1);
});

test("the writes of a restore set no alarms, which are billed", async () => {
  using world = await target();
  await interrupted(world, { at: "endRestore", flags: "--buckets users,muon.outbox" });
  world.played.deploy(Idle, { MUON_ADMIN_SECRET: SECRET });
  world.played.calls.length = 0;
  await world.played.clock.advance(2 * MINUTE);
  assert.deepEqual(world.played.calls, ["alarm"], "only the last alarm of the removed job");
});

test("other entries do not end an interrupted restore", async () => {
  using world = await target();
  await interrupted(world, { flags: "--buckets users" });
  for (const flag of ["", "--force", "--replace"]) {
    assert.match(
      await world.muon(`store restore ~/file --buckets notes ${flag}`),
      /Another restore .* has not ended/,
    );
  }
  assert.equal(await world.played.call("Note", "a"), "unavailable");
  assert.match(await world.muon("store restore ~/file --replace"), RESTORED);
});

test("a restore does not open the store that a later restore holds", async () => {
  using world = await target();
  world.before = (operation) =>
    operation === "endRestore" && interrupted(world, { at: "addUnique", flags: "--force" });
  assert.match(await world.muon("store restore ~/file"), /Another restore has written[^]*exit 1/);
  assert.equal(await world.played.call("Note", "a"), "unavailable");
});

test("Ctrl-C says that the store stays closed", async () => {
  using world = await target();
  const muon = world.start("store restore ~/file");
  world.before = () => void (world.count("users/") > 0 && muon[Symbol.asyncDispose]());
  assert.equal(await muon.exited, 130);
  assert.equal(muon.output.match(/until a restore has ended/g).length, 1);
});

test("an event in the outbox follows a move to SQLite and back", async () => {
  using world = await target();
  const local = (line) =>
    runMuon(`${line} --kv sqlite:~/kv.db --registry memory`.replaceAll("~", world.folder), world.options);
  assert.match(
    await local("store restore ~/file"),
    /^error .* wait for the broker cloudflare\. Name .* --broker/,
  );
  assert.match(
    await local("store restore ~/file --broker memory"),
    /waited for cloudflare now wait for memory/,
  );
  await local("store backup ~/back");
  await world.played.clock.advance(1_000);
  assert.match(await world.muon("store restore ~/back"), /waited for memory now wait for cloudflare/);
  await world.played.clock.advance(MINUTE);
  assert.ok(world.done.has("event"));
});

test("the runs of a removed workflow are restored, and go on when it is back", async () => {
  using world = await target();
  world.played.deploy(Idle, { MUON_ADMIN_SECRET: SECRET });
  assert.match(await world.muon("store restore ~/file"), RESTORED);
  assert.deepEqual([/restore has begun/, /restore has ended/].map((line) => world.played.logged(line)), [
    1,
    1,
  ]);
  await world.played.clock.advance(2 * MINUTE);
  assert.equal(world.played.logged(/alarm has failed/), 0);
  const [due] = (await world.perform("main", "list", { prefix: "muon.flow/due/" })).entries;
  await assert.rejects(
    world.perform("main", "commit", [{ ...due, revision: undefined }]),
    /does not have the workflow/,
  );

  const shop = new Shop();
  world.played.deploy(shop, { MUON_ADMIN_SECRET: SECRET });
  await world.played.fetch("/healthz");
  await world.played.clock.advance(MINUTE);
  assert.ok(shop.done.has("run"));
});

test("a Worker that has got a namespace can copy its earlier entries", async () => {
  using world = await filled();
  world.played.deploy(Shop, { MUON_ADMIN_SECRET: SECRET, MUON_NAMESPACE: "shop" });
  await world.played.clock.advance(1_000);
  world.before = () => world.played.clock.block(1);
  assert.match(await world.muon("store copy cloudflare: cloudflare: --from_namespace="), RESTORED);
  await using mesh = await world.connect();
  assert.equal(await mesh.use(users).count(), 300);
});
