/** The task `site` in a fresh copy of the project, and its result in Chromium. */
// test: once
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { appendFile, mkdtemp, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import type { Browser, Page } from "puppeteer-core";
import { type Spawned, spawnOn } from "../../tests/support/processes.ts";
import { launchChromium } from "../../tests/support/chromium.ts";
import { targetsOf } from "../../tests/support/links.ts";
import { copySources } from "../../tests/support/package.ts";
import { without } from "../programs.ts";
import { ROOT } from "../runtimes.ts";

const TEXT = "Vue would take {{ 1 + 1 }}, Array<T>, <b>this</b> and :100: for its own {.syntax}";
const PHONE = { width: 375, height: 740, isMobile: true, hasTouch: true };
const LAPTOP = { width: 1366, height: 768 };
const SAMPLES = [
  "",
  "docs/guides/services.html",
  "docs/project/security.html",
  "api/muon/functions/run.html",
];
const PATIENCE = 900_000;

describe("the site", { skip: without("chromium") }, () => {
  let copy: string;
  let task: Spawned;
  let site: string;
  let browser: Browser;

  const runTask = (...args: string[]): Spawned =>
    spawnOn("deno", join(copy, "tools", "site", "main.ts"), { args, cwd: copy });

  /** Opens a page of the site. At its disposal, it must have had no error, and have asked no other site for anything. */
  async function open(path: string, viewport = LAPTOP): Promise<{ page: Page } & AsyncDisposable> {
    const page = await browser.newPage();
    const problems: string[] = [];
    page.on("pageerror", (error) => problems.push(String(error)));
    page.on("console", (message) => message.type() === "error" && problems.push(message.text()));
    page.on("request", (request) => {
      const url = request.url();
      if (!url.startsWith(site) && !url.startsWith("data:")) {
        problems.push(url);
      }
    });
    await page.setViewport(viewport);
    await page.goto(site + path, { waitUntil: "networkidle0" });
    return {
      page,
      async [Symbol.asyncDispose]() {
        await page.close();
        assert.deepEqual(problems, []);
      },
    };
  }

  const textOf = (page: Page): Promise<string> => page.$eval("main", (main) => main.innerText);

  before(async () => {
    copy = await mkdtemp(join(tmpdir(), "muon-site-"));
    await copySources(copy);
    await symlink(join(ROOT, "node_modules"), join(copy, "node_modules"), "junction");
    await appendFile(
      join(copy, "docs", "start.md"),
      `\n## 9. A \`quokka\`, & more\n\n${TEXT}\n\n\`{{ code }}\`\n`,
    );
    task = runTask("--base=/muon", "--serve");
    site = (await task.ready(/http:\S+/, PATIENCE))[0];
    browser = await launchChromium();
  });

  after(async () => {
    await browser?.close();
    await task?.[Symbol.asyncDispose]();
    await rm(copy, { recursive: true, force: true });
  });

  test("shows as text what Vue or VitePress could take for syntax", async () => {
    await using tab = await open("docs/start.html");
    assert.ok((await textOf(tab.page)).endsWith(`${TEXT}\n\n{{ code }}`), await textOf(tab.page));
  });

  test("has the doc comments, signatures and defaults of the exports", async () => {
    await using connect = await open("api/muon/functions/connect.html");
    assert.match(await textOf(connect.page), /function connect\([^]*Connects a process that calls services/);
    await using options = await open("api/muon/interfaces/CallOptions.html");
    assert.match(await textOf(options.page), /compression\?[^]*?Default: none/);
  });

  for (const [device, viewport] of Object.entries({ phone: PHONE, laptop: LAPTOP })) {
    test(`fits the width of a ${device}`, async () => {
      for (const path of SAMPLES) {
        await using tab = await open(path, viewport);
        assert.equal(await tab.page.evaluate("document.documentElement.scrollWidth"), viewport.width, path);
      }
    });

    test(`finds a section on a ${device}, and opens it at GitHub's anchor`, async () => {
      await using tab = await open("", viewport);
      await tab.page.locator("#local-search button").click();
      await tab.page.locator("#localsearch-input").fill("quokka");
      await tab.page.locator("a.result[href*=quokka]").click();
      await tab.page.waitForSelector("[id='9-a-quokka--more']");
      assert.equal(tab.page.url(), `${site}docs/start.html#9-a-quokka--more`);
    });

    test(`leads to a page through the sidebar on a ${device}`, async () => {
      await using tab = await open("", viewport);
      if (viewport === PHONE) {
        await tab.page.locator(".VPLocalNav .menu").click();
      }
      await tab.page.locator(".VPSidebar a[href$='/docs/start.html']")
        .click();
      await tab.page.waitForSelector("h1#start");
      assert.equal(tab.page.url(), `${site}docs/start.html`);
    });
  }

  test("serves the Markdown of each page that llms.txt links", async () => {
    const text = await (await fetch(`${site}llms.txt`)).text();
    const paths = new Set(targetsOf("llms.txt", text).map(({ path }) => path));
    assert.ok(paths.has("docs/reference/cli.md"));
    for (const path of paths) {
      assert.equal(await (await fetch(site + path)).text(), await readFile(join(copy, path), "utf8"), path);
    }
  });

  test("is not built with a base that is no path", async () => {
    await using refused = runTask("--base=https://example.com/");
    assert.equal(await refused.exited, 1);
    assert.match(refused.stderr, /--base must be a path/);
  });

  test(
    "is not replaced if a link to a page, a heading or a source is dead",
    { timeout: PATIENCE },
    async () => {
      const links =
        "[a](gone.md) [b](start.md#gone) [c](../mod.ts) [d](../CONTRIBUTING.md) [e](start.md#start)";
      await writeFile(join(copy, "docs", "new.md"), `# New\n\n${links}\n`);
      // A short API reference saves minutes.
      const config = await readFile(join(copy, "deno.json"), "utf8");
      await writeFile(
        join(copy, "deno.json"),
        config.replace(/"\.": [^}]*?(?="\.\/conformance\/codec")/, ""),
      );
      await using failed = runTask();
      assert.equal(await failed.exited, 1);
      assert.deepEqual(failed.stderr.match(/(?<=^docs\/new\.html links .*, but ).*/gm), [
        "the site has no docs/gone.html",
        "docs/start.html has no such heading",
        "the site has no mod.ts",
        "the site has no CONTRIBUTING.html",
      ]);
      const built = (page: string): boolean => existsSync(join(copy, "tools", "site", "dist", "docs", page));
      assert.deepEqual({ start: built("start.html"), new: built("new.html") }, { start: true, new: false });
    },
  );
});
