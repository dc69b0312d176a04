/** The page of `muon web` in a real browser, with five services behind it. */
// test: once
// test: programs
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import type { Browser, Page } from "puppeteer-core";
import { until } from "../../testing/conformance/real_time.ts";
import { launchChromium } from "../../tests/support/chromium.ts";
import { z } from "zod";
import { createService, Method, Service } from "../../mod.ts";
import { config, configStore, kv, lock } from "../../os/mod.ts";
import { type Shop, startShop, startWeb } from "../../tests/support/shop.ts";
import { without } from "../../tools/programs.ts";
import { ROOT } from "../../tools/runtimes.ts";

const skip = without("chromium");

const PHONE = { width: 390, height: 844 };
const DESKTOP = { width: 1280, height: 900 };

describe("the page of muon web", { skip }, () => {
  let shop: Shop;
  let web: Awaited<ReturnType<typeof startWeb>>;
  let browser: Browser;
  let page: Page;
  const added = new AsyncDisposableStack();
  /** What no page may do: write errors, or load from elsewhere. */
  const wrong: string[] = [];

  before(async () => {
    [shop, browser] = await Promise.all([
      startShop(),
      launchChromium(),
    ]);
    web = await startWeb(shop.options);
    page = await browser.newPage();
    page.setDefaultTimeout(20_000);
    page.on("console", (message) => {
      if (message.type() === "error" || message.type() === "warn") wrong.push(message.text());
    });
    page.on("pageerror", (error) => wrong.push(String(error)));
    page.on("request", (request) => {
      if (!request.url().startsWith(web.url) && !request.url().startsWith("data:")) wrong.push(request.url());
    });
    await page.setViewport(DESKTOP);
    await page.goto(web.link);
  });
  after(async () => {
    await browser?.close();
    await web?.[Symbol.asyncDispose]();
    await added.disposeAsync();
    await shop?.[Symbol.asyncDispose]();
  });

  /** Waits until the page has a text. */
  const shows = (text: string) =>
    page.waitForFunction((wanted) => document.querySelector("main")?.innerText.includes(wanted), {}, text);
  /** A click could miss the button, because the tables above it gain and lose rows at any moment. */
  const press = async (selector: string) => await (await page.waitForSelector(selector))!.press("Enter");
  const open = async (path: string) => {
    // Leave all lists, because the pointer pauses them.
    await page.mouse.move(0, 0);
    await page.evaluate((hash) => void (location.hash = hash), path);
  };

  test("says how long it has counted, because it has not seen earlier calls", async () => {
    await open("/services");
    await page.waitForFunction(() =>
      /Last [1-9]\d* s/.test(document.querySelector("main thead")?.textContent)
    );
    await open("/");
  });

  test("shows who calls whom, and where a failure began", async () => {
    const order = { user: "u1", sku: "sku-1", quantity: 9 };
    await shop.mesh.call("shop.orders", "Orders.Place", order);
    await shows("5 services on 5 nodes");
    const buying = setInterval(() => {
      for (const user of ["u1", "u4"]) {
        shop.mesh.call("shop.orders", "Orders.Place", { ...order, user, quantity: 1 }).catch(() => {});
      }
    }, 100);
    try {
      await shows("shop.payments charge: ");
      await shows("the card of u4 was declined");
      await shows("1 dead letter");
      await page.waitForSelector(".wire .flow");
    } finally {
      clearInterval(buying);
    }
  });

  test("finds, fills in and calls a method by the keyboard alone, and asks before it changes something", async () => {
    await page.keyboard.press("/");
    await page.keyboard.type("orders pl");
    await page.keyboard.press("Enter");
    await page.waitForSelector("#field-input-user");
    await page.focus("main");
    const tabTo = async (id: string) => {
      for (let step = 0; step < 40; step++) {
        await page.keyboard.press("Tab");
        if (await page.evaluate((wanted) => document.activeElement?.id === wanted, id)) return;
      }
      assert.fail(`Tab does not reach ${id}`);
    };
    await tabTo("field-input-user");
    await page.keyboard.type("u1");
    await tabTo("field-input-sku");
    await page.keyboard.type("sku-2");
    await tabTo("field-input-quantity");
    await page.keyboard.type("1");
    await page.keyboard.press("Enter");
    await shows("place may change something");
    await page.keyboard.press("Tab");
    await page.keyboard.press("Enter");
    await shows(`"total": 50`);
    await shows("Why this node");
    const link = await page.waitForSelector(".response header a");
    await link!.click();
    await shows("orders knew 1 node of shop.");
    assert.match(await page.evaluate(() => location.hash), /^#\/calls\/[0-9a-f]{32}$/);
  });

  test("shows the values of a stream as they arrive", async () => {
    await open("/services/shop.orders/track");
    await page.waitForSelector("#field-input-id");
    await page.type("#field-input-id", "o1");
    await page.evaluate(() => {
      const seen: string[] = [];
      Object.assign(globalThis, { seen });
      const status = document.querySelector("main")!;
      new MutationObserver(() => {
        const now = document.querySelectorAll(".values pre").length;
        if (String(now) !== seen.at(-1)) seen.push(String(now));
      }).observe(status, { subtree: true, childList: true });
    });
    await page.keyboard.press("Enter");
    await shows("ok, 3 values");
    const seen = await page.evaluate(() => (globalThis as unknown as { seen: string[] }).seen);
    assert.deepEqual(seen.filter((count) => count !== "0"), ["1", "2", "3"]);
  });

  test("runs commands in the console, asks before a change, and stops a stream", async () => {
    await open("/console");
    await page.waitForSelector(".console input:focus");
    await page.keyboard.type("muon get shop.odrers\n");
    await shows("Did you mean shop.orders?");
    await shows("exit code 1");
    await page.keyboard.type("orders place user=u1 sku=sku-2 quantity=1\n");
    await shows("shop.orders place may change something");
    await page.keyboard.press("Tab");
    await page.keyboard.press("Enter");
    await shows(`"total": 50`);
    await page.keyboard.type("list --watch\n");
    await shows("shop.payments");
    assert.match(await page.$eval(".values", ({ textContent }) => textContent), /^SERVICE/);
    await page.keyboard.press("Escape");
    await shows("stopped");
    await page.keyboard.press("ArrowUp");
    assert.equal(await page.$eval(".console input", ({ value }) => value), "list --watch");
  });

  test("delivers a dead letter again, and shows it if it fails again", async () => {
    await open("/events");
    await page.waitForFunction(() =>
      /Oldest\s+Actions\s+order\.placed\s+mailer\s+1\s+\d/i.test(document.body.innerText)
    );
    await shows("there is no template for 9 items");
    await press(".dead td button");
    await shows("On its way");
    await page.focus("main");
    await shows("Deliver again");
    await shows("there is no template for 9 items");
  });

  test("delivers each of two dead letters with the same id by itself", async () => {
    let isBroken = true;
    const handled: unknown[] = [];
    await using archive = createService({ ...shop.options, name: "shop.archive" });
    for (const topic of ["invoice.sent", "invoice.paid"]) {
      archive.subscribe(topic, () => {
        if (isBroken) throw new Error(`cannot file ${topic}`, { cause: new Error("the disk is full") });
        handled.push(topic);
      }, { queue: "archive", durable: false, retry: { attempts: 1 } });
    }
    await archive.start();
    await archive.publish("invoice.sent", {}, { id: "invoice-7" });
    await archive.publish("invoice.paid", {}, { id: "invoice-7" });
    await shows("cannot file invoice.sent; caused by: the disk is full");
    await shows("cannot file invoice.paid; caused by: the disk is full");
    isBroken = false;
    const deliverAgain = async (topic: string) => {
      const [response] = await Promise.all([
        page.waitForResponse((response) => response.url().endsWith("/-/redrive")),
        press(`xpath///tr[contains(., "cannot file ${topic}")]//button`),
      ]);
      assert.ok(response.ok());
      await page.focus("main");
      await until(() => handled.includes(topic));
    };
    await deliverAgain("invoice.paid");
    await shows("cannot file invoice.sent");
    assert.deepEqual(handled, ["invoice.paid"]);
    await deliverAgain("invoice.sent");
    assert.deepEqual(handled, ["invoice.paid", "invoice.sent"]);
  });

  test("finds an event for later by its id, and delivers it now", async () => {
    const handled: unknown[] = [];
    await using trials = createService({ ...shop.options, name: "shop.trials" })
      .subscribe("trial.ended", (event) => void handled.push(event), { everyNode: true });
    await trials.start();
    for (const user of ["ada", "bob"]) {
      await trials.publish("trial.ended", { user }, { id: `trial-${user}`, delay: 14.5 * 86_400_000 });
    }
    await open("#/events");
    await press(".later header button");
    await shows("in 14 d");
    await page.type(".later [name=id]", "trial-bob\n");
    await page.waitForFunction(() => document.querySelectorAll(".later tbody tr").length === 1);
    await press(".later tbody button");
    await shows("On its way");
    await until(() => handled.length > 0);
    assert.deepEqual(handled, [{ user: "bob" }]);
  });

  test("shows settings and who set each, locks and their holders, and buckets, as they change", async () => {
    const settings = config(
      "billing",
      z.object({ discount: z.number().default(0), apiKey: z.string().default("hunter2") }),
    );
    const nightly = lock("nightly");
    const sql = { name: "sql", open: () => {}, ready: () => assert.fail("connection refused") };
    const uses = [settings, nightly, kv("invoices", z.number()), sql];
    const billing = createService({
      ...shop.options,
      name: "shop.billing",
      settings: { kv: "memory:" },
      uses,
    });
    await added.use(billing).start();
    await open("/services/shop.billing");
    for (const text of ["kv invoices", "nobody", "[redacted]", "not ready: connection refused"]) {
      await shows(text);
    }
    await billing.use(nightly).acquire();
    await billing.use(configStore).update("billing", { discount: 0.25 }, { author: "Ada" });
    for (const text of ["0.25", "Ada", (await billing.use(nightly).holder())!.node]) await shows(text);
  });

  test("does not call a node ok whose calls fail", async () => {
    @Service("shop.broken")
    class Broken {
      @Method()
      work() {
        throw new Error("broken");
      }
    }
    const broken = added.use(createService(shop.options).handle(Broken));
    await broken.start();
    await assert.rejects(broken.call("shop.broken", "Broken.Work"));
    await open("/services/shop.broken");
    await shows("calls fail");
    await broken.stop();
  });

  test("has no finding of axe on any page, in light and dark, on a desktop and a phone", async () => {
    const axe = await readFile(join(ROOT, "node_modules", "axe-core", "axe.min.js"), "utf8");
    await page.evaluate(axe);
    const pages = [
      "/",
      "/services",
      "/services/shop.users/list",
      "/services/shop.billing",
      "/calls",
      "/events",
      "/logs",
      "/console",
    ];
    for (const [theme, size] of [["light", DESKTOP], ["dark", PHONE]] as const) {
      await page.emulateMediaFeatures([{ name: "prefers-color-scheme", value: theme }]);
      await page.setViewport(size);
      for (const path of pages) {
        await open(path);
        await page.waitForSelector("main .panel");
        // Colours alone differ in the dark.
        const rules = theme === "dark" ? ["color-contrast"] : undefined;
        const { findings, overflow } = await page.evaluate(async (rules) => {
          const { axe } = globalThis as unknown as { axe: typeof import("axe-core") };
          const { violations } = await axe.run({
            preload: false,
            ...(rules === undefined ? {} : { runOnly: rules }),
          });
          return {
            findings: violations.map(({ id, nodes }) => `${id}: ${nodes.map(({ html }) => html).join("\n")}`),
            overflow: document.documentElement.scrollWidth - innerWidth,
          };
        }, rules);
        assert.deepEqual(findings, [], `${path} in ${theme}`);
        assert.ok(overflow <= 0, `${path} is ${overflow} px wider than the ${theme} window`);
      }
    }
    await page.setViewport(DESKTOP);
  });

  test("does not move for people who prefer less motion", async () => {
    await page.emulateMediaFeatures([{ name: "prefers-reduced-motion", value: "reduce" }]);
    await open("/");
    await page.waitForSelector(".wire");
    assert.deepEqual(await page.evaluate(() => document.getAnimations().length), 0);
  });

  test("writes no error to the console, and loads nothing from elsewhere", () => {
    assert.deepEqual(wrong, []);
  });
});
