// test: once
/** The broker on a server with a restricted user, an eviction policy, limits, and other programs. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { after, describe, test } from "node:test";
import { Redis } from "ioredis";
import { system as machine } from "../../../mod.ts";
import { listDelayedEvents } from "../../../runtime/events/internal/delayed_events.ts";
import { lineLogger } from "../../../runtime/base/log/log.ts";
import { bytesOfText } from "../../../runtime/base/util/binary_text.ts";
import { messageOf, testBroker } from "../../../testing/conformance/broker.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { blockWith } from "../../../tests/support/project.ts";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { open, redisHarness } from "../test_support/brokers.ts";

const RIGHTS = (await blockWith("docs/reference/servers/redis.md", "~muon:")).trim();
const QUEUE = { queue: "q" };
const system = await machine();
const skip = without("redis");
const ids = (count) => Array.from({ length: count }, (_, n) => `${n}`);

async function hosted(rights = RIGHTS) {
  const server = await startServer("redis", {
    args: ["--maxmemory", "1gb", "--maxmemory-policy", "volatile-lru"],
  });
  const admin = new Redis(server.url);
  await admin.acl("SETUSER", "app", "on", ">pw", "resetchannels", ...rights.split(" "));
  return {
    admin,
    adminUrl: server.url,
    url: `redis://app:pw@${server.address}`,
    async [Symbol.asyncDispose]() {
      admin.disconnect();
      await server[Symbol.asyncDispose]();
    },
  };
}

const shared = skip ? undefined : await hosted(RIGHTS.replaceAll("muon", "{muon@staging}"));
after(() => shared?.[Symbol.asyncDispose]());

testBroker({
  name: "redis in a namespace, with the rights that the manual lists",
  skip,
  bounded: false,
  create: (settings) =>
    redisHarness(shared.url, { ...settings, namespace: "staging", admin: shared.adminUrl }),
});

describe("redis on a hosted server", { skip }, () => {
  test("a policy that evicts events is a warning while it can take effect", async () => {
    await using server = await hosted();
    let skipped = 0;
    const clock = { ...system.clock, now: () => system.clock.now() + skipped };
    await using broker = await open(server.url, { system: { ...system, clock } });
    const subscription = await broker.subscribe("t", () => {}, QUEUE);
    const set = async (...setting) => {
      await server.admin.config("SET", ...setting);
      skipped += 60_000;
      await broker.publish("t", messageOf("1"));
    };
    assert.deepEqual(subscription.warnings, []);
    await set("maxmemory-policy", "allkeys-lfu");
    await until(() => /from allkeys-lfu to noeviction/.test(subscription.warnings.join()));
    await set("maxmemory", "0");
    await until(() => subscription.warnings.length === 0);
  });

  test("without the right to the channels, publish stores nothing, and says what to grant", async () => {
    await using server = await hosted(`${RIGHTS} resetchannels`);
    await using broker = await open(server.url);
    await assert.rejects(broker.publish("t", messageOf("1")), ({ detail }) => detail.endsWith(RIGHTS));
    assert.equal(await server.admin.xlen("muon:events:t"), 0);
  });

  test("refused dead letters hold up no other event, and are stored after the grant", async () => {
    await using server = await hosted(`${RIGHTS} -xadd -info`);
    await using publisher = await open(server.adminUrl);
    await using broker = await open(server.url);
    const good = [];
    const handle = ({ message }) => message.id === "good" ? void good.push(message) : { deadLetter: "bad" };
    const subscription = await broker.subscribe("t", handle, QUEUE);
    for (const id of [...ids(70), "good"]) await publisher.publish("t", { ...messageOf(id), key: id });
    await until(() => good.length === 1);
    assert.match(subscription.warnings.join(), /dead letter cannot be stored.*ACL SETUSER/);
    await server.admin.acl("SETUSER", "app", "+xadd");
    await until(() => subscription.warnings.length === 0);
    assert.equal((await Array.fromAsync(broker.deadLetters)).length, 70);
  });

  for (const [command, refusedAttempt] of [["PUBLISH", 1], ["XACK", 2]]) {
    test(`without ${command}, a warning names it, and an event becomes one letter after the grant`, async () => {
      await using server = await hosted();
      await using broker = await open(server.url);
      const subscription = await broker.subscribe("t", async ({ attempt }) => {
        if (attempt === refusedAttempt) await server.admin.acl("SETUSER", "app", `-${command}`);
        return attempt === 1 ? { retry: 0 } : { deadLetter: "bad" };
      }, QUEUE);
      await broker.publish("t", messageOf("1"));
      await until(() => subscription.warnings.length > 0);
      assert.match(subscription.warnings.join(), new RegExp(`may not run ${command}.*ACL SETUSER`));
      await server.admin.acl("SETUSER", "app", `+${command}`);
      await until(async () => (await broker.queues())[0].waiting === 0, { despiteErrors: true });
      assert.deepEqual(await Array.fromAsync(broker.deadLetters, ({ reason }) => reason), ["bad"]);
    });
  }

  test("an event for later whose channel is denied waits, and holds up no other topic", async () => {
    await using server = await hosted(`${RIGHTS} resetchannels &muon:events:t`);
    await using broker = await open(server.url);
    const got = [];
    await broker.subscribe("t", (event) => void got.push(event), QUEUE);
    await broker.publish("denied", messageOf("1"), { at: Date.now() + 200 });
    await broker.publish("t", messageOf("2"), { at: Date.now() + 300 });
    await until(() => got.length === 1);
    assert.equal(await server.admin.xlen("muon:events:denied"), 0);
    assert.equal(await server.admin.zcard("muon:later-times:denied"), 1);
  });

  test("another program's entries with few fields and keys of bytes are handled like any other", async () => {
    await using server = await hosted();
    await using broker = await open(server.url);
    const bytes = [0xfe, 0xff, 0xff];
    for (const byte of bytes) {
      await server.admin.xadd("muon:events:t", "*", "key", Buffer.of(byte), "body", "{}");
    }
    const byteOf = ({ message }) => bytesOfText(message.key)[0];
    const got = [];
    const handle = (event) => got.push(byteOf(event)) === 1 ? { deadLetter: "bad" } : undefined;
    await broker.subscribe("t", handle, { ...QUEUE, from: "first" });
    const isIdle = async () => (await broker.queues()).every(({ waiting }) => waiting === 0);
    await until(isIdle, { despiteErrors: true });
    await broker.subscribe("t", () => void got.push("another queue"), { queue: "other", from: "new" });
    for await (const letter of broker.deadLetters) await broker.deadLetters.redrive(letter);
    await until(isIdle, { despiteErrors: true });
    assert.deepEqual(got, [...bytes, 0xfe]);
    assert.deepEqual(await Array.fromAsync(broker.read("t", {}), byteOf), bytes);
  });

  test("many large events are handled, retried, read and listed without losing the connection", async () => {
    await using server = await hosted();
    await server.admin.config("SET", "client-output-buffer-limit", "normal 32mb 0 0");
    const lines = [];
    await using broker = await open(server.url, {
      lease: 5_000,
      log: lineLogger((line) => lines.push(line)),
    });
    for (const id of ids(40)) {
      const message = { ...messageOf(id), body: new Uint8Array(2 ** 20) };
      await broker.publish("t", message);
      await broker.publish("t", message, { at: Date.now() + 86_400_000 });
    }
    const due = Date.now() + 1_000;
    const handle = ({ attempt }) => attempt === 1 ? { retry: due - Date.now() } : { deadLetter: "bad" };
    await broker.subscribe("t", handle, { ...QUEUE, from: "first" });
    await until(() => broker.deadLetters.total === 40);
    assert.deepEqual(await Array.fromAsync(broker.read("t", {}), ({ message }) => message.id), ids(40));
    assert.equal((await Array.fromAsync(broker.deadLetters)).length, 40);
    const { events, problems } = await listDelayedEvents([{ name: "broker", messages: broker }], {
      limit: 100,
    });
    assert.deepEqual(events.map(({ id }) => id), ids(16));
    assert.match(problems.join(), /lists only the first 16/);
    assert.deepEqual(lines.filter((line) => line.includes("is lost")), []);
  });

  test("a large event gets more than 10 s to reach the server", async () => {
    await using server = await hosted();
    await using broker = await open(server.url);
    await broker.publish("t", messageOf("1"));
    await server.admin.client("PAUSE", 10_500);
    await broker.publish("t", { ...messageOf("2"), body: new Uint8Array(2 ** 20) });
    assert.equal(await server.admin.xlen("muon:events:t"), 2);
  });

  test("the connection for notifications is opened again", async () => {
    await using server = await hosted();
    await using broker = await open(server.url);
    await broker.subscribe("t", () => {}, QUEUE);
    await until(async () => /cmd=hello/.test(await server.admin.client("LIST", "TYPE", "pubsub")), {
      despiteErrors: true,
    });
    assert.equal(await server.admin.client("KILL", "TYPE", "pubsub"), 1);
    await until(async () => (await server.admin.pubsub("CHANNELS")).length === 1, { despiteErrors: true });
  });

  // By default, Redis closes a connection that has subscribed to a channel when 32 MB wait for it.
  test("many subscriptions with large events share the connection", async () => {
    await using server = await hosted();
    const lines = [];
    await using broker = await open(server.url, {
      lease: 5_000,
      log: lineLogger((line) => lines.push(line)),
    });
    for (const id of ids(8)) await broker.publish("t", { ...messageOf(id), body: new Uint8Array(2 ** 20) });
    let handled = 0;
    await Promise.all(
      ids(12).map((queue) => broker.subscribe("t", () => void handled++, { queue, from: "first" })),
    );
    await until(() => handled === 8 * 12 || lines.length > 0);
    assert.deepEqual(lines, []);
  });
});
