/**
 * Stages incidents, and looks at the dashboard in a real browser, through the guide's nginx. With `SCREENSHOTS=FOLDER`,
 * it saves a picture of each.
 */
// test: once
import assert from "node:assert/strict";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { after, before, describe, test } from "node:test";
import * as z from "zod";
import { connect, createService, Method, Service, SILENT, Subscribe, system } from "../../mod.ts";
import { config, configStore, Every, kv, Workflow, workflows } from "../../os/mod.ts";
import { serveOs } from "../../os/services.ts";
import { launchChromium } from "../../tests/support/chromium.ts";
import { startMuon } from "../../tests/support/command.ts";
import { fragileStore } from "../../tests/support/fakes/fragile_store.ts";
import { startNginx } from "../../tests/support/nginx.ts";
import { without } from "../../tools/programs.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { freePorts } from "../../tools/servers/server.ts";

const TOKEN = "0123456789abcdef";
const fail = () => {
  throw new Error("the bank is away");
};
const hang = (_, { signal, stopping }) =>
  new Promise<void>((end) => AbortSignal.any([signal, stopping]).onabort = () => end());

function service(name, { method = () => {}, uses = [] } = {}) {
  @Service(`acme.shop.${name}`, { uses })
  class Any {
    @Method()
    async run(input, ctx) {
      return await method(input, ctx);
    }
  }
  return Any;
}

function mailer(handler, options = {}) {
  @Service("acme.shop.mailer")
  class Mailer {
    @Subscribe("order.placed", { queue: "mailer", ...options })
    placed(event, ctx) {
      return handler(event, ctx);
    }
  }
  return Mailer;
}

describe("the first screen of the dashboard", { skip: without("chromium", "nginx") }, () => {
  let browser;
  // A name that is not `localhost` gets no `Sec-Fetch-Site` over http.
  before(async () =>
    void (browser = await launchChromium([
      "--host-resolver-rules=MAP ops.test 127.0.0.1",
      "--no-proxy-server",
    ]))
  );
  after(() => browser?.close());

  /** Starts a shop with a storefront, `muon web`, nginx and a page that has signed in. */
  async function openShop(host = "--web_host ops.test") {
    const stack = new AsyncDisposableStack();
    const folder = stack.adopt(
      await mkdtemp(join(tmpdir(), "muon-incident-")),
      (path) => rm(path, { recursive: true }),
    );
    const code = {
      registry: "file",
      registryAddress: join(folder, "nodes"),
      broker: "sqlite",
      brokerAddress: join(folder, "events.db"),
      settings: { kv: `sqlite:${join(folder, "kv.db")}` },
      log: SILENT,
    };
    const start = async (target, options = {}) => {
      const started = stack.use(createService({ ...code, ...options }).handle(target));
      await started.start();
      return started;
    };
    await start(
      service("front", {
        method: (_, ctx) => ctx.call("acme.shop.payments", "Payments.Run", {}, { timeout: 200 }),
      }),
    );
    const mesh = stack.use(await connect(code));
    const web = stack.use(startMuon(`web --web_address :0 --web_token ${TOKEN} ${host}`, { code }));
    const guide = await readFile(join(ROOT, "docs/guides/see_what_is_running.md"), "utf8");
    const location = /```nginx\n([^]*?)\n```/.exec(guide)![1]!.replace(
      "http://127.0.0.1:8082",
      await web.printed(/http:\S+/),
    );
    const [port] = await freePorts();
    stack.use(await startNginx(folder, `server { listen 127.0.0.1:${port}; ${location} }`));
    const context = stack.adopt(await browser.createBrowserContext(), (opened) => opened.close());
    const page = await context.newPage();
    await page.setViewport({ width: 1280, height: 720 });
    await page.goto(`http://ops.test:${port}/muon/`);
    await page.type("input", TOKEN);
    await Promise.all([page.waitForNavigation(), page.keyboard.press("Enter")]);
    return {
      code,
      mesh,
      page,
      stack,
      start,
      /** Calls the storefront ten times a second. */
      buy() {
        const buying = setInterval(() => mesh.call("acme.shop.front", "Front.Run", {}).catch(() => {}), 100);
        stack.defer(() => clearInterval(buying));
      },
      /** Waits until texts are in elements that need no scrolling. */
      async shows(name, selector, texts) {
        await page.waitForFunction(
          (selector, texts) => {
            const seen = [...document.querySelectorAll(selector)]
              .filter((one) =>
                one.checkVisibility({ visibilityProperty: true }) &&
                one.getBoundingClientRect().bottom <= innerHeight
              );
            return texts.every((text) => seen.some((one) => new RegExp(text).test(one.innerText)));
          },
          { timeout: 20_000, polling: 200 },
          selector,
          texts,
        ).catch(async (error) => {
          assert.fail(`${error.message}:\n${await page.evaluate(() => document.body.innerText)}`);
        });
        if (process.env.SCREENSHOTS) {
          await page.screenshot({ path: join(process.env.SCREENSHOTS, `${name}.png`) });
        }
      },
      [Symbol.asyncDispose]: () => stack.disposeAsync(),
    };
  }
  const FIRST = ".look > ul > li:first-child";
  const FINDINGS = ".look > ul > li";

  test("names the method that times out before its caller, beside muon os", async () => {
    await using shop = await openShop();
    await shop.stack.use(serveOs(createService(shop.code))).start();
    await shop.start(service("payments", { method: hang }));
    shop.buy();
    await shop.shows("timeouts", FIRST, ["payments run: \\d+ of \\d+ calls timed out[^]*muon trace"]);
    await shop.shows("timeouts", ".plan .box b", ["^payments$", "^front$"]);
  });

  test("names a bad version with its error, and its node has the failures and memory", async () => {
    await using shop = await openShop();
    await shop.start(service("payments"), { version: "1.0.0" });
    await shop.start(service("payments", { method: fail }), { version: "2.0.0" });
    await shop.start(service("search"));
    shop.buy();
    await shop.shows("version", FIRST, ["in version 2.0.0, on the node[^]*the bank is away"]);
    await shop.page.setViewport({ width: 1280, height: 1000 });
    await shop.page.evaluate(() => location.hash = "/services/acme.shop.payments");
    await shop.shows("nodes", "tbody tr", [
      "1\\.0\\.0[^]*\\s0 of [1-9][^]* MB",
      "2\\.0\\.0[^]*\\s(\\d+) of \\1\\s[^]* MB",
    ]);

    await shop.page.evaluate(() => location.hash = "/calls");
    await shop.shows("calls", ".calls tbody tr", ["front"]);
    await shop.page.select(".calls select", "acme.shop.search");
    await shop.shows("no_calls", ".calls .empty", ["No call fits"]);
    await shop.page.select(".calls select", "acme.shop.payments");
    await shop.shows("calls", ".calls tbody tr", ["front"]);
  });

  test("names a backlog, and then the queue without members", async () => {
    await using shop = await openShop();
    const member = await shop.start(mailer(hang, { concurrency: 1 }));
    const real = await system();
    const clock = new Proxy(real.clock, {
      get(target, key) {
        const value = key === "wall" ? () => target.wall() - 1_200_000 : Reflect.get(target, key);
        return typeof value === "function" ? value.bind(target) : value;
      },
    });
    await using earlier = await connect({ ...shop.code, system: { ...real, clock } });
    for (let id = 0; id < 5; id++) await earlier.publish("order.placed", { id });
    await shop.shows("backlog", FINDINGS, [
      "in the queue mailer, the oldest for 20m[^]*muon logs acme.shop.mailer",
    ]);
    await member.stop();
    await shop.mesh.publish("order.placed", {});
    await shop.shows("no_member", FINDINGS, ["which has no member[^]*muon events --delete_queue"]);
  });

  test("names a dead letter with its reason, which a POST through the proxy delivers again", async () => {
    await using shop = await openShop();
    let isBroken = true;
    const handled = Promise.withResolvers<void>();
    await shop.start(mailer(() => isBroken ? fail() : handled.resolve(), { retry: { attempts: 1 } }));
    await shop.mesh.publish("order.placed", {});
    await shop.shows("dead_letter", FINDINGS, ["1 dead letter[^]*the bank is away[^]*muon events"]);
    isBroken = false;
    await shop.page.evaluate(() => location.hash = "/events");
    await (await shop.page.waitForSelector(".dead tbody button")).press("Enter");
    await handled.promise;
  });

  test("names a blocked run with its reason", async () => {
    @Service("acme.shop.parcels")
    class Parcels {
      @Workflow()
      ship() {
        fail();
      }
    }
    await using shop = await openShop();
    await workflows(await shop.start(Parcels), "acme.shop.parcels").ship("p-1").start();
    await shop.shows("blocked", FIRST, ["1 blocked run[^]*the bank is away[^]*--state blocked"]);
  });

  test("names a job that fails, with its error", async () => {
    @Service("acme.shop.reports")
    class Reports {
      @Every(1_000)
      send() {
        fail();
      }
    }
    await using shop = await openShop();
    await shop.start(Reports);
    await shop.page.waitForSelector("main");
    assert.equal(await shop.page.$(".unloaded"), null);
    await shop.shows("job", FIRST, ["reports send: the job's last run failed[^]*the bank is away"]);
  });

  test("names an ignored setting with its reason", async () => {
    await using shop = await openShop();
    await shop.start(
      service("shipping", { uses: [config("shipping", z.object({ zip: z.string().default("") }))] }),
    );
    await shop.mesh.use(configStore).update("shipping", { zip: 20095 }, { author: "ada" });
    await shop.shows("setting", FIRST, ["ignored by acme.shop.shipping[^]*zip: Invalid input[^]*muon get"]);
  });

  test("names data that is at risk", async () => {
    await using shop = await openShop();
    const uses = [kv("parcels", z.string())];
    await shop.start(service("shipping", { uses }), {
      plugins: [fragileStore],
      settings: { kv: "fragile:" },
    });
    await shop.shows("risk", FIRST, ["data of acme.shop.shipping is at risk: it has no standby"]);
  });

  test("names a service that has no node", async () => {
    await using shop = await openShop();
    shop.buy();
    await shop.shows("no_node", FINDINGS, ["acme.shop.payments has no node"]);
  });

  test("names --web_host if the page's scripts are refused", async () => {
    await using shop = await openShop("");
    await shop.shows("no_host", "p", ["--web_host"]);
  });
});
