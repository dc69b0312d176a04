/** The queues and dead letters on the page, in a real browser, with each kind of broker. */
// test: once
// test: very heavy
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { createService, SILENT } from "../../mod.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { runMuon } from "../../tests/support/command.ts";
import { holdRequests, openDashboard } from "../../tests/support/dashboard.ts";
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
      await archive.publish("invoice.sent", { n, text: "long ".repeat(500), token: "hunter2", last: true }, {
        id: `invoice-${n}`,
      });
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
    await shows(
      /\d{4}, [\d:]+\s+1 attempt[^]*(long ){500}","token":"\[redacted\]","last":true\}\s+id invoice-\d+/,
      ".dead tbody tr:first-child",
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

for (const [name, broker, skip] of BROKERS.slice(1)) {
  test(`a queue in ${name} is paused, listed, purged and resumed`, {
    skip: without("chromium") || skip,
  }, async () => {
    const options = { registry: "memory", namespace: "queues", ...broker };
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
    assert.deepEqual(await texts(":focus"), ["Resume"]);
    for (let n = 0; n < 60; n++) await mailer.publish("order.placed", n);
    await shows(/^61$/, ".queues td a");
    await page.focus(".queues td a");
    await page.keyboard.press("Enter");
    await shows(/50 of 61 events/, ".waiting");
    const firstPage = await texts(".waiting tbody tr");
    await click("Next");
    await page.mouse.move(0, 0);
    await shows(/11 of 61 events/, ".waiting");
    const listed = [...firstPage, ...await texts(".waiting tbody tr")];
    assert.equal(new Set(listed).size, 61);
    assert.match(listed.join(), /delayed\s+1 attempt\s+in [^]*the mail server is down[^]*id first/);
    assert.doesNotMatch(listed.join(), /hunter2/);

    await click("Purge…", 2);
    await shows(/This will delete 61 events of the queue mail of order.placed/);
    await mailer.publish("order.placed", "later");
    await click("Yes, delete them", 2);
    await page.mouse.move(0, 0);
    await shows(/Deleted 61 events/);
    assert.equal(handled.length, 1);
    await click("Resume");
    await until(() => handled.length > 1);
    assert.deepEqual(handled.slice(1), ["later"]);
  });
}

test("the queues are shown as they are, in view, and on a phone", { skip: without("chromium") }, async () => {
  const options = { registry: "memory", broker: "sqlite", brokerAddress: join(folder, "many.db") };
  await using mailer = createService({ ...options, name: "mailer", log: SILENT });
  for (const queue of ["mail", "statistics"]) {
    mailer.subscribe("a.confirmation.requested", () => {}, { queue });
  }
  for (let n = 0; n < 8; n++) mailer.subscribe(`other.${n}`, () => {}, { queue: "mail" });
  await mailer.start();
  const muon = (flag) => runMuon(`events ${flag} mail --topic a.confirmation.requested`, { code: options });
  await using web = await startWeb(options);
  await using dashboard = await openDashboard("about:blank");
  const { page, shows, texts, click } = dashboard;
  await page.setViewport({ width: 1280, height: 800 });
  await page.evaluateOnNewDocument(() => {
    globalThis.queueNotes = new Set();
    new MutationObserver(() => queueNotes.add(document.querySelector(".queues .empty")?.textContent ?? ""))
      .observe(document, { subtree: true, childList: true, characterData: true });
  });
  await page.goto(`${web.link}#/events`);
  await shows(/Pause/, ".queues");
  assert.match(await page.evaluate(() => [...queueNotes].join("")), /^(Looking for queues…)?$/);
  await shows(/mailer\s+queues mail, statistics/);

  await click("Pause");
  await shows(/mail paused[^]*Paused the queue/, ".queues");
  await muon("--resume");
  await until(async () => !/paused/i.test((await texts(".queues"))[0]));

  await page.focus(".queue-actions button:last-child");
  await page.keyboard.press("Enter");
  await shows(/This will delete 0 events/);
  for (const key of ["Tab", "Tab", "Enter"]) await page.keyboard.press(key);
  await shows(/^Purge…$/, ":focus");

  await muon("--pause");
  await Promise.all(Array.from({ length: 10_049 }, (_, n) => mailer.publish("a.confirmation.requested", n)));
  await shows(/^10049\n/, ".queues td a");
  await page.click(".queues td a");
  await shows(/50 of 10049 events/, ".waiting");
  const isInView = (selector) =>
    page.$$eval(selector, (all) =>
      all.every((each) => {
        const { top, bottom, right } = each.getBoundingClientRect();
        return top >= 0 && bottom <= innerHeight && right <= innerWidth;
      }));
  await until(() => isInView(".waiting tbody tr:first-child"));
  {
    await using _held = await holdRequests(page, "-/waiting");
    await page.click(".queues tr:nth-child(3) a");
    await shows(/of other\.0\s+Close\s+Looking for events…$/, ".waiting");
    await until(() => isInView(".waiting"));
  }

  await page.setViewport({ width: 360, height: 740 });
  const overflow = await page.$eval(".queues", ({ scrollWidth, clientWidth }) => scrollWidth - clientWidth);
  assert.equal(overflow, 0);
});

test(
  "a registry that cannot be read is not shown as an empty one",
  { skip: without("chromium") },
  async () => {
    await using web = await startWeb({
      registry: "file",
      registryAddress: import.meta.filename,
      broker: "memory",
    });
    await using dashboard = await openDashboard(web.link);
    for (const title of ["Services", "Calls", "Events"]) {
      await dashboard.click(title);
      await dashboard.shows(new RegExp(`^${title}[^]*The registry cannot be read`));
    }
  },
);

test(
  "one waiting event is deleted, and another runs during a pause, by keyboard",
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

    await mailer.queue("order.placed", "mail").pause();
    await press("Tab", "Tab", "Enter");
    await shows(/The event twin is next/, ".waiting");
    await until(() => handled.length === 2);
    assert.deepEqual(handled, [3, 1]);
  },
);
