/** One failure on a busy system, a minute later, in a real browser. */
// test: once
import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";
import { connect, createService, Method, Service } from "../../mod.ts";
import { lineLogger } from "../../runtime/base/log/log.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { openDashboard } from "../../tests/support/dashboard.ts";
import { startWeb } from "../../tests/support/shop.ts";
import { startMuon } from "../../tests/support/command.ts";
import { without } from "../../tools/programs.ts";

const OPTIONS = { registry: "memory", broker: "memory" };
const CALLS_PER_SECOND = 50;

@Service("front")
class Front {
  @Method()
  order(order, ctx) {
    ctx.log.info("ordering");
    return ctx.call("printer", "Printer.Print", order);
  }

  @Method()
  refuse() {
    throw new Error("a frequent failure");
  }
}

@Service("printer")
class Printer {
  @Method()
  print({ paper }) {
    if (paper !== "A4") throw new Error("out of paper");
  }
}

test(
  "the page reaches one failure among 50 calls a second, a minute later",
  { skip: without("chromium") },
  async () => {
    await using opened = new AsyncDisposableStack();
    process.env.MUON_TRACE_PAYLOADS = "true";
    opened.defer(() => void delete process.env.MUON_TRACE_PAYLOADS);
    for (const handler of [Front, Printer]) {
      await opened.use(createService({ ...OPTIONS, log: lineLogger(() => {}) }).handle(handler)).start();
    }
    const mesh = opened.use(await connect(OPTIONS));
    const { link } = opened.use(await startWeb(OPTIONS));
    const { page, open, shows, click, texts } = opened.use(await openDashboard(link));
    await page.setViewport({ width: 1280, height: 800 });
    await shows(/2 services/);

    await assert.rejects(mesh.call("front", "Front.Order", { paper: "papyrus" }));
    const failedAt = performance.now();
    let callCount = 0;
    // Catch up after a late timer, so that a busy machine makes as many calls.
    const load = setInterval(() => {
      while (callCount < (performance.now() - failedAt) / 1_000 * CALLS_PER_SECOND) {
        mesh.call("front", ++callCount % 10 === 0 ? "Front.Refuse" : "Front.Order", { paper: "A4" }).catch(
          () => {},
        );
      }
    }, 20);
    opened.defer(() => clearInterval(load));
    await until(() => callCount >= 60 * CALLS_PER_SECOND, { limit: 120_000 });

    await page.reload();
    await shows(/calls failed/, ".look");
    assert.ok(await page.$eval(".plan", (map) => map.getBoundingClientRect().bottom < innerHeight));
    await page.locator('.plan .box[title="printer"]').click();
    await click("Failed calls");
    await page.locator(".calls a.row").click();
    await shows(/It failed in printer print: out of paper[^]*"paper": "papyrus"[^]*call failed/, ".details");
    await shows(/^printer print/, ".chosen-span h3");
    assert.equal((await texts(".calls a.row")).length, 1);

    const [id] = await texts(".details code.trace-id");
    await using command = startMuon(`trace ${id}`, { code: OPTIONS });
    await command.printed(/Printer\.Print.*out of paper/);
    await open("/logs?service=printer&level=error");
    await shows(new RegExp(id), ".log");
    await click("call failed");
    await shows(/It failed in printer print: out of paper/, ".details");
  },
);
