// test: slow, on bun
import assert from "node:assert/strict";
import { beforeEach, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import postgres from "postgres";
import { connect, createService, SILENT } from "../../../mod.ts";
import { RefusedMessage } from "../../../runtime/broker/broker.ts";
import { lineLogger } from "../../../runtime/base/log/log.ts";
import { messageOf } from "../../../testing/conformance/broker.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { empty, open, session, sql } from "../test_support/brokers.ts";
import { readTopic } from "./history.ts";

const { skip, url } = await serverOrSkip("postgres");
const as = (role) => url.replace("postgres@", `${role}@`);
const ids = async (broker, topic, from = "first") =>
  (await Array.fromAsync(broker.read(topic, { from }))).map(({ message }) => message.id);

describe("postgres broker", { skip }, () => {
  beforeEach(() => empty(url));

  test("SQL publishes when its transaction commits, and reads what muon has published", async () => {
    const got = [];
    await using service = createService({
      name: "mail",
      registry: "memory",
      broker: url.replace("postgres:", "postgresql:"),
      log: SILENT,
    }).subscribe("order.placed", (event, { eventId }) => void got.push([event, eventId]), { queue: "mail" });
    await service.start();
    await using other = session(url);
    await other.run(`BEGIN; SELECT muon_publish('order.placed', '{"id": 0}'); ROLLBACK`);
    await other.run("BEGIN");
    const [{ id }] = await other.run(`SELECT muon_publish('order.placed', '{"id": 2}', 'ada') AS id`);
    const first = await service.publish("order.placed", { id: 1 }, { metadata: { tenant: "acme" } });
    await until(() => got.length === 1);
    await other.run("COMMIT");
    await until(() => got.length === 2);
    assert.deepEqual(got, [[{ id: 1 }, first.id], [{ id: 2 }, id]]);
    assert.deepEqual(
      await sql(url, "SELECT event, key, header->>'tenant' AS tenant FROM muon_events ORDER BY position"),
      [
        { event: { id: 1 }, key: null, tenant: "acme" },
        { event: { id: 2 }, key: "ada", tenant: null },
      ],
    );
    assert.deepEqual(await sql(url, "TABLE muon_broker_outgoing"), []);
    await assert.rejects(other.run("SELECT muon_publish('two words', '1')"), /without white space/);
    await assert.rejects(other.run("SELECT muon_publish('order.*', '1')"), /no pattern/);
  });

  test("serializable transactions publish to the same topics in any order, and a follower skips none", async () => {
    await using broker = await open(url);
    const followed = (async () => {
      let count = 0;
      for await (const _ of broker.read("a", { follow: true })) if (++count === 400) return;
    })();
    await Promise.all(["ab", "ba", "ab", "ba"].map(async (topics) => {
      await using other = session(url);
      const publish = [...topics].map((topic) => `SELECT muon_publish('${topic}', '1');`).join("");
      for (let i = 0; i < 100; i++) await other.run(`BEGIN ISOLATION LEVEL SERIALIZABLE; ${publish} COMMIT`);
    }));
    await followed;
    assert.equal((await ids(broker, "b")).length, 400);
  });

  test("roles need only the rights that the reference names", async () => {
    await sql(
      url,
      "CREATE ROLE shop LOGIN; CREATE ROLE legacy LOGIN; CREATE SCHEMA muon; GRANT USAGE ON SCHEMA muon TO shop, legacy",
    );
    await assert.rejects(open(as("shop")), { status: "failed_precondition", message: /permission denied/ });
    await (await open(url))[Symbol.asyncDispose]();
    await assert.rejects(sql(as("legacy"), "SELECT muon_publish('t', '1')"), /permission denied/);
    await sql(
      url,
      `GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA muon TO shop;
      GRANT EXECUTE ON FUNCTION muon_publish TO legacy; GRANT SELECT ON muon_events TO legacy`,
    );
    await using broker = await open(as("shop"), { retention: 60_000 });
    await broker.subscribe("t", () => ({ deadLetter: "no" }), { queue: "q" });
    await broker.publish("t", messageOf("later"), { at: Date.now() + 50 });
    await sql(as("legacy"), "SELECT muon_publish('t', '1')");
    await until(() => broker.deadLetters.size === 2);
    assert.equal((await sql(as("legacy"), "TABLE muon_events")).length, 2);
  });

  test("namespaces are apart", async () => {
    const namespaces = ["shop", "shop-2", undefined];
    for (const [at, namespace] of namespaces.entries()) {
      await using mesh = await connect({ registry: "memory", broker: url, namespace, log: SILENT });
      await mesh.publish("t", at);
      assert.deepEqual(await Array.fromAsync(mesh.read("t"), ({ event }) => event), [at]);
    }
    assert.deepEqual(await sql(url, "SELECT event FROM muon_shop_2.muon_events"), [{ event: 1 }]);
  });

  test("a server that cannot serve is refused at the start, with the cause", async () => {
    await sql(url, "CREATE DATABASE latin ENCODING 'LATIN1' TEMPLATE template0");
    for (
      const [address, message] of [
        [url.replace(/postgres$/, "latin"), /needs a database with the encoding UTF8/],
        [url.replace(/postgres$/, "missing"), /database "missing" does not exist/],
        [as("nobody:secret"), /^(?!.*secret).*role "nobody" does not exist/],
        [`${url}?default_transaction_read_only=on`, /takes no writes/],
        [
          `${url}?default_transaction_isolation=serializable`,
          /transactions are serializable. Run: ALTER ROLE/,
        ],
      ]
    ) await assert.rejects(open(address), { status: "failed_precondition", message });
    await (await open(url))[Symbol.asyncDispose]();
    await sql(url, "UPDATE muon_broker SET version = 2");
    await assert.rejects(open(url), /later version of muon, in format 2/);
  });

  test("text stays as it is, and a key that cannot be stored fails only its own event", async () => {
    await using broker = await open(url);
    const odd = "'\"\\{},😀";
    const message = {
      id: odd,
      key: odd.repeat(1_000),
      header: { a: "\0\ud800" },
      body: new Uint8Array([0, 255]),
    };
    const got = [];
    await broker.subscribe(odd, ({ message }) => (got.push(message), { deadLetter: "a\0b" }), { queue: odd });
    const refused = broker.publish(odd, { ...message, key: "\0" });
    await Promise.all([broker.publish(odd, message), assert.rejects(refused, RefusedMessage)]);
    await until(() => broker.deadLetters.size === 1);
    assert.deepEqual(got, [message]);
    assert.deepEqual(await sql(url, "SELECT event FROM muon_events"), [{ event: null }]);
  });

  test("retention deletes old events, but none that a queue or a dead letter needs", async () => {
    await using broker = await open(url, { retention: 200 });
    await (await broker.subscribe("waits", () => {}, { queue: "q" })).drain();
    const results = { bad: { deadLetter: "no" }, slow: { retry: 60_000 } };
    await broker.subscribe("t", ({ message }) => results[message.id], { queue: "q" });
    await broker.publish("waits", messageOf("waits"));
    const time = Date.now() - 1_000;
    await Promise.all(
      ["bad", "slow", ...Array(1_500).keys()].map((id) => broker.publish("t", messageOf(`${id}`))),
    );
    await until(async () => (await sql(url, "SELECT FROM muon_events")).length === 3);
    assert.deepEqual([await ids(broker, "waits"), await ids(broker, "t")], [["waits"], []]);
    assert.deepEqual(await Array.fromAsync(broker.deadLetters, ({ message }) => message.id), ["bad"]);
    const gone = { status: "out_of_range", detail: /were deleted: they are kept for 0 s/ };
    for (const from of [{ after: "1" }, { time }]) {
      await assert.rejects(ids(broker, "t", from), gone);
      await assert.rejects(broker.subscribe("t", () => {}, { queue: "new", from }), gone);
    }
  });

  test('a reader from "first" starts at what is left at its first page, and later deletions are a gap', async () => {
    await using broker = await open(url);
    const client = postgres(url, { max: 1 });
    await using _ = { [Symbol.asyncDispose]: () => client.end() };
    async function readDuringDeletion(topic, { from, beforeQuery }) {
      for (let id = 1; id <= 300; id++) await client`SELECT muon_publish(${topic}, '0')`;
      const [{ last }] = await client`SELECT max(position) AS last FROM muon_broker_event`;
      let count = 0;
      async function query(statement, parameters) {
        if (++count === beforeQuery) {
          await client`DELETE FROM muon_broker_event WHERE topic = ${topic} AND position < ${last}`;
          await client`INSERT INTO muon_broker_topic (name, deleted, deleted_time) VALUES (${topic}, ${
            last - 1
          }, now())`;
        }
        return await client.unsafe(statement, parameters);
      }
      const events = readTopic({ query }, topic, { from, signal: new AbortController().signal });
      return await Array.fromAsync(events, ({ position }) => position);
    }
    await broker.queues();
    const gap = { status: "out_of_range" };
    assert.deepEqual(await readDuringDeletion("a", { from: "first", beforeQuery: 2 }), ["300"]);
    await assert.rejects(readDuringDeletion("b", { from: "first", beforeQuery: 3 }), gap);
    await assert.rejects(readDuringDeletion("c", { from: { after: "1" }, beforeQuery: 2 }), gap);
  });

  test("idle queues and old dead letters stay, a deleted queue loses its work, and a member of a lost queue goes on where it was", async () => {
    const lines = [];
    const log = lineLogger((line) => lines.push(line));
    await using broker = await open(url, { retention: 200, log });
    const failing = await broker.subscribe("d", () => ({ deadLetter: "a bug" }), { queue: "failing" });
    await broker.publish("d", messageOf("1"));
    await until(async () => (await sql(url, "TABLE muon_broker_dead")).length === 1);
    await failing.drain();
    await broker.deleteQueue("d", "failing");
    const stopped = await broker.subscribe("t", () => ({ retry: 60_000 }), { queue: "abandoned" });
    const got = [];
    await broker.subscribe("t", ({ message }) => void got.push(message.id), { queue: "lost" });
    await broker.publish("t", messageOf("1"));
    await until(async () =>
      got.length === 1 && (await sql(url, "SELECT FROM muon_broker_work WHERE owner = 0")).length
    );
    await stopped.drain();
    await sql(
      url,
      `UPDATE muon_broker_queue SET seen = now() - interval '31 days' WHERE name = 'abandoned';
      UPDATE muon_broker_dead SET time = now() - interval '31 days';
      DELETE FROM muon_broker_queue WHERE name = 'lost'; SELECT muon_publish('t', '2')`,
    );
    await broker.publish("swept", messageOf("1"));
    await until(async () => got.length === 2 && (await ids(broker, "swept")).length === 0);
    assert.equal((await broker.queues()).length, 2, "a queue stays, however long it is idle");
    assert.equal((await Array.fromAsync(broker.deadLetters)).length, 1);
    await broker.deleteQueue("t", "abandoned");
    await until(async () => (await sql(url, "TABLE muon_broker_work")).length === 0);
    assert.deepEqual((await broker.queues()).map(({ queue }) => queue), ["lost"]);
    assert.match(lines.join(), /the server has lost a queue/);
  });

  test("a renewal that is under way when a drain begins does not count the subscriber again", async () => {
    await using broker = await open(url);
    const [begun, mayFinish] = [Promise.withResolvers(), Promise.withResolvers()];
    const subscription = await broker.subscribe("t", () => (begun.resolve(), mayFinish.promise));
    await broker.publish("t", messageOf("1"));
    await begun.promise;
    await using other = session(url);
    await other.run("BEGIN; SELECT FROM muon_broker_queue FOR NO KEY UPDATE");
    const renewals = "SELECT FROM pg_stat_activity WHERE query ~ 'muon_broker_renew[(]'";
    await until(async () => (await sql(url, `${renewals} AND wait_event_type = 'Lock'`)).length);
    const drained = subscription.drain();
    // Give the drain time to overtake the renewal.
    await sleep(500);
    await other.run("COMMIT");
    try {
      await until(async () => !(await sql(url, `${renewals} AND state = 'active'`)).length);
      // The limit is less than the time for which a renewal counts a subscriber.
      await until(async () => (await broker.publish("t", messageOf("late"))).accepted === 0, {
        limit: 10_000,
      });
    } finally {
      mayFinish.resolve();
      await drained;
    }
  });
});
