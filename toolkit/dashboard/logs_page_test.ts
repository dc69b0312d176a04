/** The log, the calls and the console on the page, in a real browser, with many lines and calls. */
// test: once
// test: very heavy
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { createService, Method, Service } from "../../mod.ts";
import { lineLogger } from "../../runtime/base/log/log.ts";
import { realLimit } from "../../testing/conformance/real_time.ts";
import { openDashboard } from "../../tests/support/dashboard.ts";
import { startWeb } from "../../tests/support/shop.ts";
import { without } from "../../tools/programs.ts";

const OPTIONS = { registry: "memory", broker: "memory" };

@Service("quiet")
class Quiet {
  @Method()
  write(message, ctx) {
    ctx.log.info(message, { after: "field" });
  }

  @Method()
  jam() {
    throw new Error("\x1b[31mred\x1b[0m \u202eevil");
  }
}

@Service("noisy")
class Noisy {
  @Method()
  write(count, ctx) {
    for (let n = 0; n < count; n++) ctx.log.info(`noise ${n}`);
  }

  @Method()
  async fail(_, ctx) {
    await ctx.call("quiet", "Quiet.Write", "before the failure");
    throw new Error("out of paper");
  }

  @Method()
  pass(_, ctx) {
    return ctx.call("quiet", "Quiet.Jam");
  }
}

describe("many lines and calls on the page", { skip: without("chromium") }, () => {
  const opened = new AsyncDisposableStack();
  let dashboard, quiet;
  let traceCount = 0;
  /** Makes a sampled call, and returns the id of its trace. */
  const call = async (service, endpoint, input) => {
    const trace = (++traceCount).toString(16).padStart(32, "a");
    const metadata = { traceparent: `00-${trace}-${"1".repeat(16)}-01` };
    await quiet.call(service, endpoint, input, { metadata }).catch(() => {});
    return trace;
  };

  before(async () => {
    const options = { ...OPTIONS, log: lineLogger(() => {}) };
    quiet = opened.use(createService(options).handle(Quiet));
    await Promise.all([quiet.start(), opened.use(createService(options).handle(Noisy)).start()]);
    dashboard = opened.use(await openDashboard(opened.use(await startWeb(OPTIONS)).link));
  });
  after(() => opened.disposeAsync());

  test("finds all lines of a quiet service and of a trace, and keeps the filter after Back", async () => {
    const { page, open, shows, texts, click } = dashboard;
    const traces = [];
    for (let n = 0; n < 40; n++) traces.push(await call("quiet", "Quiet.Write", `entry ${n}`));
    await call("noisy", "Noisy.Write", 10_000);
    await open("/logs");
    await shows(/noise 9999/);
    await click("Older");
    await page.mouse.move(0, 0);
    await shows(/^noise 9799/, ".log td:last-child");
    await page.type(".filters input", "quiet entry");
    await shows(/^entry 39[^]*entry 0/, ".log td:last-child");
    assert.equal((await texts(".log tbody tr")).length, 40);
    await open("/services");
    await page.goBack();
    await shows(/^entry 39/, ".log td:last-child");
    assert.equal(await page.$eval(".filters input", ({ value }) => value), "quiet entry");
    await open(`/logs?words=${traces[7]}`);
    await shows(/^entry 7 [^\n]*$/, ".log td:last-child");
  });

  test("says that it is paused under the pointer, and shows no control characters", async () => {
    const { page, open, shows, texts } = dashboard;
    await open("/logs?service=quiet");
    await shows(/entry 39/);
    await page.hover(".log tbody tr");
    await shows(/^paused/, ".live");
    await Promise.all([
      page.waitForResponse(async (response) =>
        response.url().includes("-/lines") && /red/.test(await response.text())
      ),
      call("quiet", "Quiet.Write", "\x1b[31mred\x1b[0m \u202eevil"),
    ]);
    assert.match((await texts(".log td:last-child"))[0], /^entry 39/);
    await page.mouse.move(0, 0);
    await shows(/^red \ufffdevil/, ".log td:last-child");
  });

  test("lists a failure only for the service that has failed, and keeps its trace open", async () => {
    const { page, open, shows, click, texts } = dashboard;
    const trace = await call("noisy", "Noisy.Fail");
    await open("/services/noisy");
    await click("Failed calls");
    await page.mouse.move(0, 0);
    await page.locator(".calls a.row").click();
    await shows(/It failed in noisy fail: out of paper[^]*before the failure/);
    assert.match(page.url(), new RegExp(`${trace}\\?service=noisy&show=failed$`));
    await page.mouse.move(0, 0);
    await page.select(".calls select", "quiet");
    await shows(/No call fits/);

    // The first update of a new connection replaces all traces. Let it have none.
    await page.evaluateOnNewDocument(() => {
      const { parse } = JSON;
      JSON.parse = (text) => text.includes('"registry"') ? { ...parse(text), traces: [] } : parse(text);
    });
    await page.reload();
    await shows(/It failed in noisy fail: out of paper/);
    assert.deepEqual(await texts(".calls a.row"), []);
    await open(`/calls/${"b".repeat(32)}`);
    await shows(/no longer known/);
  });

  test("leads from a line to its call and back by the whole id, also if the trace is not sampled", async () => {
    const { page, open, shows, click, texts } = dashboard;
    await quiet.call("quiet", "Quiet.Write", "not sampled");
    await assert.rejects(quiet.call("noisy", "Noisy.Pass"));
    await open("/logs?words=not+sampled");
    await click("not sampled");
    await shows(/Only the log of this call is known[^]*not sampled .*after=field/, ".details");
    const [idWithoutCalls] = await texts(".details code.trace-id");
    await open("/console");
    await page.waitForSelector(".console input:focus");
    await page.keyboard.type(`trace ${idWithoutCalls}\n`);
    await shows(/^No node has a call of this trace[^]*not sampled/, ".values");

    await open("/calls?service=quiet&endpoint=Quiet.Jam");
    await shows(/Calls that succeed quickly are not listed/);
    await open("/calls?service=quiet&show=failed");
    await shows(/It failed in quiet jam: red \ufffdevil[^]*may be partial/, ".details");
    await shows(/^noisy pass/, ".details h2");
    await shows(/^quiet jam/, ".chosen-span h3");
    const [id] = await texts(".details code.trace-id");
    assert.match(id, /^[\da-f]{32}$/);
    await open(`/logs?words=${id}`);
    await shows(/call failed/, ".log");
    assert.deepEqual([...new Set(await texts(".log td.trace-id"))], [id]);
    await page.keyboard.type("/");
    await page.keyboard.type(id);
    await page.waitForSelector("#hit-0");
    await page.keyboard.press("Enter");
    await shows(/It failed in quiet jam/, ".details");
  });

  test("copes with a misspelt method and a stray percent sign", async () => {
    const { page, open, shows } = dashboard;
    await open("/services/noisy/wirte");
    await shows(/noisy has no method wirte/);
    assert.equal(await page.$(".call form"), null);
    await open("/services/100%");
    await shows(/100% is not running/);
  });

  test("runs one command at a double click", async () => {
    const { page, open, shows, click } = dashboard;
    await open("/console");
    await page.waitForSelector(".console input:focus");
    await page.keyboard.type("list");
    await click("Run", 2);
    await shows(/^muon list\s+ok$/, ".response header");
  });

  test("follows 10,000 lines in the console without blocking the tab, until Ctrl-C", async () => {
    const { page, open, shows } = dashboard;
    await open("/console");
    await page.locator(".console input").click();
    await page.keyboard.type("logs --follow\n");
    await shows(/noise 9999/);
    const [{ LayoutCount: layoutsBefore }, startedAt] = [await page.metrics(), performance.now()];
    for (let round = 0; round < 10; round++) {
      await call("noisy", "Noisy.Write", 990);
      await call("noisy", "Noisy.Write", 10);
      await call("quiet", "Quiet.Write", `round ${round}`);
      await shows(new RegExp(`round ${round}`));
    }
    assert.ok((await page.metrics()).LayoutCount - layoutsBefore < 1_000);
    assert.ok(performance.now() - startedAt < realLimit(60_000));
    await shows(/^… earlier output is left out\n/, ".values");
    await page.keyboard.down("Control");
    await page.keyboard.press("c");
    await page.keyboard.up("Control");
    await shows(/stopped/, ".response header");
  });
});
