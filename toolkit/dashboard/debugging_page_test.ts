/** What the page shows to a developer, in a real browser. */
// test: once
// test: very heavy
import assert from "node:assert/strict";
import process from "node:process";
import { after, before, describe, test } from "node:test";
import type { Page } from "puppeteer-core";
import { z } from "zod";
import { connect, type Context, createService, type Mesh, Method, Service } from "../../mod.ts";
import { recordingOf } from "../../os/shared/recordings.ts";
import { system } from "../../preset.ts";
import { realLimit, until } from "../../testing/conformance/real_time.ts";
import { launchChromium } from "../../tests/support/chromium.ts";
import { startWeb } from "../../tests/support/shop.ts";
import { without } from "../../tools/programs.ts";

const OPTIONS = { registry: "memory", broker: "memory", logLevel: "error" } as const;
const CHAIN = 6;
const received: unknown[] = [];

@Service("users")
class Users {
  @Method({
    http: "POST /users",
    input: z.object({ name: z.string().min(1), password: z.string(), id: z.bigint(), born: z.date() }),
  })
  add(input: object) {
    received.push(input);
    return { greeting: "Welcome", token: "hunter3" };
  }
}

/** A service that passes its input on, until `users` gets it. */
function link(at: number) {
  @Service(`link${at}`)
  class Link {
    @Method()
    add(input: unknown, ctx: Context) {
      return at === CHAIN
        ? ctx.call("users", "Users.Add", input)
        : ctx.call(`link${at + 1}`, `Link${at + 1}.Add`, input);
    }
  }
  return Link;
}

describe("debugging on the page", { skip: without("chromium") }, () => {
  const stack = new AsyncDisposableStack();
  const ada = { name: "Ada", password: "hunter2", id: 2n ** 60n + 1n, born: new Date(0) };
  let page: Page;
  let mesh: Mesh;
  const open = (path: string) => page.evaluate((hash) => void (location.hash = hash), path);
  const text = () => page.$eval("main", (main) => main.innerText);
  const shows = (wanted: RegExp) =>
    until(async () => wanted.test(await text())).catch(async () => assert.match(await text(), wanted));

  before(async () => {
    process.env.MUON_TRACE_PAYLOADS = "true";
    await stack.use(createService(OPTIONS).handle(Users).app((app) => app.get("/about", (c) => c.text(""))))
      .start();
    delete process.env.MUON_TRACE_PAYLOADS;
    for (let at = 1; at <= CHAIN; at++) await stack.use(createService(OPTIONS).handle(link(at))).start();
    mesh = stack.use(await connect(OPTIONS));
    const web = stack.use(await startWeb(OPTIONS));
    page = await stack.use(await launchChromium()).newPage();
    await page.setViewport({ width: 1100, height: 900 });
    await page.goto(web.link);
    await page.waitForSelector("main");
  });
  after(() => stack.disposeAsync());

  test("a trace shows input and output without credentials, and sends the call again", async () => {
    await mesh.call("users", "Users.Add", ada);
    await open("/calls");
    await shows(/"name": "Ada"[^]*"greeting": "Welcome"/);
    assert.doesNotMatch(await text(), /hunter/);
    await page.locator(".calls a.row").click();
    await page.locator(".payload > button").click();
    await shows(/Replace \[redacted\]/);
    assert.equal(await page.$eval(".payload form", (form) => form.checkValidity()), false);
    await page.$eval("#field-recorded", (field) => {
      field.value = field.value.replace("[redacted]", "hunter2");
      field.dispatchEvent(new Event("input"));
    });
    await page.click(".payload .main");
    await (await page.waitForSelector(".question .main")).click();
    await shows(/Show the call/);
    assert.deepEqual(received, [ada, ada], await text());
    await page.locator(".response a[href^='#/calls/']").click();
    await page.waitForSelector("#field-recorded", { hidden: true });
    await page.goBack();
    await shows(/Show the call/);
    assert.match(await page.$eval("#field-recorded", (field) => field.value), /hunter2/);
    // A list stands still while the pointer rests on it.
    await page.mouse.move(0, 0);
  });

  test("payloads need the variable, and a reader who asks for them", async () => {
    await mesh.call("link1", "Link1.Add", ada, {
      metadata: { traceparent: `00-${"1".repeat(32)}-${"1".repeat(16)}-01` },
    });
    const hasPayloads = async (name: string, request: object) => {
      const [record] = await mesh.registry.getService(name);
      const access = { caller: mesh, system: await system() };
      const items = await Array.fromAsync(
        recordingOf(access, { record, node: record.nodes[0] }, {
          request,
          signal: AbortSignal.timeout(realLimit(60_000)),
        }),
      );
      assert.ok(items[0].spans.length > 0);
      return items[0].spans.some((span) => "payload" in span);
    };
    assert.equal(await hasPayloads("users", { payloads: true }), true);
    assert.equal(await hasPayloads("users", {}), false);
    assert.equal(await hasPayloads("link1", { payloads: true }), false);
  });

  test("a service's page lists its routes, which strangers cannot read", async () => {
    await open("/services/users");
    await shows(/GET \/about\s+service\.app\s+POST \/users\s+add/);
    await shows(/at least 1 character\b/);
    await assert.rejects(mesh.call("users", "Debug.Routes"), { status: "permission_denied" });
  });

  test("a caller's mistake turns nothing red, and a long chain fits the window", async () => {
    await open("/");
    for (let n = 0; n < 20; n++) {
      await assert.rejects(mesh.call("users", "Users.Add", {}), { status: "invalid_argument" });
    }
    await shows(/invalid_argument/);
    assert.deepEqual(await page.$$eval("main .broken", (found) => found.map((each) => each.outerHTML)), []);
    assert.equal(await page.$$eval(".plan .box", (found) => found.length), CHAIN + 1);
    assert.equal(await page.$eval(".map", (map) => map.scrollWidth - map.clientWidth), 0);
  });

  test("findings leave a long map in a laptop's window, and its header leads to them", async () => {
    await page.setViewport({ width: 1280, height: 800 });
    await assert.rejects(mesh.call("link1", "Link1.Add", {}));
    const isInView = (selector: string) =>
      page.$eval(selector, (element) => element.getBoundingClientRect().bottom <= innerHeight);
    await page.waitForSelector(".to-findings", { visible: true });
    assert.ok(await isInView(".plan"));
    await page.locator(".to-findings").click();
    await until(() => isInView(".look li"));
  });
});
