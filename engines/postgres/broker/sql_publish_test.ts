// test: slow, on bun
import assert from "node:assert/strict";
import { beforeEach, describe, test } from "node:test";
import { until } from "../../../testing/conformance/real_time.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { empty, open, session, sql } from "../test_support/brokers.ts";

const { skip, url } = await serverOrSkip("postgres");
const publish = (event: number): string => `SELECT muon_publish('t', '${event}');`;
const events = async (view = "muon_events"): Promise<unknown[]> =>
  (await sql(url, `SELECT event FROM ${view} ORDER BY position`)).map(({ event }) => event);

/** An insert into `steps` counts down in deferred triggers, and then adds an order and publishes 9. */
const SHOP = `
CREATE TABLE customers(id int PRIMARY KEY); INSERT INTO customers VALUES (1);
CREATE TABLE orders(customer int REFERENCES customers INITIALLY DEFERRED, event text);
CREATE TABLE steps(remaining int);
CREATE FUNCTION step() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  IF NEW.remaining > 0 THEN INSERT INTO steps VALUES (NEW.remaining - 1);
  ELSE INSERT INTO orders VALUES (1, muon_publish('t', '9')); END IF;
  RETURN NULL;
END $$;
CREATE CONSTRAINT TRIGGER step AFTER INSERT ON steps INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION step()`;

describe("muon_publish", { skip }, () => {
  beforeEach(async () => {
    await empty(url);
    await (await open(url))[Symbol.asyncDispose]();
  });

  for (
    const [name, work, expected] of [
      ["a later statement", `${publish(1)} INSERT INTO orders VALUES (1)`, [0, 1]],
      ["the same statement", "INSERT INTO orders VALUES (1, muon_publish('t', '1'))", [0, 1]],
      ["deferred triggers", `${publish(1)} INSERT INTO steps VALUES (4); ${publish(2)}`, [0, 1, 2, 9]],
    ] as const
  ) {
    test(`a commit that waits for the deferred foreign key of ${name} holds up no publisher`, async () => {
      await sql(url, SHOP);
      await using waiter = session(url);
      await using holder = session(url);
      await holder.run("BEGIN; SELECT FROM customers FOR UPDATE");
      const committing = waiter.run(`BEGIN; ${work}; COMMIT`);
      await until(async () => (await sql(url, "SELECT FROM pg_locks WHERE NOT granted")).length > 0);
      await Promise.all([holder.run(`${publish(0)} COMMIT`), committing]);
      assert.deepEqual(await events(), expected);
    });
  }

  test("immediate constraints take no lock, and savepoints undo only their own events", async () => {
    const immediate = "SET CONSTRAINTS ALL IMMEDIATE;";
    await using slow = session(url);
    await slow.run(`BEGIN; ${immediate} ${publish(1)} ${publish(2)} ${immediate.repeat(20)}
      SAVEPOINT one; ${publish(7)} ${immediate} ROLLBACK TO one; ${publish(3)} ${immediate}
      SAVEPOINT two; ${immediate} ${publish(8)} ROLLBACK TO two`);
    await sql(url, `SET lock_timeout = '2s'; ${publish(0)}`);
    await slow.run("COMMIT");
    assert.deepEqual(await events(), [0, 1, 2, 3]);
    assert.deepEqual(await sql(url, "TABLE muon_broker_outgoing"), []);
  });

  test("a transaction may reset its settings, and publish to two namespaces", async () => {
    await (await open(url, { namespace: "other" }))[Symbol.asyncDispose]();
    await sql(url, `${publish(1)} RESET ALL; SELECT muon_other.muon_publish('t', '5'); ${publish(2)}`);
    assert.deepEqual([await events(), await events("muon_other.muon_events")], [[1, 2], [5]]);
  });

  test("a bulk load publishes its events, or fails if the trigger is off", async () => {
    const load = `SET session_replication_role = replica;
      SELECT muon_publish('t', to_jsonb(n)) FROM generate_series(0, 499) n`;
    await sql(url, load);
    for (const change of ["DISABLE", "ENABLE"]) {
      await sql(url, `ALTER TABLE muon_broker_outgoing ${change} TRIGGER ALL`);
      await assert.rejects(sql(url, load), /Run: ALTER TABLE muon_broker_outgoing ENABLE ALWAYS/);
    }
    await sql(url, publish(500));
    assert.deepEqual(await events(), [...Array(501).keys()]);
  });
});
