/** The page of `muon dev` in a real browser, from its sign-in until access ends. */
// test: once
// test: very heavy
// test: posix
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { runMuon } from "../../tests/support/command.ts";
import { openDashboard } from "../../tests/support/dashboard.ts";
import { spawnOn } from "../../tests/support/processes.ts";
import { without } from "../../tools/programs.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { freePorts } from "../../tools/servers/server.ts";

const [TOKEN, NEXT_TOKEN] = ["the-first-token-of-16", "the-second-token-of-16"];
const DIARY = join(ROOT, "tests/fixtures/diary.ts");
const folder = await mkdtemp(join(tmpdir(), "muon-dev-page-"));
after(() => rm(folder, { recursive: true, force: true }));

async function startDev(runtime, { port, token }) {
  const flags = `--web_address 127.0.0.1:${port} --api_address 127.0.0.1:0 --broker memory`;
  const dev = spawnOn(runtime, "toolkit/cli/muon.ts", {
    args: ["dev", DIARY, ...flags.split(" "), "--registry_address", join(folder, runtime)],
    env: { MUON_WEB_TOKEN: token },
  });
  // Interrupt it, because it cannot end its services if it is killed.
  const stop = () => dev.stop("SIGINT");
  await dev.ready(/^api /m).catch(async (error) => {
    await stop();
    throw error;
  });
  return { [Symbol.asyncDispose]: stop };
}

for (const runtime of ["bun", "node"]) {
  test(`muon dev on ${runtime} serves its page to all tabs, until a sign-out or another token`, {
    skip: without("chromium"),
  }, async () => {
    const [port] = await freePorts(1);
    const url = `http://127.0.0.1:${port}/`;
    await using dev = await startDev(runtime, { port, token: TOKEN });
    await using dashboard = await openDashboard(`${url}?token=${TOKEN}#/services/diary/write`);
    const { page, open, shows, click } = dashboard;
    await shows(/Call write/);
    await open("/console");
    await page.waitForSelector(".console input:focus");
    await page.keyboard.type("logs diary --follow\n");
    await shows(/^running/, ".response b");

    const otherTab = await page.browser().newPage();
    await otherTab.goto(`${url}#/services/diary/follow`);
    await otherTab.locator("xpath///button[normalize-space(.)='Call']").click();
    await otherTab.locator("::-p-text(first page)").wait();
    await page.bringToFront();
    await click("Sign out");
    // The other tab is hidden, so it polls nothing, and all its streams began with a valid cookie.
    for (const tab of [page, otherTab]) {
      await tab.waitForFunction(() => document.querySelector("input[name=token]"), { polling: 100 });
    }
    await otherTab.close();

    await page.type("input", `${TOKEN}\n`);
    await shows(/^Console$/, "h1");
    await open("/calls");
    await shows(/diary\s+follow/);

    await dev[Symbol.asyncDispose]();
    await using _next = await startDev(runtime, { port, token: NEXT_TOKEN });
    await shows(/Sign in/, "body");
    await page.type("input", `${NEXT_TOKEN}\n`);
    await shows(/^live/, ".live");

    await page.browser().deleteCookie(...await page.browser().cookies());
    await shows(/Sign in/, "body");
  });
}

test("muon dev refuses a short token before it starts a service", async () => {
  const output = await runMuon(`dev ${DIARY} --registry memory`, { env: { MUON_WEB_TOKEN: "short" } });
  assert.match(output, /MUON_WEB_TOKEN must have at least 16 characters\n.*export MUON_WEB_TOKEN=/);
});
