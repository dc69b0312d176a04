/** The page of `muon web` for a system with a caller on the edge, two topics, a store and a token. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { type Context, Method, Service, Subscribe } from "../../edge/mod.ts";
import { kv } from "../../os/mod.ts";
import { launchChromium } from "../../tests/support/chromium.ts";
import { startWeb } from "../../tests/support/shop.ts";
import { edgeSystem } from "../../tests/support/worlds/edge_system.ts";
import { without } from "../../tools/programs.ts";
import { openEdge } from "../../tests/support/edge.ts";

const carts = kv("carts.open", z.number());
const tokens = [];

@Service("shop.front")
class Front {
  @Method({})
  buy(_, ctx: Context) {
    return ctx.call("shop.orders", "Orders.Place", {});
  }
}

@Service("shop.orders")
class Orders {
  @Method({ input: z.object({}), readOnly: true })
  async place(_, ctx: Context) {
    tokens.push(ctx.metadata.get("authorization"));
    await ctx.use(carts).get("a");
    for (const topic of ["order.placed", "reminder.due"]) await ctx.publish(topic, 1);
  }

  @Method({ input: z.object({}), readOnly: true })
  other() {}

  @Method({
    input: z.object({}),
    readOnly: true,
    errors: {
      SoldOut: {
        status: "aborted",
        message: "None is left",
        data: z.object({ back: z.date(), sku: z.string() }),
      },
    },
  })
  reserve(_, ctx) {
    throw ctx.error("SoldOut", { back: new Date(0), sku: "tea" });
  }
}

@Service("shop.mailer")
class Mailer {
  @Subscribe("order.placed", { everyNode: true })
  placed() {}

  @Subscribe("reminder.due", { everyNode: true })
  due() {}
}

test(
  "the page names edge callers and operations, sends a token, and shows a declared error",
  { skip: without("chromium") },
  async () => {
    await using system = await edgeSystem();
    await system.process((service) => service.handle(Orders), { name: "shop.orders", uses: [carts] });
    await system.process((service) => service.handle(Mailer), { name: "shop.mailer" });
    const site = await system.deploy(openEdge(Front));
    await using web = await startWeb(system.options);
    await using stack = new AsyncDisposableStack();
    const page = await stack.adopt(await launchChromium(), (browser) => browser.close()).newPage();
    page.setDefaultTimeout(20_000);
    await page.setViewport({ width: 1280, height: 900 });
    const shows = (text) =>
      page.waitForFunction((wanted) => document.querySelector("main")?.innerText.includes(wanted), {}, text);
    const open = (path) => page.evaluate((hash) => void (location.hash = hash), path);
    await page.goto(web.link);
    await shows("mailer");

    const trace = "ab".repeat(16);
    await system.os.call("shop.front", "Front.Buy", undefined, {
      metadata: { traceparent: `00-${trace}-${"cd".repeat(8)}-01` },
      address: site.url,
    });
    await page.waitForSelector('.plan .box[title="shop.front"]');
    await page.waitForFunction(() =>
      document.querySelector('.map .list .box[title="shop.front"] + p')?.textContent.includes("orders")
    );
    await shows("order.placed");
    await shows("reminder.due");
    const labels = await page.$$eval(
      ".wire text",
      (all) => all.map((text) => text.getBoundingClientRect().toJSON()),
    );
    const cover = (a, b) => a !== b && a.left < b.right && b.left < a.right && Math.abs(a.top - b.top) < 12;
    assert.deepEqual(labels.filter((a) => labels.some((b) => cover(a, b))), []);

    await open(`/calls/${trace}`);
    await shows("sqlite get carts.open");
    await shows("front buy");
    await page.$$eval(
      ".waterfall button",
      (all) => all.find((row) => row.innerText.includes("orders place")).click(),
    );
    await page.waitForFunction(() => /called by (shop\.)?front/.test(document.body.innerText));

    await open("/services/shop.orders/place");
    await (await page.waitForSelector("#field-token[type=password]")).type("s3cret\n");
    await shows("Why this node");
    assert.equal(tokens.at(-1), "Bearer s3cret");
    const kept = await page.evaluate(() =>
      JSON.stringify([localStorage, sessionStorage, location.href, document.cookie, document.body.innerHTML])
    );
    assert.doesNotMatch(kept, /s3cret/);
    await open("/services/shop.orders/other");
    await shows("Call other");
    assert.equal(await page.$eval("#field-token", ({ value }) => value), "");

    await open("/services/shop.orders/reserve");
    await shows("Call reserve");
    await page.type("#field-token", "\n");
    await shows("SoldOut (aborted)");
    await shows('"back": "1970-01-01T00:00:00.000Z"');
    await open("/");
    await page.waitForFunction(() =>
      /reserve.*SoldOut/s.test(document.querySelector("main table")?.innerText)
    );
  },
);
