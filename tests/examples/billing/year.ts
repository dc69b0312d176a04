/**
 * A year of `examples/billing` as processes on PostgreSQL, through crashes, outages and a deploy.
 *
 * @module
 */

import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { until } from "../../../testing/conformance/real_time.ts";
import { psql } from "../../../tools/servers/postgres.ts";
import type { Spawned } from "../../support/processes.ts";
import { type BillingOptions, billingProject } from "./project.ts";

const CUSTOMERS = { old: 12, new: 4 };
const ALL = CUSTOMERS.old + CUSTOMERS.new;
/** The periods for which a subscription is charged. */
export const PERIODS = 12;
/** A subscription also changes at the start of its trial, at the reminder, and at its end. */
export const CHANGES = PERIODS + 3;

/** Makes each charge slow, so that a fault can come between a charge and its record. Repeated charges are noted. */
export const SLOW_CHARGES = [
  "CREATE TABLE repeats (key text)",
  `CREATE FUNCTION slowly() RETURNS trigger LANGUAGE plpgsql AS
    'BEGIN INSERT INTO repeats SELECT key FROM charges WHERE key = NEW.key; PERFORM pg_sleep(0.4); RETURN NEW; END'`,
  "CREATE TRIGGER slowly BEFORE INSERT ON charges FOR EACH ROW EXECUTE FUNCTION slowly()",
];

/** Fails the last charge of each run while `hold` has a row, so that a slow deploy still finds runs to continue. */
const HOLD_LAST_CHARGES = [
  "CREATE TABLE hold AS SELECT 1",
  "CREATE FUNCTION is_held() RETURNS boolean LANGUAGE sql AS 'SELECT EXISTS (SELECT FROM hold)'",
  `ALTER TABLE charges ADD CHECK (invoice NOT LIKE '%/${PERIODS}' OR NOT is_held())`,
];

/** Notes each committed change of a subscription. Every tenth fails at its commit, after its event was written. */
const NOTED_CHANGES = [
  "CREATE TABLE changes (account uuid, state text, writer text)",
  "CREATE SEQUENCE commits",
  `CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    IF nextval('commits') % 10 = 0 THEN RAISE 'the test refuses this commit'; END IF;
    INSERT INTO changes VALUES (NEW.account, NEW.state, current_setting('application_name'));
    RETURN NULL;
  END $$`,
  `CREATE CONSTRAINT TRIGGER note AFTER INSERT OR UPDATE ON subscriptions INITIALLY DEFERRED
    FOR EACH ROW EXECUTE FUNCTION note()`,
];
/** These two have the same rows if each committed change has one event, and no other event exists. Each event makes a mail. */
const COMMITTED = "SELECT mail, state FROM changes JOIN accounts ON id = account";
const ANNOUNCED =
  `SELECT "to", CASE WHEN subject = 'paid' THEN 'active' WHEN subject LIKE 'trial%' THEN 'trial' ELSE subject END FROM mails`;

/** New runs get a step before all others, and a higher price. */
function secondVersion(code: string): string {
  return code.replace("@Workflow({", "@Workflow({ version: 2,").replace(
    "const began =",
    'const cents = flow.version >= 2 ? await flow.step("price", () => 1_200) : PLAN.cents;\n$&',
  ).replace("cents: PLAN.cents", "cents");
}

/**
 * Starts a subscription for a customer.
 *
 * @param door `/accounts` signs up, and `/session` logs in.
 */
export async function subscribe(site: string, mail: string, door = "/accounts"): Promise<void> {
  async function post(path: string, body: object, headers: object = {}): Promise<Headers> {
    const response = await fetch(site + path, {
      method: "POST",
      headers: { "content-type": "application/json", ...headers },
      body: JSON.stringify(body),
    });
    assert.ok(response.ok, await response.text());
    return response.headers;
  }
  const cookie = (await post(door, { mail, password: "12345678" })).get("set-cookie")!;
  await post("/subscription", { card: "good" }, { authorization: `Bearer ${cookie.split(/[=;]/)[1]}` });
}

/** Asserts that no customer is charged twice or not at all, and that exactly the committed changes have events. */
export async function runYear(options: Partial<BillingOptions>): Promise<void> {
  await using project = await billingProject({ day: 200, ...options });
  const { database, folder, releaseFolder = folder } = project;
  const folders = new Set([releaseFolder, folder]);
  const count = async (rows: string): Promise<number> =>
    Number(await psql(database.primary, `SELECT count(*) FROM ${rows}`));
  await psql(database.primary, ...SLOW_CHARGES, ...NOTED_CHANGES, ...HOLD_LAST_CHARGES);
  const startNodes = (): Promise<Spawned[]> =>
    Promise.all([project.startNode("node", releaseFolder), project.startNode("bun")]);
  // As in an upgrade, the release creates the tables.
  let nodes = [await project.startNode("bun", releaseFolder), await project.startNode("node")];
  const site = await project.startSite();

  function untilCounted(rows: string, least: number): Promise<boolean> {
    const state = () => nodes.map(({ stderr }) => stderr).join("\n");
    return until(async () => await count(rows) >= least, { what: `${least} ${rows}`, state, limit: 180_000 });
  }
  async function duringChargeAfter(period: number): Promise<void> {
    await untilCounted("charges", period * CUSTOMERS.old);
    await untilCounted("pg_stat_activity WHERE wait_event = 'PgSleep'", 2);
  }

  for (let i = 0; i < CUSTOMERS.old; i++) {
    await subscribe(site, `old${i}@example.com`);
  }
  await duringChargeAfter(1);
  await Promise.all(nodes.map((node) => node.stop("SIGKILL")));
  nodes = await startNodes();

  await duringChargeAfter(3);
  await database.fail();
  // These nodes must serve each customer again. After the deploy, new connections would hide a step or a relay that hangs.
  await psql(
    database.primary,
    "CREATE TABLE before_outage AS SELECT account, count(*) FROM changes GROUP BY account",
  );
  await untilCounted(
    `before_outage JOIN accounts ON id = account WHERE count < (SELECT count(*) FROM mails WHERE "to" = mail)`,
    CUSTOMERS.old,
  );

  await duringChargeAfter(5);
  for (const file of [...folders].map((path) => join(path, "billing.ts"))) {
    await writeFile(file, secondVersion(await readFile(file, "utf8")));
  }
  const oldNodes = nodes;
  nodes = await startNodes();
  assert.deepEqual(await Promise.all(oldNodes.map((node) => node.stop())), [0, 0]);
  assert.ok(await count("charges") < PERIODS * CUSTOMERS.old, "the new code has old runs to continue");
  await psql(database.primary, "DELETE FROM hold");
  for (let i = 0; i < CUSTOMERS.new; i++) {
    await subscribe(site, `new${i}@example.com`);
  }

  await untilCounted("mails WHERE subject = 'ended'", ALL);
  await untilCounted("mails", CHANGES * ALL);
  assert.deepEqual({
    invoices: await count("(SELECT DISTINCT invoice FROM charges) AS invoices"),
    atOldPrice: await count("charges WHERE cents = 1000"),
    atNewPrice: await count("charges WHERE cents = 1200"),
    receipts: await count("mails WHERE subject = 'paid'"),
    ended: await count("subscriptions WHERE state = 'ended'"),
    changes: await count("changes"),
    changesWithoutEvent: await count(`(${COMMITTED} EXCEPT ALL ${ANNOUNCED}) AS changes`),
    eventsWithoutChange: await count(`(${ANNOUNCED} EXCEPT ALL ${COMMITTED}) AS events`),
    writers: await count("(SELECT DISTINCT writer FROM changes) AS writers"),
  }, {
    invoices: PERIODS * ALL,
    atOldPrice: PERIODS * CUSTOMERS.old,
    atNewPrice: PERIODS * CUSTOMERS.new,
    receipts: PERIODS * ALL,
    ended: ALL,
    changes: CHANGES * ALL,
    changesWithoutEvent: 0,
    eventsWithoutChange: 0,
    writers: folders.size,
  });
  assert.ok(await count("repeats") > 0, "a fault came between a charge and its record");
}
