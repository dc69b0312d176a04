/** The form that calls a method, in a real browser: typed key by key, clicked twice, and used during deployments. */
// test: once
// test: very heavy
import assert from "node:assert/strict";
import { once } from "node:events";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import { createService, Method, Service, SILENT } from "../../mod.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { openDashboard } from "../../tests/support/dashboard.ts";
import { startWeb } from "../../tests/support/shop.ts";
import { without } from "../../tools/programs.ts";

const OPTIONS = { registry: "memory", broker: "memory", log: SILENT };

const Payment = z.object({
  amount: z.number(),
  at: z.date().optional(),
  id: z.bigint().optional(),
  scan: z.instanceof(Uint8Array).optional(),
  address: z.object({ city: z.string().min(1), floor: z.int() }).optional(),
  note: z.string().nullable(),
  coupon: z.string().nullish(),
  isGift: z.boolean().optional(),
  extra: z.array(z.any()).optional(),
});

describe("the form of a call", { skip: without("chromium") }, () => {
  const opened = new AsyncDisposableStack();
  const received = [];
  let dashboard;
  let openStreams = 0;

  /** Starts a node whose methods take these fields. */
  async function deploy(name, version, fields) {
    @Service(name, { version })
    class Till {
      @Method({ input: z.object(fields) })
      charge(input) {
        return `call ${received.push(input)} on ${version}`;
      }

      @Method({ input: z.object(fields), readOnly: true })
      async *watch(input, { signal }) {
        received.push(input);
        openStreams++;
        yield "first";
        await once(signal, "abort");
        openStreams--;
      }
    }
    const node = opened.use(createService(OPTIONS).handle(Till));
    await node.start();
    return node;
  }
  const retype = async (field, text) => {
    await dashboard.page.locator(`#field-input-${field}`).click({ count: 3 });
    await dashboard.page.keyboard.press("Backspace");
    await dashboard.page.keyboard.type(text, { delay: 5 });
  };
  const valueOf = (field) => dashboard.page.$eval(`#field-input-${field}`, ({ value }) => value);
  const chooseNode = async (version) => {
    const option = await dashboard.page.waitForSelector(`xpath///option[contains(., ", ${version}")]`);
    await dashboard.page.select("#field-node", await option.evaluate(({ value }) => value));
  };
  /** Double-clicks a button, and returns the input of the one call that it has made. */
  const call = async (button = "Call") => {
    const count = received.length + 1;
    await dashboard.click(button, 2);
    await dashboard.shows(new RegExp(`call ${count} on`), ".response");
    await dashboard.shows(/^ok/, ".response");
    assert.equal(received.length, count);
    return received.at(-1);
  };

  before(async () => {
    await deploy("till", "1", Payment.shape);
    dashboard = opened.use(await openDashboard(opened.use(await startWeb(OPTIONS)).link));
  });
  after(() => opened.disposeAsync());

  test("sends decimals as they were typed, once, and leaves out what is untouched", async () => {
    await dashboard.open("/services/till/charge");
    await retype("amount", "19.99");
    await dashboard.click("Call", 2);
    await dashboard.shows(/may change something/);
    assert.deepEqual(await call("Yes, call it"), { amount: 19.99, note: null });
    for (const text of ["0.5", "-0.05", "1.50"]) {
      await retype("amount", text);
      assert.equal((await call()).amount, Number(text));
      assert.equal(await valueOf("amount"), text);
    }
  });

  test("refuses a text that is no number, and an optional object that is half filled", async () => {
    const invalidIds = () =>
      dashboard.page.$$eval(".call form :is(input, textarea):invalid", (all) => all.map(({ id }) => id));
    const count = received.length;
    await retype("amount", "19,99");
    await retype("address-city", "Oslo");
    await retype("extra", "[1,");
    await dashboard.click("Call");
    assert.deepEqual(
      await invalidIds(),
      ["amount", "address-floor", "extra"].map((id) => `field-input-${id}`),
    );
    for (const [field, text] of [["amount", "2"], ["address-city", ""], ["extra", ""]]) {
      await retype(field, text);
    }
    assert.deepEqual(await call(), { amount: 2, note: null });
    assert.equal(received.length, count + 1);
  });

  test("sends dates, bytes, bigints, null, false and the empty text", async () => {
    const { page } = dashboard;
    await retype("at", "2030-01-31T12:00:00+01:00");
    await retype("id", "1234567890123456789");
    await retype("scan", "AP8=");
    await retype("address-city", "Oslo");
    await retype("address-floor", "0");
    await retype("extra", "[9007199254740993, 1.5]");
    await page.select("#field-input-isGift", "false");
    await page.select("#field-input-note + select", "empty text");
    await page.select("#field-input-coupon + select", "null");
    const { scan, ...others } = await call();
    assert.deepEqual([...scan], [0, 255]);
    assert.deepEqual(others, {
      amount: 2,
      at: new Date("2030-01-31T11:00:00Z"),
      id: 1234567890123456789n,
      address: { city: "Oslo", floor: 0 },
      note: "",
      coupon: null,
      isGift: false,
      extra: [9007199254740993n, 1.5],
    });
  });

  test("keeps its input over a restart, and gets the new field of the same version", async () => {
    const first = await deploy("saved", "1", { user: z.string() });
    await dashboard.open("/services/saved/charge");
    await retype("user", "ad");
    await first[Symbol.asyncDispose]();
    await dashboard.shows(/saved has no node/);
    await deploy("saved", "1", { reason: z.string(), user: z.string() });
    await dashboard.shows(/reason/, ".call");
    await dashboard.page.keyboard.type("a");
    await retype("reason", "late");
    await dashboard.click("Call");
    assert.deepEqual(await call("Yes, call it"), { reason: "late", user: "ada" });
  });

  test("keeps a stream during a deployment, follows the chosen node, and only stops at Stop", async () => {
    const { open, click, shows, page } = dashboard;
    const old = await deploy("rolled", "9", { user: z.string() });
    await open("/services/rolled/watch");
    await shows(/Call watch/);
    await retype("user", "ada");
    const count = received.length;
    await click("Call", 2);
    await shows(/first/, ".response");
    await deploy("rolled", "10", { user: z.string(), reason: z.string() });
    await shows(/reason/, ".call");
    await chooseNode("9");
    await page.waitForSelector("#field-input-reason", { hidden: true });
    assert.deepEqual([await valueOf("user"), openStreams], ["ada", 1]);
    await click("Stop", 2);
    await shows(/stopped after 1 value/);
    await until(() => openStreams === 0);
    assert.equal(received.length, count + 1);

    await old[Symbol.asyncDispose]();
    await shows(/9, gone/, "#field-node");
    await chooseNode("10");
    await retype("reason", "late");
    await click("Call");
    await shows(/so far/, ".response");
    assert.deepEqual(received.slice(count), [{ user: "ada" }, { user: "ada", reason: "late" }]);
    await click("Stop");
  });

  test("takes a double or held Enter neither as a confirmation nor as a second call", async () => {
    const { open, shows, page, enterTwice } = dashboard;
    await deploy("keyed", "1", { user: z.string() });
    await open("/services/keyed/charge");
    await shows(/Call charge/);
    const count = received.length;
    await retype("user", "ada");
    await enterTwice(() => shows(/may change something/));
    await page.keyboard.down("Enter");
    await page.keyboard.press("Tab");
    await page.keyboard.down("Enter"); // The key is still held, so it repeats.
    await page.keyboard.up("Enter");
    assert.equal(await page.$(".response"), null);
    await page.keyboard.press("Space");
    await shows(/^ok/, ".response");
    await retype("user", "bob");
    await enterTwice(() => shows(new RegExp(`^ok[^]*call ${count + 2} on`), ".response"));
    await retype("user", "eve");
    await call();
    assert.deepEqual(received.slice(count).map(({ user }) => user), ["ada", "bob", "eve"]);
  });

  test("shows a choice that a deployment has removed, and refuses to send it", async () => {
    const { open, shows, page, click } = dashboard;
    await deploy("moded", "1", { mode: z.enum(["dry", "real"]).default("real") });
    await open("/services/moded/charge");
    await (await page.waitForSelector("#field-input-mode")).type("d");
    await click("Call");
    assert.deepEqual(await call("Yes, call it"), { mode: "dry" });
    await deploy("moded", "2", { mode: z.enum(["dryRun", "real"]).default("real") });
    await shows(/dryRun/, "#field-input-mode");
    assert.equal(await valueOf("mode"), '"dry"');
    assert.equal(await page.$eval(".call form", (form) => form.checkValidity()), false);
    await chooseNode("2");
    await page.select("#field-input-mode", '"dryRun"');
    assert.deepEqual(await call(), { mode: "dryRun" });
  });

  test("keeps the lines of a pasted text", async () => {
    const { open, page, click } = dashboard;
    await deploy("pasted", "1", { letter: z.string() });
    await open("/services/pasted/charge");
    await retype("letter", "<>");
    await page.keyboard.press("ArrowLeft");
    await page.browserContext().overridePermissions(new URL(page.url()).origin, [
      "clipboard-sanitized-write",
    ]);
    await page.evaluate(() => navigator.clipboard.writeText("one\r\ntwo"));
    await page.keyboard.press("v", { commands: ["Paste"] });
    await page.waitForSelector("textarea:focus");
    await page.keyboard.type("\nthree");
    await click("Call");
    assert.deepEqual(await call("Yes, call it"), { letter: "<one\ntwo\nthree>" });
  });

  test("calls only a node that knows all fields", async () => {
    const { open, click, shows } = dashboard;
    await deploy("mixed", "1", { user: z.string() });
    await deploy("mixed", "2", { user: z.string(), reason: z.string().optional() });
    await open("/services/mixed/charge");
    await shows(/reason/, ".call");
    await retype("user", "ada");
    await retype("reason", "late");
    await click("Call");
    assert.deepEqual(await call("Yes, call it"), { user: "ada", reason: "late" });
    for (let count = 0; count < 6; count++) assert.deepEqual(await call(), { user: "ada", reason: "late" });
    await shows(/1\s+left out by the fields of the input/, ".why");
  });

  test("takes a set and a map, and its command runs in the console", async () => {
    const { open, click, shows, page } = dashboard;
    await deploy("bagged", "1", { name: z.string(), ids: z.set(z.int()), due: z.map(z.string(), z.date()) });
    await open("/services/bagged/charge");
    await shows(/a set, as a JSON list/, ".call");
    await retype("name", "it's Ada");
    await retype("ids", "[1, 2]");
    await retype("due", '{"rent": "2030-01-31"}');
    await click("Call");
    const input = {
      name: "it's Ada",
      ids: new Set([1, 2]),
      due: new Map([["rent", new Date("2030-01-31")]]),
    };
    assert.deepEqual(await call("Yes, call it"), input);

    const command = await page.$eval(".call button[title^=muon]", ({ title }) => title);
    await open("/console");
    await page.waitForSelector(".console input:focus");
    await page.keyboard.sendCharacter(command);
    await page.keyboard.press("Enter");
    const count = received.length + 1;
    await click("Yes, run it");
    await shows(new RegExp(`call ${count} on|exit code`), ".console");
    assert.deepEqual(received.slice(-2), [input, input]);
    await shows(/^ok$/, ".console [role=status]");
  });

  test("is as it was after Show the call and Back, also for a stopped stream", async () => {
    const { open, click, shows, page } = dashboard;
    await deploy("backed", "1", { user: z.string() });
    await open("/services/backed/watch");
    await shows(/Call watch/);
    await retype("user", "ada");
    await click("Call");
    await shows(/first/, ".response");
    await click("Stop");
    await click("Show the call");
    await page.waitForSelector("#field-input-user", { hidden: true });
    await page.goBack();
    await shows(/stopped after 1 value[^]*first/, ".response");
    assert.equal(await valueOf("user"), "ada");
  });

  describe("with a fast stream", () => {
    const STATUS = ".response [role=status]";
    let counted = 0;

    before(async () => {
      @Service("counter")
      class Counter {
        @Method({ readOnly: true })
        async *burst() {
          for (let value = 1; value <= 10_000; value++) yield { value };
        }

        @Method({ readOnly: true })
        async *forever(_, { signal }) {
          for (let value = 1; !signal.aborted; value++) {
            yield `${value} ${"wide ".repeat(100)}`;
            counted++;
            await sleep(5);
          }
        }
      }
      await opened.use(createService(OPTIONS).handle(Counter)).start();
    });

    test("draws at most once for each frame", async () => {
      const { open, click, shows, page } = dashboard;
      await open("/services/counter/burst");
      await shows(/Call burst/);
      const counts = await page.evaluateHandle(() => {
        const counts = { frames: 0, drawings: 0 };
        new MutationObserver(() => counts.drawings++)
          .observe(document.querySelector(".call"), { subtree: true, childList: true, characterData: true });
        const countFrame = () => (counts.frames++, requestAnimationFrame(countFrame));
        countFrame();
        return counts;
      });
      await click("Call");
      await shows(/^ok, 10000 values/, STATUS);
      await shows(/"value": 10000 }$/, ".values");
      const { frames, drawings } = await counts.jsonValue();
      // The start and the end are drawn without a frame.
      assert.ok(drawings <= frames + 5, `${drawings} drawings in ${frames} frames`);
    });

    for (const place of ["form", "console"]) {
      test(`the ${place} follows the end, unless the user has scrolled up`, async () => {
        const { open, click, shows, page } = dashboard;
        await open(place === "form" ? "/services/counter/forever" : "/console");
        await shows(place === "form" ? /Call forever/ : /doctor/);
        if (place === "form") await click("Call");
        else await page.keyboard.type("call counter forever\n");
        const view = () =>
          page.$eval(".values", (box) => ({
            top: box.scrollTop,
            isAtEnd: box.scrollHeight - box.scrollTop - box.clientHeight < 3,
            first: Number(/\d+/.exec(box.textContent)),
          }));
        await shows(/"\d{3,} wide/, ".values");
        // Wait until old values are pushed out, which would move the others.
        await until(async () => (await view()).first > 1);
        assert.ok((await view()).isAtEnd);
        await page.focus(".values");
        await page.keyboard.press("Home");
        await until(async () => (await view()).top === 0);
        const [before, produced] = [await view(), counted];
        await until(() => counted > produced + 100);
        assert.deepEqual(await view(), before);
        await page.keyboard.press("End");
        await until(async () => (await view()).first > before.first);
        await click("Stop");
        await shows(/^stopped/, STATUS);
      });
    }
  });

  test("knows whether the whole input is optional, and shows the form on a phone", async () => {
    @Service("whole")
    class Whole {
      @Method({ input: z.object({ a: z.int() }).optional(), readOnly: true })
      maybe(input) {
        return `call ${received.push(input)} on 1`;
      }

      @Method({ input: z.union([z.string(), z.number()]) })
      needed() {}
    }
    await opened.use(createService(OPTIONS).handle(Whole)).start();
    const { open, shows, page } = dashboard;
    await open("/services/whole/maybe");
    await shows(/Call maybe/);
    assert.equal(await call(), undefined);
    await page.setViewport({ width: 375, height: 600 });
    await page.locator("a[href$='/needed']").click();
    await shows(/^input\s+JSON/, ".call .field");
    await until(() => page.$eval(".call", (panel) => panel.getBoundingClientRect().top < 300));
  });
});
