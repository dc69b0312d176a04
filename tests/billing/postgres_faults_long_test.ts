/** `examples/billing` as processes on PostgreSQL, through crashes, outages, a deploy, a refused login and a restore. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { until } from "../../testing/conformance/real_time.ts";
import { without } from "../../tools/programs.ts";
import { psql } from "../../tools/servers/postgres.ts";
import { releasesSince } from "../releases/stored/fixture.ts";
import type { Spawned } from "../support/processes.ts";
import { release } from "../support/releases.ts";
import { behindPgBouncer, withStandby } from "./databases.ts";
import { type BillingOptions, billingProject } from "./project.ts";

const CUSTOMERS = { old: 12, new: 4 };
const ALL = CUSTOMERS.old + CUSTOMERS.new;
const PERIODS = 12;
/** A subscription also changes at the start of its trial, at the reminder, and at its end. */
const CHANGES = PERIODS + 3;

/** Makes each charge slow, so that a fault can come between a charge and its record. Repeated charges are noted. */
const SLOW_CHARGES = [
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

/** @param door `/accounts` signs up, and `/session` logs in. */
async function subscribe(site: string, mail: string, door = "/accounts"): Promise<void> {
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
async function runYear(options: Partial<BillingOptions>): Promise<void> {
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

/** Starts subscriptions for events. While `hold` has a row, it fails afterwards, and each event becomes a dead letter. */
const MAIN_WITH_IMPORTS = `
import { Service, Subscribe } from "@muon/muon";
import { workflows } from "@muon/muon/os";
import { createApp } from "./app.ts";
import { db } from "./shared.ts";

@Service("imports", { edition: 2027, uses: [db] })
class Imports {
  @Subscribe("customer.imported", { queue: "imports", retry: { attempts: 1 } })
  async imported(account, ctx) {
    await workflows(ctx, "billing").subscription(account).start({ card: "good" });
    if ((await ctx.use(db).execute("SELECT FROM hold")).length > 0) throw new Error("The import is not confirmed");
  }
}
await createApp().handle(Imports).run();
`;

/** The example has no undos, so it could not show that a run fails. */
function withRefunds(code: string): string {
  const undo = 'undo: (ctx) => ctx.use(db).execute("INSERT INTO refunds DEFAULT VALUES")';
  const changed = code.replace(/(return error === undefined;\s+}), PATIENT/, `$1, { ...PATIENT, ${undo} }`);
  assert.notEqual(changed, code);
  return changed;
}

/** Asserts that nobody is charged twice or refunded, whether a run is restored or is started again. */
async function recoverYear(): Promise<void> {
  await using project = await billingProject({ day: 150 });
  const { database: { primary }, folder, muon } = project;
  const count = async (rows: string): Promise<number> =>
    Number(await psql(primary, `SELECT count(*) FROM ${rows}`));
  const edit = async (file: string, change: (code: string) => string): Promise<void> =>
    await writeFile(join(folder, file), change(await readFile(join(folder, file), "utf8")));
  await psql(primary, "CREATE TABLE hold AS SELECT 1", "CREATE TABLE refunds ()", ...SLOW_CHARGES);
  await edit("billing.ts", withRefunds);
  await edit("main.ts", () => MAIN_WITH_IMPORTS);
  let nodes: Spawned[] = [];
  async function restart(meanwhile: () => Promise<unknown>): Promise<void> {
    await Promise.all(nodes.map((node) => node.stop()));
    await meanwhile();
    nodes = await Promise.all([project.startNode("node"), project.startNode("bun")]);
  }
  const waitFor = (what: string, isReached: () => boolean | Promise<boolean>): Promise<boolean> =>
    until(isReached, { what, state: () => nodes.map(({ stderr }) => stderr).join("\n"), limit: 180_000 });
  const charged = (period: number, customers: number): Promise<boolean> =>
    waitFor(
      `period ${period}`,
      async () => await count(`charges WHERE invoice LIKE '%/${period}'`) >= customers,
    );
  const runs = async (): Promise<Record<string, number>> => JSON.parse(await muon("workflows", "--json"))[0];
  await restart(async () => {});
  const site = await project.startSite();

  // The backup has the run of the first customer, and lacks the other two.
  await subscribe(site, "early@example.com");
  await charged(1, 1);
  await muon("store", "backup", "runs.jsonl", "--buckets", "muon.flow");
  await subscribe(site, "late@example.com");
  const imported = randomUUID();
  await psql(
    primary,
    `INSERT INTO accounts (id, mail, salt, hash) VALUES ('${imported}', 'imported@example.com', '', '')`,
  );
  await muon("publish", "customer.imported", JSON.stringify(imported));
  await charged(1, 3);

  await restart(() => edit("app.ts", (code) => code.replace('["internal"]', '["revoked"]')));
  await waitFor("the refused login", async () => (await runs()).blocked === 3);
  await restart(() => edit("app.ts", (code) => code.replace('["revoked"]', '["internal"]')));
  const before = await count("charges");
  await muon("workflows", "resume", "billing", "subscription", "--state", "blocked", "--yes");
  await waitFor("further charges", async () => await count("charges") >= before + 3);

  await restart(() => muon("store", "restore", "runs.jsonl", "--buckets", "muon.flow", "--replace"));
  await psql(primary, "DELETE FROM hold");
  await muon("events", "--again", "all");
  await subscribe(site, "late@example.com", "/session");

  await waitFor("the end", async () => await count("mails WHERE subject = 'ended'") >= 3);
  await waitFor("all mails", async () => await count("mails") >= 3 * CHANGES);
  assert.deepEqual({
    charges: await count("charges"),
    invoices: await count("(SELECT DISTINCT invoice FROM charges) AS invoices"),
    repeatedFor: await count(
      "(SELECT DISTINCT split_part(invoice, '/', 1) FROM repeats JOIN charges USING (key)) AS accounts",
    ),
    refunds: await count("refunds"),
    mails: await count("mails"),
    failed: (await runs()).failed,
  }, {
    charges: 3 * PERIODS,
    invoices: 3 * PERIODS,
    repeatedFor: 3,
    refunds: 0,
    mails: 3 * CHANGES,
    failed: 0,
  });
}

/** The refund has the default number of attempts, with short pauses, so that an outage uses them up. */
function withImpatientRefunds(code: string): string {
  const options = `{
    retry: { backoff: 10, maxBackoff: 20 },
    undo: (ctx, _, { stepKey }) => ctx.use(db).execute(\`INSERT INTO refunds VALUES ('\${stepKey}') ON CONFLICT DO NOTHING\`),
  }`;
  const changed = code.replace(
    /(return error === undefined;\s+}), PATIENT/,
    (_, end) => `${end}, ${options}`,
  );
  assert.notEqual(changed, code);
  return changed;
}

/** Asserts that each charge of a canceled run is refunded, although the table of refunds is away and a node dies. */
async function refundThroughOutage({ release }: Partial<BillingOptions>): Promise<void> {
  await using project = await billingProject({ day: 150, release });
  const { database: { primary }, folder, releaseFolder = folder, muon } = project;
  const count = async (rows: string): Promise<number> =>
    Number(await psql(primary, `SELECT count(*) FROM ${rows}`));
  for (const file of [...new Set([releaseFolder, folder])].map((path) => join(path, "billing.ts"))) {
    await writeFile(file, withImpatientRefunds(await readFile(file, "utf8")));
  }
  let nodes = [await project.startNode("bun", releaseFolder), await project.startNode("node")];
  const waitFor = (what: string, isReached: () => boolean | Promise<boolean>): Promise<boolean> =>
    until(isReached, { what, state: () => nodes.map(({ stderr }) => stderr).join("\n"), limit: 180_000 });
  const runsIn = async (state: string): Promise<{ id: string; reason: string }[]> =>
    JSON.parse(await muon("workflows", "billing", "subscription", "--state", state, "--json")).runs;
  const site = await project.startSite();
  for (const name of "abcd") await subscribe(site, `${name}@example.com`);
  await waitFor("charges", async () => await count("charges WHERE invoice LIKE '%/2'") === 4);

  const { runs } = JSON.parse(await muon("workflows", "billing", "subscription", "--json"));
  await Promise.all(runs.map(({ id }) => muon("workflows", "cancel", "billing", "subscription", id)));
  await waitFor("the outage", async () => (await runsIn("blocked")).length === 4);
  await nodes[1].stop("SIGKILL");
  nodes = [nodes[0], await project.startNode("node")];
  await psql(primary, "CREATE TABLE refunds (key text PRIMARY KEY)");
  // A node of the release blocks such a run until it is resumed.
  for (const { id, reason } of await runsIn("blocked")) {
    if (release === undefined) assert.match(reason, /^An attempt of the undo/);
    else if (reason.startsWith("The last attempt")) {
      await muon("workflows", "resume", "billing", "subscription", id);
    }
  }
  await waitFor("the refunds", async () => (await runsIn("canceled")).length === 4);
  assert.equal(await count("charges WHERE key NOT IN (SELECT key FROM refunds)"), 0);
}

const timeout = 600_000;
const skip = without("postgres");

test(
  "no customer is charged twice or not at all, and each change has its event",
  { skip, timeout },
  () => runYear({}),
);

test(
  "the same holds behind PgBouncer",
  { skip: without("postgres", "pgbouncer"), timeout },
  () => runYear({ startDatabase: behindPgBouncer }),
);

test(
  "the same holds if a standby is promoted, and open connections fall silent",
  { skip, timeout },
  () => runYear({ startDatabase: withStandby, day: 300 }),
);

test("nobody is charged twice or refunded after a refused login, a restore and a late dead letter", {
  skip,
  timeout,
}, recoverYear);

for (const old of [undefined, release("00c1d0e5")]) {
  test(`each charge is refunded after an outage during the refunds${old ? `, beside ${old.commit}` : ""}`, {
    skip: skip || old?.skip,
    timeout,
  }, () => refundThroughOutage({ release: old }));
}

for (const old of releasesSince("eefecb9").map(release)) {
  test(`the same holds with nodes of ${old.commit} among the current ones`, {
    skip: skip || old.skip,
    timeout,
  }, () => runYear({ release: old }));
}
