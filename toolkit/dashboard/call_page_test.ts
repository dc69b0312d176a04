/** The form that calls a method, in a real browser: typed key by key, clicked twice, and used during deployments. */
// test: once
// test: very heavy
import assert from "node:assert/strict";
import { once } from "node:events";
import { after, before, describe, test } from "node:test";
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
    await dashboard.shows(/no node any more/);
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
