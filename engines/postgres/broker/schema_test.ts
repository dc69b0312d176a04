/** What operators do to the broker's tables. */
// test: slow, on bun
import assert from "node:assert/strict";
import { beforeEach, describe, test } from "node:test";
import type { Broker } from "../../../runtime/broker/broker.ts";
import { lineLogger } from "../../../runtime/base/log/log.ts";
import { messageOf } from "../../../testing/conformance/broker.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { readFixture } from "../../../tests/releases/stored/fixture.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { pgDump, psqlScript } from "../../../tools/servers/postgres.ts";
import { empty, open, session, sql } from "../test_support/brokers.ts";
import { brokerSql } from "./schema.ts";
import { BROKER_RELATIONS } from "./tables.ts";

const { skip, url } = await serverOrSkip("postgres");
const TABLES = BROKER_RELATIONS.filter((name) => name !== "muon_events");
const RESET = "SELECT setval(oid, 1, false) FROM pg_class WHERE relkind = 'S'";
const lines: string[] = [];
const log = lineLogger((line) => lines.push(line));

/** Subscribes and follows. Returns a function that publishes events, and waits until both have got them. */
async function receiving(broker: Broker): Promise<(...ids: string[]) => Promise<void>> {
  const handled: string[] = [];
  const read: string[] = [];
  await broker.subscribe("t", ({ message }) => void handled.push(message.id), { queue: "q" });
  void Array.fromAsync(broker.read!("t", { follow: true }), ({ message }) => read.push(message.id));
  return async (...ids) => {
    await Promise.all(ids.map((id) => broker.publish("t", messageOf(id))));
    await until(() => ids.every((id) => handled.includes(id) && read.includes(id)));
  };
}

/** Runs statements again if they deadlock with a running broker. */
function operate(statements: string): Promise<unknown> {
  return sql(url, statements).catch((error) =>
    error.code === "40P01" ? operate(statements) : Promise.reject(error)
  );
}

/** Returns the address for a new role that may only read and write rows. */
async function restricted(role: string): Promise<string> {
  await sql(
    url,
    `CREATE ROLE ${role} LOGIN; CREATE SCHEMA IF NOT EXISTS muon; GRANT USAGE ON SCHEMA public, muon TO ${role};
    GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public, muon TO ${role}`,
  );
  return url.replace("postgres@", `${role}@`);
}

async function restoreRelease(): Promise<void> {
  await sql(url, (await readFixture("7c65f33", "broker_postgres")).records.join("\n"));
}

describe("the tables of the postgres broker", { skip }, () => {
  beforeEach(async () => {
    await empty(url);
    lines.length = 0;
  });

  for (
    const [name, statement, logged] of [
      ["all tables are emptied", `TRUNCATE ${TABLES} RESTART IDENTITY`, /tables were emptied or dropped/],
      ["all tables are dropped", `DROP TABLE ${TABLES} CASCADE`, /tables were emptied or dropped/],
      [
        "the events are emptied",
        "TRUNCATE muon_broker_event RESTART IDENTITY",
        /was emptied.*muon_broker_event/,
      ],
      ["the events are dropped", "DROP TABLE muon_broker_event CASCADE", /were dropped.*muon_broker_event/],
      ["the queues are dropped", "DROP TABLE muon_broker_queue CASCADE", /were dropped.*muon_broker_queue/],
      [
        "events and queues are emptied",
        "TRUNCATE muon_broker_event, muon_broker_queue RESTART IDENTITY CASCADE",
        /lost a queue/,
      ],
    ] as const
  ) {
    test(`after ${name}, a running broker logs that and delivers new events`, async () => {
      await using broker = await open(url, { log });
      const deliver = await receiving(broker);
      await deliver("1", "2");
      assert.doesNotMatch(lines.join(), /lost/);
      await operate(statement);
      await deliver("3", "4", "5");
      assert.match(lines.join("\n"), logged);
    });
  }

  test("after the restore of a dump without its queue, a subscriber gets what is published since", async () => {
    await using broker = await open(url);
    await broker.publish("t", messageOf("dumped"));
    const dump = await pgDump({ url }, "--clean");
    const deliver = await receiving(broker);
    await deliver("1", "2");
    await until(async () => (await sql(url, "TABLE muon_broker_work")).length === 0);
    await psqlScript({ url }, dump);
    await deliver("3", "4", "5");
  });

  test("sequences that are behind are advanced by each way to publish, also for a restricted role", async () => {
    await (await open(url))[Symbol.asyncDispose]();
    await using broker = await open(await restricted("shop"));
    await broker.publish("other", messageOf("0"));
    await broker.subscribe("t", () => ({ deadLetter: "no" }), { queue: "q" });
    const ways = [
      () => broker.publish("t", messageOf("1")),
      () => broker.publish("t", messageOf("2")),
      () => broker.publish("t", messageOf("3"), { at: Date.now() + 50 }),
      () => sql(url, "BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT muon_publish('t', '4'); COMMIT"),
    ];
    for (const [before, publish] of ways.entries()) {
      await publish();
      await until(() => broker.deadLetters.size === before + 1);
      await sql(url, RESET);
    }
    await using _ = await open(url, { log });
    assert.match(lines.join(), /sequences were behind/);
  });

  test("a new queue with a position from lost tables gets new events, and does not move the sequence", async () => {
    await using broker = await open(url);
    const got = Promise.withResolvers<void>();
    await broker.subscribe("t", () => got.resolve(), { queue: "q", from: { after: "500" } });
    await broker.publish("t", messageOf("1"));
    await got.promise;
    assert.deepEqual(await sql(url, "SELECT position FROM muon_events"), [{ position: "1" }]);
  });

  test("a restricted role needs no view, and its error says how to get a dropped table back", async () => {
    await (await open(url))[Symbol.asyncDispose]();
    const address = await restricted("mail");
    await sql(url, "DROP VIEW muon_events");
    await using broker = await open(address);
    await sql(url, "DROP TABLE muon_broker_event");
    await assert.rejects(broker.publish("t", messageOf("1")), {
      status: "failed_precondition",
      message: /muon sql broker --dialect postgres/,
    });
  });

  test("old deduplication ids are deleted, and a role without their table stores each copy", async () => {
    await (await open(url))[Symbol.asyncDispose]();
    await using broker = await open(await restricted("relay"), { log, retention: 200 });
    await (await broker.subscribe("t", () => {}, { queue: "q" })).drain();
    const publish = (id) => broker.publish("t", messageOf(id), { deduplicationId: id });
    await publish("new");
    await sql(
      url,
      "INSERT INTO muon_broker_relayed SELECT n, now() - interval '21 min' FROM generate_series(1, 60000) n",
    );
    await until(async () => (await sql(url, "TABLE muon_broker_relayed")).length === 1);
    await publish("new");
    assert.equal((await sql(url, "TABLE muon_events")).length, 1);
    for (
      const change of ["REVOKE INSERT ON muon_broker_relayed FROM relay", "DROP TABLE muon_broker_relayed"]
    ) {
      await operate(change);
      await publish("new");
    }
    assert.equal((await sql(url, "TABLE muon_events")).length, 3);
    await broker.publish("unread", messageOf("1"));
    await until(async () => (await sql(url, "TABLE muon_events")).length === 3);
    assert.doesNotMatch(lines.join(), /cannot be deleted|rows are lost/);
  });

  test("a restricted role uses the functions of 7c65f33, unless their sequence is behind", async () => {
    await restoreRelease();
    const address = await restricted("billing");
    {
      await using broker = await open(address, { log });
      await (await receiving(broker))("1");
      await broker.publish("t", messageOf("2"), { at: Date.now() + 60_000 });
      assert.equal(await broker.cancel!("t", "2"), true);
      assert.match(lines.join(), /could not be updated.*muon sql broker/);
    }
    await sql(url, RESET);
    await assert.rejects(open(address), /sequence of muon_broker_event is behind.*muon sql broker/);
    await sql(url, brokerSql("public"));
    await using broker = await open(address);
    await (await receiving(broker))("3");
  });

  test("a restricted role uses the functions of fca51196, which advance their sequence", async () => {
    await sql(url, (await readFixture("fca51196", "broker_postgres")).records.join("\n"));
    const address = await restricted("orders");
    await sql(url, RESET);
    await using broker = await open(address, { log });
    await (await receiving(broker))("1");
    assert.match(lines.join(), /could not be updated.*muon sql broker/);
  });

  test("a role that may not run the newest function takes no event with a stored one, which would ignore a pause", async () => {
    await sql(url, (await readFixture("d7ac3eb1", "broker_postgres")).records.join("\n"));
    await sql(url, brokerSql("public"));
    const address = await restricted("hooks");
    await sql(
      url,
      "REVOKE ALL ON FUNCTION muon_broker_take(bigint, bigint, int, float8, bigint, bool, int) FROM PUBLIC",
    );
    await using broker = await open(address, { log });
    const handled = [];
    await using _ = await broker.subscribe("t", (event) => void handled.push(event), { queue: "q" });
    await broker.publish("t", messageOf("1"));
    await until(() => /permission denied for function muon_broker_take/.test(lines.join()));
    assert.deepEqual(handled, []);
    await sql(url, "GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO hooks");
    await until(() => handled.length === 1);
  });

  test("an open transaction postpones the update of the functions, and not the start", async () => {
    await restoreRelease();
    await using other = session(url);
    await other.run("BEGIN; SELECT muon_publish('t', '1')");
    await using broker = await open(url, { log, retention: 200 });
    assert.match(lines.join(), /could not be updated/);
    await other.run("COMMIT");
    await broker.publish("t", messageOf("2"));
    await until(async () =>
      (await sql(url, "SELECT FROM pg_proc WHERE proname = 'muon_broker_catch_up'")).length
    );
  });
});
