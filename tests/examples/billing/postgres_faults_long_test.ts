/** `examples/billing` as processes on PostgreSQL, through crashes, outages, a deploy, a refused login and a restore. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { psql } from "../../../tools/servers/postgres.ts";
import type { Spawned } from "../../support/processes.ts";
import { lastRelease } from "../../support/releases.ts";
import { behindPgBouncer, withStandby } from "./databases.ts";
import { type BillingOptions, billingProject } from "./project.ts";
import { CHANGES, PERIODS, runYear, SLOW_CHARGES, subscribe } from "./year.ts";

/** Starts subscriptions for events. While `hold` has a row, it fails afterwards, and each event becomes a dead letter. */
const MAIN_WITH_IMPORTS = `
import { Service, Subscribe } from "@muon/muon";
import { workflows } from "@muon/muon/os";
import { createApp } from "./app.ts";
import { db } from "./shared.ts";

@Service("imports", { uses: [db] })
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

for (const old of [undefined, lastRelease()]) {
  test(`each charge is refunded after an outage during the refunds${old ? `, beside ${old.commit}` : ""}`, {
    skip: skip || old?.skip,
    timeout,
  }, () => refundThroughOutage({ release: old }));
}
