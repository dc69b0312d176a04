/** The dead letters on the page, in a real browser, with each kind of broker. */
// test: once
// test: very heavy
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { createService, SILENT } from "../../mod.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { openDashboard } from "../../tests/support/dashboard.ts";
import { serverOrSkip } from "../../tests/support/server.ts";
import { startWeb } from "../../tests/support/shop.ts";
import { without } from "../../tools/programs.ts";

const folder = await mkdtemp(join(tmpdir(), "muon-events-page-"));
after(() => rm(folder, { recursive: true, force: true }));
const [postgres, redis] = [await serverOrSkip("postgres"), await serverOrSkip("redis")];
const BROKERS = [
  ["the memory of a node", { broker: "http" }],
  ["SQLite", { broker: "sqlite", brokerAddress: join(folder, "events.db") }],
  ["PostgreSQL", { broker: postgres.url }, postgres.skip],
  ["Redis", { broker: redis.url }, redis.skip],
];

for (const [name, broker, skip] of BROKERS) {
  test(`151 dead letters in ${name} are counted, read and delivered once`, {
    skip: without("chromium") || skip,
  }, async () => {
    const options = { registry: "memory", ...broker };
    let isBroken = true;
    const handled = [];
    await using archive = createService({ ...options, name: "archive", log: SILENT });
    await archive.subscribe("invoice.sent", ({ n }) => {
      if (isBroken) throw new Error("the disk is full");
      handled.push(n);
    }, { queue: "archive", retry: { attempts: 1 }, ...broker.broker === "http" && { durable: false } })
      .start();
    for (let n = 0; n < 151; n++) {
      await archive.publish("invoice.sent", { n, text: "long ".repeat(500) }, { id: `invoice-${n}` });
    }
    await using web = await startWeb(options);
    await using dashboard = await openDashboard(`${web.link}#/events`);
    const { page, shows, texts, click } = dashboard;
    await shows(/151$/, "nav b");

    const ids = new Set();
    for (const range of ["1 to 50", "51 to 100", "101 to 150", "151 to 151"]) {
      if (ids.size > 0) await click("Older", 2);
      await page.mouse.move(0, 0);
      await shows(new RegExp(`\\b${range} of 151 dead letters`));
      for (const id of await texts(".dead .event small")) ids.add(id);
    }
    assert.equal(ids.size, 151);
    await click("Back");
    await shows(/101 to 150 of/);

    await dashboard.open("/events?skip=-5");
    await shows(/\b1 to 50 of/);
    await page.setViewport({ width: 760, height: 900 });
    await page.click(".dead summary");
    assert.match(
      (await texts(".dead tbody tr"))[0],
      /\d{4}, [\d:]+\s+1 attempt[^]*long [^]*…\s+id invoice-\d+/,
    );
    await page.setViewport({ width: 1280, height: 900 });

    isBroken = false;
    await click("Deliver again", 2);
    await shows(/^On its way\nDeliver again/, ".dead td button");
    await shows(/Paused/, ".notice");
    await page.mouse.move(0, 0);
    await shows(/of 150 dead letters/);
    await until(() => handled.length > 0);
    assert.equal(handled.length, 1);

    await page.focus(".dead header button");
    await dashboard.enterTwice(() => shows(/This will deliver/));
    await click("No");
    await click("Deliver all again…", 2);
    await shows(/This will deliver 150 dead letters again/);
    assert.equal(handled.length, 1);
    await click("Yes, deliver them", 2);
    await page.mouse.move(0, 0);
    await shows(/Delivered 150 again[^]*None\./);
    await until(() => handled.length >= 151);
    assert.deepEqual([handled.length, new Set(handled).size], [151, 151]);
  });
}

test("a queue is paused, listed, purged and resumed", { skip: without("chromium") }, async () => {
  const options = { registry: "memory", broker: "sqlite", brokerAddress: join(folder, "queues.db") };
  const handled = [];
  await using mailer = createService({ ...options, name: "mailer", log: SILENT });
  await mailer.subscribe("order.placed", (event) => {
    if (handled.push(event) === 1) throw new Error("the mail server is down");
  }, { queue: "mail", retry: { backoff: 3_600_000, maxBackoff: 3_600_000 } }).start();
  await mailer.publish("order.placed", { password: "hunter2" }, { id: "first" });
  await until(() => handled.length === 1);
  await using web = await startWeb(options);
  await using dashboard = await openDashboard(`${web.link}#/events`);
  const { page, shows, texts, click } = dashboard;

  await shows(/Pause/, ".queues");
  await page.focus(".queue-actions button");
  await page.keyboard.press("Enter");
  await shows(/mail paused[^]*Resume[^]*Paused the queue mail of order.placed/, ".queues");
  for (let n = 0; n < 60; n++) await mailer.publish("order.placed", n);
  await shows(/^61$/, ".queues td a");
  await page.focus(".queues td a");
  await page.keyboard.press("Enter");
  await shows(/delayed\s+1 attempt\s+in [^]*the mail server is down[^]*id first/, ".waiting");
  assert.doesNotMatch((await texts(".waiting")).join(), /hunter2/);
  assert.equal((await texts(".waiting tbody tr")).length, 50);
  await click("Next");
  await page.mouse.move(0, 0);
  await until(async () => (await texts(".waiting tbody tr")).length === 11);

  await click("Purge…", 2);
  await shows(/This will delete 61 events of the queue mail of order.placed/);
  await mailer.publish("order.placed", "later");
  await click("Yes, delete them", 2);
  await shows(/Deleted 61 events/);
  assert.equal(handled.length, 1);
  await click("Resume");
  await until(() => handled.length > 1);
  assert.deepEqual(handled.slice(1), ["later"]);
});

test(
  "one waiting event is run and another is deleted, by keyboard",
  { skip: without("chromium") },
  async () => {
    const options = { registry: "memory", broker: "sqlite", brokerAddress: join(folder, "single.db") };
    const handled = [];
    await using mailer = createService({ ...options, name: "mailer", log: SILENT });
    await mailer.subscribe("order.placed", (n, ctx) => {
      if (ctx.eventAttempt === 1 && n !== 3) throw new Error("the mail server is down");
      handled.push(n);
    }, { queue: "mail", retry: { backoff: 3_600_000, maxBackoff: 3_600_000 } }).start();
    await mailer.publish("order.placed", 1, { id: "twin" });
    await mailer.publish("order.placed", 2, { id: "twin", key: "a" });
    await mailer.publish("order.placed", 3, { id: "behind", key: "a" });
    await using web = await startWeb(options);
    await using dashboard = await openDashboard(`${web.link}#/events?queue=mail&of=order.placed`);
    const { page, shows } = dashboard;
    const press = async (...keys) => {
      for (const key of keys) await page.keyboard.press(key);
    };
    await shows(/delayed[^]*delayed[^]*blocked/, ".waiting");
    assert.equal(await page.$eval("[aria-label='Run now: behind']", ({ disabled }) => disabled), true);

    await page.focus(".waiting h2");
    await press("Tab", "Tab", "Tab", "Tab", "Tab", "Enter");
    await shows(/This will delete the event twin of the queue mail/, ".waiting");
    await press("Tab", "Enter");
    await shows(/Deleted the event twin/, ".waiting");
    await until(() => handled.length === 1);

    await press("Tab", "Tab", "Enter");
    await shows(/The event twin is next/, ".waiting");
    await until(() => handled.length === 2);
    assert.deepEqual(handled, [3, 1]);
  },
);
