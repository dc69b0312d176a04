// test: once
/** Takes each right away in turn, while the broker's scripts work on a queue. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Redis } from "ioredis";
import { RetryShare } from "../../../runtime/broker/internal/retry_share.ts";
import { messageOf } from "../../../testing/conformance/broker.ts";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { Keyspace } from "./keys.ts";
import { BROKER_SCRIPTS } from "./scripts.ts";
import { RedisStore } from "./commands.ts";

const READERS = [
  "muonCount",
  "muonLetters",
  "muonRead",
  "muonState",
  "muonLaterFind",
  "muonLaterNext",
  "muonWaiting",
];
const COMMANDS = new Set(
  Object.values(BROKER_SCRIPTS).flatMap(({ lua }) => lua.match(/(?<=call\(')[A-Z]+/g)),
);

/** Runs each script that writes, in states in which it has much to do. */
async function useQueue(space, admin) {
  const store = new RedisStore(space, 60_000);
  const [first, second] = ["1", "2"].map((id) => ({ topic: "t", queue: "q", id }));
  const alone = { topic: "t", id: "3" };
  const [events, queues, lone] = ["events", "queues", "alone"].map((kind) => space.key(kind, "t"));
  const take = async (member) => (await store.take(member, { count: 9, share: new RetryShare() })).claims;
  for (const member of [first, second, alone]) await store.join(member, "$");
  await store.publish(
    [..."aaaabbcd"].map((key, n) => ({ topic: "t", message: { ...messageOf(`${n}`), key } })),
  );
  await take(first);
  await store.recover(first, []);
  const [postponed] = await take(first);
  await store.retry(first, postponed, { delay: 0, uncounted: true });
  await store.take(first, { count: 9, share: Object.assign(new RetryShare(), { capacity: 0 }) });
  await store.recover(first, []);
  const [, ...others] = await take(first);
  await admin.xdel(events, others[0].position, others[1].position);
  await store.renew(first, -1);
  const [interrupted, onlyOfItsKey] = await take(second);
  await store.count(second, interrupted);
  await store.retry(second, interrupted, { delay: 0, uncounted: false, reason: "bad" });
  await store.done(second, interrupted);
  await store.done(second, onlyOfItsKey);
  for (const claim of await take(second)) await store.bury(second, claim, "bad");
  for (const { id, letter } of await Array.fromAsync(store.list())) await store.redrive(id, letter);
  await take(second);
  await take(second);
  await store.publish([..."eee"].map((key, n) => ({ topic: "t", message: { ...messageOf(`${n}`), key } })));
  await take(second);
  await store.publish([{ topic: "t", message: messageOf("unread"), deduplicationId: "1" }]);
  await space.call("muonForgetRelayed", [space.key("relayed"), 0]);
  await store.renew(second, -1);
  const control = (script, ...args) =>
    space.call(script, [...space.groupKeys("t", "q"), space.key("postponed", "t", "q"), "q", ...args]);
  for (const action of ["run", "delete"]) {
    await store.publish([{ topic: "t", message: messageOf(action) }]);
    await control("muonChange", (await admin.xrevrange(events, "+", "-", "COUNT", 1))[0][0], action);
  }
  for (const flag of [1, 0]) await control("muonPause", flag);
  const [, last] = await control("muonSkip", "9999999999999-0");
  for (const which of ["blocked", "all"]) await control("muonPurge", "0-0", last, which);
  await store.leave(second);
  await store.leave(alone, await store.retire(alone));
  await space.call("muonSweep", [events, queues, lone, space.key("deleted"), "t", -1_000, 0, 0, 0]);
  await space.call("muonDrop", [
    ...space.groupKeys("t", "q"),
    queues,
    lone,
    space.key("postponed", "t", "q"),
    "q",
  ]);
  await space.call("muonRetain", [space.key("retention"), "t", 1]);
  await space.call("muonRecord", [space.key("first-queue"), "HSET", "t", 1]);
  await space.call("muonTurn", [space.key("turn"), 60_000]);

  const later = ["later", "times", "stored", events, space.key("topics"), "t"];
  const add = (id) => space.call("muonLaterAdd", [...later, id, 0, "{}", "", "", 60_000]);
  await add("a");
  await add("a");
  await space.call("muonLaterCancel", [...later, "a", ""]);
  await add("a");
  await add("b");
  await space.call("muonLaterCancel", [...later, "b", ""]);
  await space.call("muonLaterNow", [...later, "a"]);
  await space.call("muonLaterRelease", later);
}

test("a script that lacks a right writes nothing", { skip: without("redis") }, async () => {
  await using server = await startServer("redis", { args: ["--appendonly", "no", "--save", ""] });
  using stack = new DisposableStack();
  const open = (url) =>
    stack.adopt(new Redis(url, { scripts: { ...BROKER_SCRIPTS } }), (client) => client.disconnect());
  const admin = open(server.url);
  await admin.acl("SETUSER", "app", "on", ">pw", "~*", "+@all");
  const app = open(`redis://app:pw@${server.address}`);
  const writes = async () => /rdb_changes_since_last_save:(\d+)/.exec(await admin.info("persistence"))[1];
  const neverRefused = new Set(Object.keys(BROKER_SCRIPTS));
  const halfDone = new Set();
  for (const rule of ["resetchannels", ...Array.from(COMMANDS, (command) => `-${command}`)]) {
    await admin.flushall();
    await admin.acl("SETUSER", "app", "allchannels", "+@all", rule);
    const space = new Keyspace(undefined, "muon");
    space.call = async (script, args) => {
      const before = await writes();
      try {
        return await app[`${script}Buffer`](...args);
      } catch {
        neverRefused.delete(script);
        if (await writes() !== before) halfDone.add(`${script} ${rule}`);
        return await admin[`${script}Buffer`](...args);
      }
    };
    await useQueue(space, admin).catch((error) => halfDone.add(`${rule}: ${error}`));
  }
  assert.deepEqual([...halfDone], []);
  assert.deepEqual([...neverRefused].filter((script) => !READERS.includes(script)), []);
});
