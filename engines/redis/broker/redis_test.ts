// test: slow, on node
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import { system } from "../../../mod.ts";
import { messageOf } from "../../../testing/conformance/broker.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { testBuiltInBroker } from "../../../tests/support/broker_pins.ts";
import { CA_CERT, SERVER_CERT, SERVER_KEY } from "../../../tests/fixtures/tls.ts";
import { breakableLink } from "../../../tests/support/fakes/breakable_link.ts";
import { flush, open, redisHarness } from "../test_support/brokers.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { lineLogger } from "../../../runtime/base/log/log.ts";
import type { Delivery, ReadFrom } from "../../../runtime/broker/broker.ts";

const { skip, url } = await serverOrSkip("redis");

testBuiltInBroker({ name: "redis", skip, bounded: false, create: (settings) => redisHarness(url, settings) });

/** Collects the lines of a log. */
function logger(lines: string[]) {
  return lineLogger((line) => lines.push(line), { time: false });
}

describe("redis broker", { skip }, () => {
  test("an account that lacks a right to finish a redrive sends nothing", async () => {
    await flush(url);
    const admin = new Redis(url);
    using _ = { [Symbol.dispose]: () => admin.disconnect() };
    await admin.acl("SETUSER", "narrow", "on", ">pw", "~*", "&*", "+@all");
    await using broker = await open(url.replace("//", "//narrow:pw@"));
    const subscription = await broker.subscribe("t", () => ({ deadLetter: "no" }), { queue: "q" });
    await broker.publish("t", messageOf("1"));
    await until(() => broker.deadLetters.total === 1);
    await subscription.drain();
    const [letter] = await Array.fromAsync(broker.deadLetters);
    const [events] = await admin.keys("*events*");
    for (const missing of ["-xdel", "-publish"]) {
      await admin.acl("SETUSER", "narrow", "+@all", missing);
      await assert.rejects(broker.deadLetters.redrive(letter), { status: "failed_precondition" });
      assert.equal(await admin.xlen(events), 1, missing);
    }
  });

  test("old deduplication ids are deleted, and an account without the rights for them stores each copy", async () => {
    await flush(url);
    const admin = new Redis(url);
    using _ = { [Symbol.dispose]: () => admin.disconnect() };
    await admin.acl("SETUSER", "relay", "on", ">pw", "~*", "&*", "+@all");
    await using broker = await open(url.replace("//", "//relay:pw@"), { retention: 100 });
    await (await broker.subscribe("t", () => {}, { queue: "q" })).drain();
    const publish = (id) => broker.publish("t", messageOf(id), { deduplicationId: id });
    await publish("new");
    const [[relayed], [events]] = [await admin.keys("*relayed"), await admin.keys("*events*")];
    const old = Date.now() / 1_000 - 21 * 60;
    await admin.zadd(relayed, ...Array.from({ length: 15_000 }, (_, n) => [old, n]).flat());
    await until(async () => await admin.zcard(relayed) === 1);
    await publish("new");
    assert.equal(await admin.xlen(events), 1);
    await admin.acl("SETUSER", "relay", "-zmscore", "-zadd");
    await publish("new");
    assert.equal(await admin.xlen(events), 2);
  });

  test("dead letters outlive their process, and can be delivered again from another one", async () => {
    await flush(url);
    let broken = true;
    const got: string[] = [];
    const handle = ({ message }: Delivery) => {
      if (broken) return { deadLetter: "the mail server is gone" };
      got.push(message.id);
    };
    const first = await open(url);
    await first.subscribe("t", handle, { queue: "mail" });
    await first.publish("t", { ...messageOf("1"), key: "customer" });
    await until(() => first.deadLetters.size === 1);
    await first[Symbol.asyncDispose]();

    broken = false;
    await using mailer = await open(url);
    await mailer.subscribe("t", handle, { queue: "mail" });
    const others: string[] = [];
    await mailer.subscribe("t", ({ message }) => void others.push(message.id), {
      queue: "audit",
      from: "first",
    });
    await until(() => others.length === 1);
    await using operator = await open(url);
    const [letter] = await Array.fromAsync(operator.deadLetters);
    const { topic, queue, attempts, reason, message } = letter!;
    assert.deepEqual([topic, queue, attempts, reason, message.id, message.key], [
      "t",
      "mail",
      1,
      "the mail server is gone",
      "1",
      "customer",
    ]);
    await operator.deadLetters.redrive(letter!);
    await until(() => got.length === 1);
    assert.equal(operator.deadLetters.size, 0);
    await mailer.publish("t", messageOf("2"));
    await until(() => others.length === 2);
    assert.deepEqual(others, ["1", "2"], "another queue does not get it again");
    const read = await Array.fromAsync(operator.read!("t", {}));
    assert.deepEqual(read.map(({ message: { id } }) => id), ["1", "2"]);
  });

  test("events that were deleted after their time are an error that names the oldest", async () => {
    await flush(url);
    await using broker = await open(url, { retention: 1_000 });
    const slow = await broker.subscribe("waits", () => new Promise<void>(() => {}), { queue: "q" });
    await broker.publish("waits", messageOf("0"));
    await broker.publish("t", messageOf("1"));
    const [first] = await Array.fromAsync(broker.read!("t", {}));
    const ids = async (topic: string, from: ReadFrom) =>
      (await Array.fromAsync(broker.read!(topic, { from }))).map(({ message }) => message.id);
    await until(async () => (await ids("t", "first")).length === 0);
    await broker.publish("t", messageOf("2"));
    assert.deepEqual(await ids("t", "first"), ["2"]);
    assert.deepEqual(await ids("waits", "first"), ["0"], "a queue has not handled it");
    for (const from of [{ after: "1-0" }, { time: first!.time }]) {
      await assert.rejects(ids("t", from), {
        status: "out_of_range",
        detail:
          /were deleted: they are kept for 1 s \(--broker_retention\)\. The oldest is at position \d+-0; begin/,
      });
    }
    await assert.rejects(ids("t", { after: "seven" }), /"seven" is not a position of the redis broker/);
    await slow[Symbol.asyncDispose]();
  });

  test("a process deletes the events of another's topic by that topic's retention", async () => {
    await flush(url);
    await using ledger = await open(url, { retention: 365 * 86_400_000 });
    await using script = await open(url);
    await using blog = await open(url, { retention: 100 });
    await ledger.publish("ledger", messageOf("1"));
    await script.publish("usual", messageOf("1"));
    for (const topic of ["ledger", "usual"]) await (await blog.subscribe(topic, () => {})).drain();
    await blog.publish("blog", messageOf("1"));
    const count = async (topic) => (await Array.fromAsync(script.read(topic, {}))).length;
    await until(async () => await count("blog") === 0);
    assert.deepEqual([await count("ledger"), await count("usual")], [1, 1]);
  });

  test("a queue that is idle for weeks keeps its events", async () => {
    await flush(url);
    const admin = new Redis(url);
    using _ = { [Symbol.dispose]: () => admin.disconnect() };
    const machine = await system();
    let uptime = 0;
    const clock = { ...machine.clock, now: () => machine.clock.now() + uptime };
    await using broker = await open(url, { retention: 100, system: { ...machine, clock } });
    uptime = 7_200_000;
    await (await broker.subscribe("t", () => {}, { queue: "invoices" })).drain();
    const [queues] = await admin.keys("*queues*");
    await admin.hset(queues, "invoices", Date.now() - 35 * 86_400_000);
    await broker.publish("t", messageOf("1"));
    await broker.publish("swept", messageOf("1"));
    await until(async () => (await Array.fromAsync(broker.read("swept", {}))).length === 0);
    assert.deepEqual((await broker.queues()).map(({ waiting }) => waiting), [1]);
  });

  test("a server that a backlog has filled is worked off, and takes events again", async () => {
    await using own = await startServer("redis", { args: ["--maxmemory", "4mb"] });
    const lines = [];
    await using publisher = await open(own.url, { log: logger(lines) });
    await (await publisher.subscribe("t", () => {}, { queue: "q" })).drain();
    let sent = 0;
    const publish = () =>
      publisher.publish("t", { ...messageOf(`${sent}`, "x".repeat(20_000)), key: `${sent % 3}` })
        .then(() => ++sent > 0, (error) => (assert.equal(error.status, "resource_exhausted"), false));
    while (await publish());
    const admin = new Redis(own.url);
    await admin.config("SET", "maxmemory", "3mb");
    admin.disconnect();
    await using subscriber = await open(own.url);
    let handled = 0;
    await subscriber.subscribe("t", ({ message: { id }, attempt }) => {
      if (id === "1" && attempt === 1) return { retry: 1 };
      if (id === "2") return { deadLetter: "no" };
      handled++;
    }, { queue: "q" });
    await until(() => handled === sent - 1 && subscriber.deadLetters.size === 1);
    await until(publish);
    assert.match(
      lines.join("\n"),
      /^warn {2}Redis is full, so events that all queues have handled are deleted/m,
    );
  });

  test("an entry that another program has added to the stream holds up no other", async () => {
    await flush(url);
    const admin = new Redis(url);
    await admin.xadd("muon:events:t", "*", "header", "{", "body", "1");
    admin.disconnect();
    await using broker = await open(url);
    await broker.publish("t", messageOf("1"));
    const got = [];
    await broker.subscribe("t", ({ message }) => void got.push(message.header["Content-Type"]), {
      from: "first",
    });
    await until(() => got.length === 2);
    assert.deepEqual(got, ["application/x-unreadable-header", "application/json"]);
  });

  test("an entry without a body becomes a dead letter with its fields, and each entry has an id", async () => {
    await flush(url);
    const admin = new Redis(url);
    const foreign = await admin.xadd("muon:events:t", "*", "data", "{}", "topic", "other", "group", "theirs");
    const plain = [
      await admin.xadd("muon:events:t", "*", "body", "1"),
      await admin.xadd("muon:events:t", "*", "body", "1"),
    ];
    admin.disconnect();
    await using broker = await open(url);
    const got = [];
    await broker.subscribe(
      "t",
      ({ message }) => got.push(message.id) === 1 ? { deadLetter: "a bug" } : undefined,
      {
        queue: "q",
        from: "first",
        concurrency: 1,
      },
    );
    const letters = () => Array.fromAsync(broker.deadLetters);
    await until(async () => got.length === 2 && (await letters()).length === 2);
    for (const letter of await letters()) await broker.deadLetters.redrive(letter);
    await until(async () => got.length === 3 && (await letters()).length === 1);
    assert.deepEqual(got, [...plain, plain[0]]);
    const [{ topic, queue, reason, message }] = await letters();
    assert.deepEqual([topic, queue, message.id], ["t", "q", foreign]);
    assert.match(reason, /no field "body"/);
    assert.equal(new TextDecoder().decode(message.body), '{"data":"{}","topic":"other","group":"theirs"}');
  });

  test("a server that was emptied is reported, and its queues are created again", async () => {
    await flush(url);
    const lines: string[] = [];
    await using broker = await open(url, { log: logger(lines) });
    const got: string[] = [];
    await broker.subscribe("t", ({ message }) => void got.push(message.id), { queue: "q" });
    await broker.subscribe("t", ({ message }) => void got.push(message.id));
    await broker.publish("t", messageOf("1"));
    await until(() => got.length === 2);
    await flush(url);
    await broker.publish("t", messageOf("2"));
    await until(() => got.length === 4);
    assert.deepEqual(got, ["1", "1", "2", "2"]);
    assert.match(lines.join("\n"), /^error the queue was gone from Redis, .* topic=t queue=q/m);
  });

  test("a server that is killed loses no event: publishers wait for it, and subscribers go on", async () => {
    await using own = await startServer("redis");
    const lines: string[] = [];
    await using publisher = await open(own.url);
    await using subscriber = await open(own.url, { log: logger(lines) });
    const got = new Set<string>();
    await subscriber.subscribe("t", ({ message }) => void got.add(message.id), { queue: "q" });
    const sent: string[] = [];
    let going = true;
    const publishing = Promise.all([0, 1, 2, 3].map(async (worker) => {
      for (let i = 0; going; i++) {
        await publisher.publish("t", messageOf(`${worker}-${i}`));
        sent.push(`${worker}-${i}`);
      }
    }));
    for (let kills = 0; kills < 2; kills++) {
      const before = sent.length;
      await until(() => sent.length > before + 200);
      await own.kill();
      await own.restart();
    }
    const before = sent.length;
    await until(() => sent.length > before + 200);
    going = false;
    await publishing;
    await until(() => sent.every((id) => got.has(id)));
    assert.match(
      lines.join("\n"),
      /^warn {2}the connection to Redis is lost, .*\n(.*\n)*info {2}connected to Redis again/m,
    );
  });

  test("events of a key that are sent again are not overtaken by later ones", async () => {
    await flush(url);
    const link = await breakableLink(Number(new URL(url).port));
    try {
      await using broker = await open(link.address);
      const publish = (id) => broker.publish("t", { ...messageOf(id), key: "k" });
      await publish("1");
      link.freeze();
      const lost = publish("2");
      await sleep(20);
      link.cut();
      link.thaw();
      await sleep(20);
      await Promise.all([lost, publish("3")]);
      const stored = await Array.fromAsync(broker.read("t", {}));
      assert.deepEqual(stored.map(({ message }) => message.id), ["1", "2", "3"]);
    } finally {
      link.kill();
    }
  });

  test("publish fails after 5 s without a server, and the error says where it should be", async () => {
    await using own = await startServer("redis");
    await using broker = await open(own.address);
    await broker.publish("t", messageOf("1"));
    await own.kill();
    await assert.rejects(broker.publish("t", messageOf("2"), { signal: AbortSignal.timeout(50) }), {
      name: "TimeoutError",
    });
    await assert.rejects(broker.publish("t", messageOf("3")), {
      status: "unavailable",
      detail: new RegExp(`^Redis at ${own.address}: .*ECONNREFUSED.* Is it running there`),
    });
  });

  test("a password in the address is used, and is in no error and no log", async () => {
    await using own = await startServer("redis", { args: ["--requirepass", "s3cret"] });
    const lines: string[] = [];
    const log = logger(lines);
    await using right = await open(`redis://:s3cret@${own.address}/2`, { log });
    assert.equal((await right.publish("t", messageOf("1"))).accepted, 0);
    for (const user of ["", ":wr0ng@", "me:wr0ng@"]) {
      await using wrong = await open(`redis://${user}${own.address}`, { log });
      await assert.rejects(wrong.publish("t", messageOf("1")), (error: Error & { status: string }) => {
        assert.equal(error.status, "failed_precondition");
        assert.match(error.message, /Write the password into the address/);
        assert.doesNotMatch(error.message, /wr0ng/);
        return true;
      });
    }
    await assert.rejects(open(`redis://:s3cret@${own.address}/x`), (error: Error) => {
      assert.match(error.message, /^Address of Redis must be host:port, .*current value is "redis:\/\/127/);
      return !error.message.includes("s3cret");
    });
    assert.doesNotMatch(lines.join("\n"), /s3cret|wr0ng/);
  });

  test("rediss: connects over TLS, and checks the certificate", async () => {
    await using own = await startServer("redis", { args: ["--tls-replication", "no"] });
    const { folder } = own.setup;
    for (const [name, pem] of Object.entries({ cert: SERVER_CERT, key: SERVER_KEY, ca: CA_CERT })) {
      writeFileSync(join(folder, name), pem);
    }
    const admin = new Redis(own.url);
    const settings = {
      "tls-cert-file": "cert",
      "tls-key-file": "key",
      "tls-ca-cert-file": "ca",
      "tls-auth-clients": "no",
    };
    await admin.config("SET", ...Object.entries(settings).flat() as [string, string]);
    // Redis takes any free port between 20,000 and 30,000 that it can listen on.
    let port = 0;
    for (let tries = 0; port === 0; tries++) {
      const next = 20_000 + (own.port + 97 * tries) % 10_000;
      await admin.config("SET", "tls-port", next).then(
        () => port = next,
        (error) => assert.ok(tries < 20, error),
      );
    }
    admin.disconnect();
    await using trusting = await open(`rediss://localhost:${port}`, { tls: { ca: CA_CERT } });
    assert.equal((await trusting.publish("t", messageOf("1"))).accepted, 0);
    await using careful = await open(`rediss://localhost:${port}`);
    await assert.rejects(careful.publish("t", messageOf("1")), {
      status: "unavailable",
      detail: /certificate/,
    });
  });

  test("settings of the server with which events can be lost are refused, and one node of a cluster is refused", async () => {
    await using own = await startServer("redis", {
      args: ["--appendonly", "no", "--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru"],
    });
    await using broker = await open(own.url);
    await assert.rejects(broker.publish("t", messageOf("1")), {
      status: "failed_precondition",
      detail: /--appendonly yes.*noeviction.*--accept_data_loss/,
    });
    await using accepting = await open(own.url, { acceptDataLoss: true });
    await accepting.publish("t", messageOf("1"));
    await using cluster = await startServer("redis", { args: ["--cluster-enabled", "yes"] });
    await using refused = await open(cluster.url);
    await assert.rejects(refused.publish("t", messageOf("1")), {
      status: "failed_precondition",
      detail: /node of a cluster: name several of its nodes in the address, or set --namespace/,
    });
  });

  test("a server without free memory refuses events, and keeps those it has", async () => {
    await using own = await startServer("redis");
    await using broker = await open(own.url);
    await broker.publish("t", messageOf("1"));
    const admin = new Redis(own.url);
    await admin.config("SET", "maxmemory", "1mb");
    await assert.rejects(broker.publish("t", messageOf("2")), {
      status: "resource_exhausted",
      detail: /OOM .* Give it more memory/,
    });
    assert.equal((await Array.fromAsync(broker.read!("t", {}))).length, 1);
    admin.disconnect();
  });
});
