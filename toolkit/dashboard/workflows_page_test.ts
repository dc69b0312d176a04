/** The page for workflows in a real browser. */
// test: once
// test: very heavy
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { z } from "zod";
import { createService, Method, Service, SILENT } from "../../mod.ts";
import { once, pauseWorkflow, reportProgress, Workflow, workflows } from "../../os/mod.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { launchChromium } from "../../tests/support/chromium.ts";
import { Clubs, startClubs } from "../../tests/support/clubs.ts";
import { holdRequests } from "../../tests/support/dashboard.ts";
import { FailingOrders, startOrders } from "../../tests/support/failing_orders.ts";
import { Parcels, startParcels } from "../../tests/support/parcels.ts";
import { serverOrSkip } from "../../tests/support/server.ts";
import { startWeb } from "../../tests/support/shop.ts";
import { AS_ADA, Flights, startTrips, Trips } from "../../tests/support/trips.ts";
import { stores } from "../../os/kv/stores.ts";
import { without } from "../../tools/programs.ts";
import { ROOT } from "../../tools/runtimes.ts";

const STRANGE_ID = "<img src=x>/100% #?";

/** Returns the entries of runs that began 16 hours ago. */
async function history() {
  const clock = new VirtualClock({ start: Date.now() - 16 * 3_600_000 });
  await using service = createService({ ...inMemory(), system: createVirtualSystem({ clock }), log: SILENT });
  await service.handle(Parcels).start();
  await startParcels(service, (ms) => clock.advance(ms));
  const kv = await service.use(stores).of("muon.flow").open();
  return await Array.fromAsync(kv.list("muon.flow/"), ({ key, value }) => ({ key, value }));
}

const [postgres, redis] = [await serverOrSkip("postgres"), await serverOrSkip("redis")];
const STORES = [["memory", { url: "memory:" }], ["PostgreSQL", postgres], ["Redis", redis]];

for (const [name, { url, skip }] of STORES) {
  describe(`the page for workflows in ${name}`, { skip: without("chromium") || skip }, () => testPage(url));
}

function testPage(kv) {
  const opened = new AsyncDisposableStack();
  const parcels = new Parcels();
  const errors = [];
  let page;
  let ship;
  let serve;

  before(async () => {
    const options = { registry: "memory", broker: "memory", settings: { kv } };
    const service = opened.use(createService({ ...options, log: SILENT }).handle(parcels));
    await service.start();
    await (await service.use(stores).of("muon.flow").open()).commit(await history());
    ship = workflows(service, "parcels").ship;
    serve = async (handler) => {
      const further = opened.use(createService({ ...options, log: SILENT }).handle(handler));
      await further.start();
      return further;
    };
    const web = opened.use(await startWeb(options));
    const browser = opened.adopt(await launchChromium(), (one) => one.close());
    page = await browser.newPage();
    page.setDefaultTimeout(20_000);
    page.on("pageerror", (error) => errors.push(String(error)));
    await page.goto(web.link);
  });
  after(() => opened.disposeAsync());

  const shows = (text) =>
    page.waitForFunction((wanted) => document.querySelector("main")?.innerText.includes(wanted), {}, text);
  const open = async (path) => {
    await page.mouse.move(0, 0);
    await page.evaluate((hash) => void (location.hash = hash), `/workflows${path}`);
  };
  /** Clicks twice, and then leaves, because the pointer pauses a list. */
  const press = async (text) => {
    await page.locator(`xpath///button[.="${text}"]`).click({ count: 2, delay: 60 });
    await page.mouse.move(0, 0);
  };
  const lists = (ids) =>
    page.waitForFunction(
      (wanted) => [...document.querySelectorAll(".runs .row")].map((a) => a.textContent).join() === wanted,
      {},
      ids,
    );

  test("fits a phone and a desktop, and has no finding of axe", async () => {
    await page.evaluate(await readFile(join(ROOT, "node_modules", "axe-core", "axe.min.js"), "utf8"));
    for (const [theme, width] of [["dark", 390], ["light", 1280]]) {
      await page.emulateMediaFeatures([{ name: "prefers-color-scheme", value: theme }]);
      await page.setViewport({ width, height: 800 });
      for (const [path, text] of [["", "p-4"], ["/parcels/ship/p-2", "Time line"]]) {
        await open(path);
        await shows(text);
        const findings = await page.evaluate(async () =>
          (await axe.run({ preload: false })).violations.map(({ id }) => id)
        );
        assert.deepEqual(findings, [], path);
        assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), path);
      }
    }
  });

  test("draws each task at its time, and says what a run waits for", async () => {
    await open("/parcels/ship/p-2");
    await shows("waits for delivered until");
    await shows("attempt 2: The <b>bank</b> is away");
    const [packing, waited, ahead] = await page.$$eval(
      ".track :is(.pause, .ahead)",
      (bars) => bars.map((bar) => bar.getBoundingClientRect().toJSON()).sort((a, b) => a.left - b.left),
    );
    assert.ok(Math.abs(packing.right - waited.left) < 1 && Math.abs(waited.right - ahead.left) < 1);
    assert.equal(Math.round(24 * packing.width / (waited.width + ahead.width)), 5);
  });

  test("finds a blocked run, and resumes it", async () => {
    await open("");
    await shows("p-1");
    await page.select(".runs select", "blocked");
    await lists("p-4");
    await page.click(".runs .row");
    await shows("Next try");
    await page.goBack();
    await lists("p-4");
    assert.equal(await page.$eval(".runs select", ({ value }) => value), "blocked");
    await page.goForward();
    parcels.hasBug = false;
    await press("Resume");
    await shows("waits for delivered");
  });

  test("lists the latest runs first", async () => {
    await ship("p-5").start("");
    await open("");
    await lists("p-1,p-2,p-3,p-4,p-5");
    await page.select(".runs select[name=order]", "latest");
    await page.waitForFunction(() => document.querySelector(".runs .row")?.textContent === "p-5");
    await page.select(".runs select[name=order]", "id");
    await lists("p-1,p-2,p-3,p-4,p-5");
  });

  test("turns pages, finds an id that looks like markup, and cancels its run after a question", async () => {
    for (const id of [STRANGE_ID, ...Array(48).keys()]) await ship(String(id)).start("");
    await open("");
    await press("Further runs");
    await lists("p-2,p-3,p-4,p-5");
    await page.type(".runs input", "<i");
    await lists(STRANGE_ID);
    await page.click(".runs .row");
    await press("Cancel run");
    await shows("cannot be continued");
    assert.equal((await ship(STRANGE_ID).status()).state, "waiting");
    await press("Cancel and undo");
    await shows("undo charge");
    assert.equal(await page.$("main img"), null);
    await open("/parcels/ship/nothing");
    await shows('There is no run "nothing"');
  });

  test("retries one run, and then a group of failures after a question", async () => {
    const orders = new FailingOrders();
    await startOrders(await serve(orders), { fails: 111, undoes: 2, declined: 1, waits: 2 });
    await until(() => orders.charged.length === 115);
    await open("/orders/fulfil/fails-1");
    await shows("has no adress");
    await press("Show values");
    await shows('"receipt"');
    await open("/orders/fulfil");
    await shows("113");
    orders.hasTypo = false;
    await open("/orders/fulfil/fails-1");
    await press("Retry");
    await until(() => orders.shipped.length === 1);

    await open("/orders/fulfil");
    await press("Retry…");
    await shows("This will retry 112 runs");
    assert.equal(orders.shipped.length, 1);
    await press("Retry 112 runs");
    await shows("Retried 110 of 112 runs");
    await shows("2 refused");
    await until(() => orders.shipped.length === 111);
    // Only the two refused runs are left in the group.
    await shows("Undone, so they cannot be retried");
    await open("/orders/fulfil/undoes-1");
    await shows("Not possible: it has undone a step");
    assert.equal(await page.$(".run header .actions button"), null);
    await open("/orders/fulfil");
    await page.waitForSelector(".runs select");
  });

  test("cancels by a filter, and forgets the count when the filter changes", async () => {
    await open("/orders/fulfil?state=nope");
    await shows("state: must be one of");
    assert.doesNotMatch(await page.$eval(".runs", ({ innerText }) => innerText), /all…/);
    await page.select(".runs select", "");
    await page.waitForFunction(() => !document.querySelector(".runs").innerText.includes("all…"));
    await page.select(".runs select", "waiting");
    await press("Cancel all…");
    await shows("This will cancel 2 runs");
    await page.type(".runs input", "waits-2");
    await lists("waits-2");
    assert.equal(await page.$(".question"), null);
    await press("Cancel all…");
    await press("Cancel 1 run");
    await shows("Canceled 1 of 1 run");
  });

  test("leads from the run of an account to its child, and back", async () => {
    await startClubs(await serve(Clubs));
    await open("/clubs/member");
    await page.locator(".runs a[href$='/chess/bob']").click();
    await shows("Restarts");
    await page.locator(".time-line a").click();
    await shows("Parent");
    await page.locator(".run dd a[href$='/member/chess/bob']").click();
    await shows("waits for its child");
  });

  test("resumes a step that waits for its next attempt", async () => {
    let attempts = 0;
    @Service("mail")
    class Mail {
      @Workflow({})
      async send(_, flow) {
        await flow.step("post", () => assert.ok(++attempts > 1), { retryAfter: () => 3_600_000 });
      }
    }
    await using mail = await serve(Mail);
    await workflows(mail, "mail").send("1").start();
    await open("/mail/send/1");
    await shows("waits until");
    await press("Resume");
    await page.waitForSelector(".run [data-state=done]");
  });

  test("resumes a run whose step has an unknown outcome, and says when its service has stopped", async () => {
    let bookings = 0;
    @Service("bank")
    class Bank {
      @Method({ interceptors: [once({ by: () => "bank" })] })
      book() {
        if (++bookings === 1) throw new Error("The connection has broken");
      }

      @Workflow({})
      async pay(_, flow) {
        await flow.step("book", (ctx, { key }) => ctx.client("bank").book({}, { idempotencyKey: key }));
      }
    }
    const bank = await serve(Bank);
    await workflows(bank, "bank").pay("1").start();
    await open("/bank/pay/1");
    await shows("--no_effect");
    assert.match(await page.$eval(".time-line li", ({ innerText }) => innerText), /book\s+blocked/);
    await press("Resume with --no_effect…");
    await shows("it takes effect twice");
    assert.equal(bookings, 1);
    await press("It had no effect: resume");
    await page.waitForSelector(".run [data-state=done]");
    assert.equal(bookings, 2);

    await open("/bank/pay");
    await lists("1");
    await bank.stop();
    await shows("No running node of bank has the workflow pay");
    await lists("");
  });

  // One store is enough: the page does the same on each.
  if (kv === "memory:") {
    test("leads by keyboard to a child in another service and back, and offers only what can help", async () => {
      const pressByKeyboard = async (text) => {
        await shows(text);
        for (let tabs = 0; await page.evaluate(() => document.activeElement.innerText) !== text; tabs++) {
          assert.ok(tabs < 60, `Tab reaches ${text}`);
          await page.keyboard.press("Tab");
        }
        await page.keyboard.press("Enter");
      };
      const flights = await serve(Flights);
      await using trips = await serve(Trips);
      await startTrips(trips);
      await open("/trips/book/rome/ada");
      await pressByKeyboard("flights journey rome");
      await shows("Parent");
      assert.match(page.url(), /\/flights\/journey\/rome\/ada$/);
      await pressByKeyboard("trips book rome");
      await shows("waits for its child");
      assert.match(page.url(), /\/trips\/book\/rome\/ada$/);

      for (
        const [path, text] of [
          ["/flights/journey", "Their parents in other services get the error"],
          ["/flights/journey/atlantis/ada", "Not possible: its parent gets the error"],
          ["/trips/book", "Their children in other services have ended, so they cannot be retried"],
          ["/trips/book/atlantis/ada", "Not possible: its child in another service has failed"],
        ]
      ) {
        await open(path);
        await shows(text);
        assert.equal(await page.$('xpath///button[starts-with(., "Retry")]'), null, path);
      }

      await flights.stop();
      await workflows(trips, "trips").book("lima").start("Lima", AS_ADA);
      await open("/trips/book");
      await shows('Cannot begin the call "flight" in flights');
      await open("/trips/book/lima/ada");
      await shows("Reason");
      assert.equal(await page.$(".time-line a"), null, "no child has been started");
      await pressByKeyboard("Resume");
      await using _flights = await serve(Flights);
      await shows("flights journey lima");
    });

    test("pauses a workflow, shows a queued run with its progress, and resumes the workflow", async () => {
      let hasCodec = false;
      @Service("videos")
      class Videos {
        @Workflow({ signals: { go: z.void() } })
        async encode(_, flow) {
          await flow.step("probe", (ctx) => reportProgress(ctx, { done: 3, total: 8 }));
          if (flow.id === "2" && !hasCodec) throw new Error("The codec is missing");
          await flow.wait("go", "go");
          await flow.step("publish", () => {});
        }
      }
      await using videos = await serve(Videos);
      const run = workflows(videos, "videos").encode("1");
      await run.start();
      await workflows(videos, "videos").encode("2").start();
      await open("/videos/encode");
      await shows("waits for go");
      await shows("The codec is missing");
      await press("Pause workflow…");
      await shows("No node begins a further step");
      for (const key of ["Tab", "Enter"]) await page.keyboard.press(key);
      await shows("Paused since");
      await run.send("go");
      await page.waitForSelector(".runs [data-state=queued]");
      await shows('{"done":3,"total":8}');
      await open("/videos/encode/1");
      await shows('{"done":3,"total":8}');
      await shows("This run continues after the pause");
      await open("/videos/encode?state=waiting");
      await shows("No run is found");
      await open("/videos/encode/2");
      await press("Resume");
      await shows("stays blocked");
      hasCodec = true;
      await press("Resume");
      await shows("This run continues after the pause");
      assert.match(await page.$eval(".run dl", ({ innerText }) => innerText), /Next try\s+After the pause/);
      await open("/videos/encode");
      await press("Resume workflow");
      await page.waitForSelector(".runs [data-state=done]");
    });

    test("draws no bar for a step that waits to begin, and shows no runs of the previous filter", async () => {
      const upload = Promise.withResolvers();
      @Service("albums")
      class Albums {
        @Workflow({})
        async share(_, flow) {
          await flow.step("upload", () => upload.promise);
          await flow.step("notify", () => {});
        }
      }
      await using albums = await serve(Albums);
      await workflows(albums, "albums").share("1").start();
      await open("/albums/share/1");
      await page.waitForSelector(".time-line .work");
      await pauseWorkflow(albums, { service: "albums", workflow: "share" });
      upload.resolve();
      await shows("waits to begin");
      assert.equal((await page.$$(".time-line .work")).length, 1);

      await open("/albums/share");
      await lists("1");
      await using _held = await holdRequests(page, "-/runs");
      await page.select(".runs select", "running");
      await shows("Looking for runs…");
    });
  }

  test("has a console that reaches all operations, and asks before a change", async () => {
    const command = (text) =>
      page.evaluate(async (body) => {
        const headers = { "content-type": "application/json" };
        return await (await fetch("/-/command", { method: "POST", headers, body })).text();
      }, JSON.stringify({ text }));
    assert.match(await command("call parcels shipStatus id=p-1"), /done/);
    assert.match(await command("workflows cancel parcels ship p-2"), /"confirm":"muon workflows"/);
    assert.deepEqual(errors, []);
  });
}
