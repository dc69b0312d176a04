/** The application of docs/guides/web_application.md, with the built package, in Chromium. */
// test: once
// test: installs
// test: posix
// test: very heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Browser, Page } from "puppeteer-core";
import { ownSystem } from "../support/own_adapter.ts";
import { without } from "../../tools/programs.ts";
import { freePorts } from "../../tools/servers/server.ts";
import { launchChromium } from "../support/chromium.ts";
import { blockWith, Project } from "../support/project.ts";

const block = (text: string) => blockWith("docs/guides/web_application.md", text);

async function shows(page: Page, text: string): Promise<void> {
  await page.waitForFunction(`document.querySelector("#status").textContent === ${JSON.stringify(text)}`);
}

async function logIn(page: Page, code: string): Promise<void> {
  await page.locator("input").fill(code);
  await page.click("#login button");
}

function firstMessage(page: Page, url: string): Promise<unknown> {
  return page.evaluate(`new Promise((resolve) => {
    const socket = new WebSocket("${url.replace("http", "ws")}/notes/list");
    socket.onopen = () => socket.send("");
    socket.onmessage = ({ data }) => resolve(JSON.parse(data));
    socket.onerror = () => resolve("refused");
  })`);
}

const MUON = "node node_modules/@muon/muon/dist/bin/muon.mjs";
const VITE = "node node_modules/vite/bin/vite.js";

test("a user logs in and out, and no other page can use the cookie", {
  skip: without("chromium"),
}, async () => {
  await using project = await Project.of("greeter");
  await project.link(["jose", "zod", "vite"]);
  for (const file of ["contract.ts", "notes.ts", "page.js", "web.ts", "server.ts"]) {
    await project.write(file, await block(`// ${file}`));
  }
  await project.write("index.html", await block("<title>"));
  await project.sh((await block("vite build")).split("\n")[0].replace("npx vite", VITE));
  await using stack = new AsyncDisposableStack();
  const chromium = stack.adopt(await launchChromium(), (opened) => opened.close());
  const [ownPort, vitePort, apiPort] = await freePorts(3);
  await using service = project.start(`bun server.ts --public_address 127.0.0.1:${ownPort}`);
  await service.ready(/muon: notes/);
  await visit(chromium, `http://localhost:${ownPort}`);

  await project.write("vite.config.js", (await block("// vite.config.js")).replace("8080", String(ownPort)));
  await using vite = project.start(`${VITE} --host 127.0.0.1 --port ${vitePort}`);
  await vite.ready(/Local:/);
  await visit(chromium, `http://localhost:${vitePort}`);

  await using api = project.start(
    `${MUON} api --api_web web.ts --api_auth auth:,none --api_address 127.0.0.1:${apiPort}`,
  );
  await api.ready(/muon api on/);
  await visit(chromium, `http://localhost:${apiPort}`);
});

test("Vite scans a project's own copy of muon without the optional packages", async () => {
  await using project = await Project.of("greeter");
  await project.link(["vite"]);
  await project.sh(
    "mkdir vendor && mv node_modules/@muon/muon vendor && ln -s ../../vendor/muon node_modules/@muon/muon",
  );
  await project.write("index.html", '<script type="module" src="/page.js"></script>');
  await project.write("page.js", 'import * as muon from "@muon/muon"; console.log(muon);');
  assert.doesNotMatch(await project.sh(`${VITE} optimize 2>&1`), /could not be resolved/);
});

async function visit(chromium: Browser, url: string): Promise<void> {
  const browser = await chromium.createBrowserContext();
  const page = await browser.newPage();
  const greeting = "Hello ada. The first note of ada";

  await page.goto(url);
  await shows(page, "Please log in");
  await logIn(page, "wrong");
  await shows(page, "This code is not known");
  await logIn(page, "k3Jd9xQ2");
  await shows(page, greeting);
  assert.equal(await page.evaluate("document.cookie"), "");
  assert.equal(await firstMessage(page, url), "The first note of ada");

  // Another port is the same site, so the browser does send the cookie from there.
  await using other = await ownSystem().platform.serve({});
  const html =
    `<a href="${url}/me">me</a><form method="post" action="${url}/notes/logout"><button>out</button></form>`;
  other.mount({
    name: "other",
    matches: () => true,
    fetch: () => new Response(html, { headers: { "content-type": "text/html" } }),
  });
  for (const [element, status] of [["a", 401], ["button", 403]] as const) {
    await page.goto(`http://${other.addresses[0]!.replace("127.0.0.1", "localhost")}`);
    assert.equal(await firstMessage(page, url), "refused");
    const [response] = await Promise.all([page.waitForNavigation(), page.click(element)]);
    assert.equal(response!.status(), status);
  }

  await page.goto(`${url}/a/path/of/the/page`);
  await shows(page, greeting);
  const [cookie] = await browser.cookies();
  await page.click("#logout");
  await shows(page, "Please log in");
  assert.deepEqual(await browser.cookies(), []);

  await browser.setCookie(cookie!);
  await page.reload();
  await shows(page, "Please log in");
  await logIn(page, "k3Jd9xQ2");
  await shows(page, greeting);
}
