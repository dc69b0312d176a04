/** The requests of a site on the page, in a real browser. */
// test: once
// test: programs
import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";
import { Hono } from "hono";
import { basicAuth } from "hono/basic-auth";
import { createService, Method, Service, system } from "../../mod.ts";
import { allow, auth } from "../../os/mod.ts";
import { RequestRecorder } from "../../runtime/tracing/requests.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { launchChromium } from "../../tests/support/chromium.ts";
import { openDashboard } from "../../tests/support/dashboard.ts";
import { fetchDoor, IN_PROCESS, publicDoor } from "../../tests/support/entry_points.ts";
import { startWeb } from "../../tests/support/shop.ts";
import { without } from "../../tools/programs.ts";
import { openGateway } from "../../web/gateway/gateway.ts";
import { defineWeb } from "../../web/site/mod.ts";
import { readCommandLine } from "../process/command_line.ts";
import { MeshMonitor } from "./monitor.ts";
import { createDashboardHandler } from "./server.ts";

const MARKUP = "<img src=x onerror=alert(1)>";

@Service("shop")
class Shop {
  @Method({ http: "GET /me", interceptors: [allow("*")] })
  me() {}

  @Method({ http: "POST /refund", interceptors: [allow("refunds")] })
  refund() {}
}

const app = new Hono()
  .use("/admin/*", basicAuth({ username: "root", password: "hunter2" }))
  .get("/about", (c) => c.text("about"))
  .get("/broken", () => Promise.reject(new Error("a bug")));
const web = defineWeb({ app });

test(
  "the page lists methods, own routes and refusals with their accounts",
  { skip: without("chromium") },
  async () => {
    process.env.MUON_TRACE_PAYLOADS = "true";
    await using site = await publicDoor([Shop], { web }).finally(() =>
      delete process.env.MUON_TRACE_PAYLOADS
    );
    await using unobserved = await publicDoor([Shop], { web, version: "2" });
    const token = await site.service.use(auth).issue({ id: MARKUP });
    await unobserved.send("GET /about");
    await site.send("GET /about?code=hunter2");
    await site.send("GET /admin/users", { headers: { authorization: `Basic ${btoa("root:wrong")}` } });
    await site.send("GET /broken");
    await site.send("GET /me");
    await site.send("POST /refund", { headers: { authorization: `Bearer ${token}` } });
    await site.send("GET /me", { headers: { cookie: `__Host-muon-token=${token}` } });

    await using dashboard = await startWeb(IN_PROCESS);
    await using browser = await launchChromium();
    const page = await browser.newPage();
    await page.setViewport({ width: 1100, height: 600 });
    await page.goto(`${dashboard.link}#/requests`);
    const rows = () =>
      page.$$eval(
        ".requests tbody tr",
        (all) =>
          all.map(({ cells }) =>
            [1, 2, 3, 4].map((at) => cells[at].innerText.split("\n")[0].trim()).join("|")
          ),
      );
    const shows = (wanted) =>
      until(async () => String((await rows()).sort()) === String(wanted.sort())).catch(async () =>
        assert.deepEqual((await rows()).sort(), wanted)
      );
    const failed = [
      `POST /refund|403|${MARKUP}|shop refund`,
      "GET /me|401||shop me",
      "GET /broken|500||",
      "GET /admin/users|401||",
    ];
    await shows([`GET /me|204|${MARKUP}|shop me`, ...failed, "GET /about|200||"]);
    assert.equal(await page.$(".requests img"), null);
    const sent = await (await fetch(new URL("/-/requests", dashboard.url), { headers: dashboard.headers }))
      .text();
    assert.ok(!sent.includes("hunter") && !sent.includes(token));

    await page.click(".requests .choice button:last-child");
    await shows(failed);
    await page.type(".requests input", "post refund");
    await shows(failed.filter((row) => row.startsWith("POST")));
    await (await page.waitForSelector(".requests a.row")).click();
    await page.waitForSelector(".details h2");
    await page.goBack();
    await shows(failed.filter((row) => row.startsWith("POST")));
    await page.goForward();
    await page.waitForFunction(() => document.querySelector(".details h2")?.textContent === "shop refund");

    const headers = { "content-type": "application/json" };
    await site.send("POST /refund", { headers, body: "{oops" });
    await site.send("POST /refund", { headers: { origin: "https://evil.example" } });
    await site.send("GET /about", { headers: { host: "evil.example" } });
    await page.mouse.move(0, 0);
    await page.evaluate(() => void (location.hash = "/requests"));
    for (const reason of [/JSON/, /https:\/\/evil\.example/, /another name than "evil\.example"/, /a bug/]) {
      const reasons = () =>
        page.$$eval(".requests .line small", (all) => all.map((each) => each.innerText).join());
      await until(async () => reason.test(await reasons())).catch(async () =>
        assert.match(await reasons(), reason)
      );
    }
    await page.locator("xpath///td[small[contains(., 'JSON')]]/a").click();
    await page.waitForFunction(() =>
      /It failed in shop refund: .*JSON/.test(document.querySelector(".origin")?.innerText)
    );
  },
);

test("a request that a gateway has refused leads to the reason", { skip: without("chromium") }, async () => {
  await using service = createService(IN_PROCESS).handle(Shop);
  await service.start();
  await using line = await readCommandLine([], { flags: {}, system: await system(), code: IN_PROCESS });
  await using monitor = new MeshMonitor(line);
  const requests = new RequestRecorder(line.system, (request) => monitor.requests.add(request));
  await using gateway = await openGateway({ mesh: service, web: defineWeb() }, { requests });
  const headers = { "content-type": "application/json" };
  await gateway.fetch(new Request("http://localhost/refund", { method: "POST", headers, body: "{oops" }));
  await using server = await fetchDoor(createDashboardHandler({ line, monitor }));
  await using dashboard = await openDashboard(`http://${server.address}/#/requests`);
  await dashboard.click("POST /refund");
  await dashboard.shows(/The response was 400: cannot read JSON/, ".details");
});

test(
  "the overview shows a site that fails before any method runs",
  { skip: without("chromium") },
  async () => {
    const failing = new Hono().use((_, _next) => Promise.reject(new Error("the table of sessions is gone")));
    await using site = await publicDoor([Shop], { web: defineWeb({ app: failing }) });
    await using dashboard = await startWeb(IN_PROCESS);
    await using browser = await launchChromium();
    const page = await browser.newPage();
    await page.setViewport({ width: 1100, height: 600 });
    await page.goto(dashboard.link);
    const textOf = (selector) => page.$$eval(selector, (all) => all.map((one) => one.textContent).join());
    await until(async () => {
      await site.send("GET /me");
      return /the site of shop: (\d+) of \1 requests failed/.test(await textOf(".look li.broken")) &&
        /100% fail/.test(await textOf(".box.broken")) && /100%/.test(await textOf(".signals .broken"));
    });
  },
);
