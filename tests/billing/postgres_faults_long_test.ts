/** `examples/billing` as processes on PostgreSQL, through crashes, a restart of the database and a deploy. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { without } from "../../tools/programs.ts";
import { psql } from "../../tools/servers/postgres.ts";
import { billingProject } from "./project.ts";

const CUSTOMERS = { old: 12, new: 4 };
const ALL = CUSTOMERS.old + CUSTOMERS.new;
const PERIODS = 12;

/** Makes each charge slow, so that a fault can come between a charge and its record. Repeated charges are noted. */
const SLOW_CHARGES = [
  "CREATE TABLE repeats (key text)",
  `CREATE FUNCTION slowly() RETURNS trigger LANGUAGE plpgsql AS
    'BEGIN INSERT INTO repeats SELECT key FROM charges WHERE key = NEW.key; PERFORM pg_sleep(0.4); RETURN NEW; END'`,
  "CREATE TRIGGER slowly BEFORE INSERT ON charges FOR EACH ROW EXECUTE FUNCTION slowly()",
];

/** New runs get a step before all others, and a higher price. */
function secondVersion(code: string): string {
  return code.replace("@Workflow({", "@Workflow({ version: 2,").replace(
    "const began =",
    'const cents = flow.version >= 2 ? await flow.step("price", () => 1_200) : PLAN.cents;\n$&',
  ).replace("cents: PLAN.cents", "cents");
}

async function subscribe(site: string, mail: string): Promise<void> {
  async function post(path: string, body: object, headers: object = {}): Promise<Headers> {
    const response = await fetch(site + path, {
      method: "POST",
      headers: { "content-type": "application/json", ...headers },
      body: JSON.stringify(body),
    });
    assert.ok(response.ok, await response.text());
    return response.headers;
  }
  const cookie = (await post("/accounts", { mail, password: "12345678" })).get("set-cookie")!;
  await post("/subscription", { card: "good" }, { authorization: `Bearer ${cookie.split(/[=;]/)[1]}` });
}

test(
  "no customer is charged twice or not at all",
  { skip: without("postgres"), timeout: 600_000 },
  async () => {
    await using project = await billingProject({ day: 200 });
    const { postgres } = project;
    const count = (rows: string): number => Number(psql(postgres, `SELECT count(*) FROM ${rows}`));
    psql(postgres, ...SLOW_CHARGES);
    const startNodes = () => Promise.all([project.startNode("node"), project.startNode("bun")]);
    let nodes = await startNodes();
    const site = await project.startSite();

    async function until(rows: string, least: number): Promise<void> {
      for (const end = Date.now() + 180_000; count(rows) < least; await sleep(100)) {
        assert.ok(
          Date.now() < end,
          `fewer than ${least} ${rows}\n${nodes.map(({ stderr }) => stderr).join("\n")}`,
        );
      }
    }
    async function duringChargeAfter(period: number): Promise<void> {
      await until("charges", period * CUSTOMERS.old);
      await until("pg_stat_activity WHERE wait_event = 'PgSleep'", 2);
    }

    for (let i = 0; i < CUSTOMERS.old; i++) {
      await subscribe(site, `old${i}@example.com`);
    }
    await duringChargeAfter(1);
    await Promise.all(nodes.map((node) => node.stop("SIGKILL")));
    nodes = await startNodes();

    await duringChargeAfter(3);
    await postgres.kill();
    await postgres.restart();

    await duringChargeAfter(5);
    const file = join(project.folder, "billing.ts");
    await writeFile(file, secondVersion(await readFile(file, "utf8")));
    const oldNodes = nodes;
    nodes = await startNodes();
    assert.deepEqual(await Promise.all(oldNodes.map((node) => node.stop())), [0, 0]);
    assert.ok(count("charges") < PERIODS * CUSTOMERS.old, "the new code has old runs to continue");
    for (let i = 0; i < CUSTOMERS.new; i++) {
      await subscribe(site, `new${i}@example.com`);
    }

    await until("mails WHERE subject = 'ended'", ALL);
    assert.deepEqual({
      invoices: count("(SELECT DISTINCT invoice FROM charges) AS invoices"),
      atOldPrice: count("charges WHERE cents = 1000"),
      atNewPrice: count("charges WHERE cents = 1200"),
      receipts: count("mails WHERE subject = 'paid'"),
      ended: count("subscriptions WHERE state = 'ended'"),
    }, {
      invoices: PERIODS * ALL,
      atOldPrice: PERIODS * CUSTOMERS.old,
      atNewPrice: PERIODS * CUSTOMERS.new,
      receipts: PERIODS * ALL,
      ended: ALL,
    });
    assert.ok(count("repeats") > 0, "a fault came between a charge and its record");
  },
);
