/** The application of docs/guides/web_application.md, with the built package, in Chromium. */
// test: once
// test: installs
// test: posix
import assert from "node:assert/strict";
import { mkdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import type { Page } from "puppeteer-core";
import { ownSystem } from "../testing/conformance/own_adapter.ts";
import { without } from "../tools/programs.ts";
import { launchChromium } from "./support/chromium.ts";
import { blockWith, Project } from "./support/project.ts";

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

test("a user logs in and out, and no other page can use the cookie", {
  skip: without("chromium"),
  timeout: 180_000,
}, async () => {
  await using project = await Project.of("greeter");
  await project.link(["jose", "zod"]);
  await mkdir(join(project.folder, "public"));
  await project.write("notes.ts", await block("// notes.ts"));
  await project.write("page.js", await block("// page.js"));
  await project.write("public/index.html", await block("<title>"));
  const [bundle, serve] = (await block("--api_static")).split("\n");
  await project.sh(bundle!.replace("npx ", ""));
  await using service = project.start("bun notes.ts");
  await service.ready(/muon: notes/);
  const home = join(project.folder, "node_modules/@muon/muon");
  const { bin } = JSON.parse(await readFile(join(home, "package.json"), "utf8"));
  await using api = project.start(
    `${
      serve!.replace("muon", `node ${join(home, bin.muon)}`)
    } --api_address 127.0.0.1:0 --api_static_fallback index.html`,
  );
  await api.ready(/muon api on http:\S+\n/);
  const url = /http:\S+/.exec(api.stdout)![0].replace("127.0.0.1", "localhost");
  await using stack = new AsyncDisposableStack();
  const browser = stack.adopt(await launchChromium(), (opened) => opened.close());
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
});
