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
import { snippetsOf } from "../../tests/support/snippets.ts";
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
const DIAGRAM = `sequenceDiagram
  Client->>Registry: find the greeter
  Registry-->>Client: its addresses
  Client->>Greeter: hello {{ name }} & "more"
  Greeter-->>Client: Hello John`;
/** For each query, a page that must be among the first four results. */
const SEARCHES = {
  retry: "guides/retries_and_timeouts",
  retrying: "guides/retries_and_timeouts",
  timeout: "guides/retries_and_timeouts",
  workflow: "guides/workflows",
  cache: "guides/idempotency_keys",
  caching: "guides/idempotency_keys",
  login: "guides/login",
  deploy: "index",
  test: "guides/testing",
  kafka: "reference/servers/kafka",
  lock: "guides/locks",
  "load balancer": "guides/load_balancing",
  // An unfinished word, and one with a typing error.
  kuberne: "guides/kubernetes",
  workfows: "guides/workflows",
};

/** For each query, the end of the address of the first result. */
const EXACT_SEARCHES = {
  run: "api/muon/functions/run.html",
  event: "/event.html",
  limit: "/limit.html",
  workflows: "/workflows.html",
  Registry: "/Registry.html",
  "getting started": "docs/start.html",
  "Brokers that store events": "docs/reference/brokers.html#brokers-that-store-events",
  "nodes that fail": "docs/guides/load_balancing.html#nodes-that-fail",
  waitUntil: "api/muon/interfaces/Context.html#waituntil",
  "ctx.signal": "api/muon/interfaces/Context.html#signal",
  idempotencyKey: "api/muon/interfaces/CallOptions.html#idempotencykey",
  "how do I retry a failed call": "docs/guides/retries_and_timeouts.html",
  "how do I log in a user": "docs/guides/login.html",
  "how do I test a service": "docs/guides/testing.html",
  "How can I run a job every night?": "docs/guides/scheduled_jobs.html",
  "how do I shut down gracefully": "docs/guides/start_and_stop.html",
};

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
    await writeFile(join(copy, "docs", "diagram.md"), `# Diagram\n\n\`\`\`mermaid\n${DIAGRAM}\n\`\`\`\n`);
    const diagrams = `\`\`\`mermaid\n${DIAGRAM}\n\`\`\`\n\n`.repeat(2);
    await writeFile(
      join(copy, "docs", "diagrams.md"),
      `# Diagrams\n\n${diagrams}## Wombat\n\n${"Text.\n\n".repeat(60)}`,
    );
    await writeFile(join(copy, "docs", "wrong_diagram.md"), "# Wrong\n\n```mermaid\nno diagram\n```\n");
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
      await using tab = await open("docs/", viewport);
      if (viewport === PHONE) {
        await tab.page.locator(".VPLocalNav .menu").click();
      }
      await tab.page.locator(".VPSidebar a[href$='/docs/start.html']")
        .click();
      await tab.page.waitForSelector("h1#start");
      assert.equal(tab.page.url(), `${site}docs/start.html`);
    });
  }

  test("shows the README's service and client on the first screen", async () => {
    const snippets = snippetsOf(await readFile(join(copy, "README.md"), "utf8"));
    const expected = ["main.ts", "client.ts"].map((name) =>
      snippets.find(({ file }) => file === name).code.trim()
    );
    for (const viewport of [LAPTOP, PHONE]) {
      await using tab = await open("", viewport);
      const blocks = await tab.page.$$eval(".vp-doc pre", (all) =>
        all.map((block) => ({
          code: block.textContent,
          top: block.getBoundingClientRect().top,
          bottom: block.getBoundingClientRect().bottom,
          scrolls: block.scrollWidth > block.clientWidth,
        })));
      // A phone is too small for all lines.
      const visible = blocks.filter(({ top, bottom, scrolls }) =>
        viewport === PHONE ? top < viewport.height - 50 : bottom <= viewport.height && !scrolls
      );
      assert.deepEqual(visible.slice(0, 2).map(({ code }) => code), expected);
    }
  });

  /** Types a query into the open search, and returns the addresses of the results. */
  async function search(page: Page, query: string): Promise<string[]> {
    await page.locator("#localsearch-input").fill("zzzzzz");
    await page.waitForSelector(".no-results");
    await page.$eval("#localsearch-input", (input: HTMLInputElement) => input.select());
    // Insert the query at once, so that no result is for a part of it.
    await page.keyboard.sendCharacter(query);
    await page.waitForSelector("a.result");
    return await page.$$eval("a.result", (links) => links.map(({ href }) => href));
  }

  test("finds a page by any form of a word", async () => {
    const missed = [];
    await using tab = await open("");
    await tab.page.locator("#local-search button").click();
    for (const [query, page] of Object.entries(SEARCHES)) {
      const found = (await search(tab.page, query)).map((href) => href.split("#")[0]);
      if (!found.slice(0, 4).includes(`${site}docs/${page}.html`.replace("index.html", ""))) {
        missed.push(query);
      }
    }
    assert.deepEqual(missed, []);
  });

  test("puts an exact name or heading first, and the guide that a question asks for", async () => {
    const missed = [];
    await using tab = await open("");
    await tab.page.locator("#local-search button").click();
    for (const [query, end] of Object.entries(EXACT_SEARCHES)) {
      const [first] = await search(tab.page, query);
      const address = end.includes("#") ? first : first.split("#")[0];
      if (!address.endsWith(end) || end.startsWith("/") && !first.startsWith(`${site}api/`)) {
        missed.push(first);
      }
    }
    assert.deepEqual(missed, []);
  });

  test("keeps a heading at the top while the diagrams above it are drawn", async () => {
    const topAfterDrawing = async (page: Page) => {
      await page.waitForFunction(() => document.querySelectorAll("main .diagram svg").length === 2);
      return await page.$eval("#wombat", (heading) => Math.round(heading.getBoundingClientRect().top));
    };
    await using direct = await open("docs/diagrams.html#wombat");
    const tops = [await topAfterDrawing(direct.page)];
    await using tab = await open("docs/start.html");
    // The second time, Mermaid is loaded already.
    for (let visit = 0; visit < 2; visit++) {
      await tab.page.locator("#local-search button").click();
      await search(tab.page, "wombat");
      await tab.page.keyboard.press("Enter");
      tops.push(await topAfterDrawing(tab.page));
      await tab.page.goBack();
      await tab.page.waitForSelector("#wombat", { hidden: true });
    }
    assert.ok(tops.every((top) => top > 64 && top < 150), `${tops}`);
  });

  test("redirects the address of a former page, with its heading", async () => {
    const moves = {
      "guides/tables.html": "guides/key_value_store.html#tables",
      "guides/tables.html#queries": "guides/key_value_store.html#queries",
      "reference/brokers/kafka.html": "reference/servers/kafka.html",
    };
    for (const [from, to] of Object.entries(moves)) {
      await using tab = await open(`docs/${from}`);
      assert.equal(tab.page.url(), `${site}docs/${to}`);
    }
  });

  test("shows each cell of a table on a phone's screen, with the name of its column", async () => {
    for (const path of ["", "docs/guides/errors.html", "docs/project/performance.html", SAMPLES[3]]) {
      await using tab = await open(path, PHONE);
      const cells = await tab.page.$$eval(".vp-doc td:not(:empty)", (all) =>
        all.map((cell) => ({
          text: cell.textContent,
          right: cell.getBoundingClientRect().left + cell.scrollWidth,
          column: cell.closest("table").rows[0].cells[cell.cellIndex].textContent,
          label: getComputedStyle(cell, "::before").content,
        })));
      assert.ok(cells.length > 0, path);
      assert.equal(cells.find(({ right }) => right > PHONE.width), undefined, path);
      assert.equal(cells.find(({ column, label }) => !label.includes(column)), undefined, path);
    }
  });

  test("draws a Mermaid diagram in light and in dark colors", async () => {
    await using tab = await open("docs/diagram.html");
    const actor = await tab.page.waitForSelector("main svg rect.actor");
    assert.match(await tab.page.$eval("main svg", (svg) => svg.textContent), /hello \{\{ name }} & "more"/);
    assert.doesNotMatch(await textOf(tab.page), /sequenceDiagram/);
    const light = await actor.evaluate((box) => getComputedStyle(box).fill);
    await tab.page.locator(".VPNavBarAppearance button").click();
    await tab.page.waitForFunction(
      (light) => getComputedStyle(document.querySelector("main svg rect.actor")).fill !== light,
      {},
      light,
    );
  });

  test("lets a wide diagram scroll on a phone, so that its text stays readable", async () => {
    await using tab = await open("docs/diagram.html", PHONE);
    const svg = await tab.page.waitForSelector("main svg");
    assert.ok((await svg.boundingBox()).width > PHONE.width);
    assert.equal(await tab.page.evaluate("document.documentElement.scrollWidth"), PHONE.width);
  });

  test("shows the source of a wrong diagram, and Mermaid's error", async () => {
    await using tab = await open("docs/wrong_diagram.html");
    await tab.page.waitForSelector("main [role=alert]");
    assert.match(await textOf(tab.page), /No diagram type detected.*\n\nno diagram\n$/);
  });

  test("loads Mermaid only on a page with a diagram", async () => {
    const loadsMermaid = async (path) => {
      await using tab = await open(path);
      const urls = await tab.page.evaluate(() =>
        performance.getEntriesByType("resource").map(({ name }) => name)
      );
      // Look into the scripts, because the bundler names Mermaid's chunks after its files, such as `index.js`.
      const scripts = await Promise.all(
        urls.filter((url) => url.endsWith(".js")).map(async (url) => (await fetch(url)).text()),
      );
      return scripts.some((script) => script.includes("registerExternalDiagrams"));
    };
    assert.equal(await loadsMermaid("docs/start.html"), false);
    assert.equal(await loadsMermaid("docs/diagram.html"), true);
  });

  test("serves the Markdown of each page that llms.txt links", async () => {
    const text = await (await fetch(`${site}llms.txt`)).text();
    const paths = new Set(targetsOf("llms.txt", text).map(({ path }) => path));
    assert.ok(paths.has("docs/reference/cli.md"));
    for (const path of paths) {
      assert.equal(await (await fetch(site + path)).text(), await readFile(join(copy, path), "utf8"), path);
    }
  });

  test("serves a page without its extension, Markdown as text, and a page for a wrong address", async () => {
    for (const [path, full] of [["docs/start", "docs/start.html"], ["docs", "docs/"]]) {
      await using tab = await open(path);
      assert.equal(tab.page.url(), site + full);
    }
    await using text = await browser.newPage();
    await text.goto(`${site}docs/start.md`);
    assert.match(await text.$eval("body", (body) => body.innerText), /^# Start/);
    const missing = await fetch(`${site}docs/gone`);
    assert.equal(missing.status, 404);
    assert.match(await missing.text(), /<title>404/);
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
