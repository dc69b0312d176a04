/** `examples/conduit` with the packed package: its API and its page, in the three ways that it runs. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { readFile, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { without } from "../../../tools/programs.ts";
import { ROOT } from "../../../tools/runtimes.ts";
import { launchChromium } from "../../support/chromium.ts";
import { builtPackage } from "../../support/package.ts";
import { Project } from "../../support/project.ts";

const LONG = { timeout: 600_000 };
const LOCAL_URL = /http:\/\/127\.0\.0\.1:\d+/;
const manifest = await readFile(join(ROOT, "examples", "conduit", "package.json"), "utf8");

describe("examples/conduit", { skip: without("chromium") }, () => {
  let project: Project;
  before(async () => {
    project = await Project.of("conduit");
    await project.write("package.json", manifest);
    await project.sh(`npm install "${(await builtPackage()).tarball}"`);
  }, LONG);
  after(() => project?.[Symbol.asyncDispose](), LONG);

  /** Starts a script without npm, which would not pass the signal to stop on. */
  function startScript(name, flags, env = {}) {
    const command = `node_modules/.bin/${JSON.parse(manifest).scripts[name]} ${flags}`;
    return project.start(command, { env: { NO_COLOR: "1", ...env } });
  }

  function removeBuiltPage() {
    return rm(join(project.folder, "apps", "gateway", "public"), { recursive: true, force: true });
  }

  async function assertApiWorks(url) {
    const output = await project.sh("npx tsx --test api.test.ts", { env: { CONDUIT_URL: url } });
    assert.match(output, /pass [1-9]/);
  }

  test("its types hold, and its tests pass", LONG, async () => {
    assert.match(await project.sh("npm run check\nnpm test"), /only the author deletes an article/);
  });

  test("under muon dev and Vite, before the page is built", LONG, async () => {
    await removeBuiltPage();
    const dev = startScript("dev", "--api_address 127.0.0.1:0 --web_address 127.0.0.1:0");
    // Disposing would kill the command, and leave its services running.
    await using _ = { [Symbol.asyncDispose]: () => dev.stop() };
    const [, api] = await dev.ready(/api +(http:\S+)/);
    await assertApiWorks(api);
    await using vite = startScript("dev:page", "--port 0", { CONDUIT_URL: api });
    const [url] = await vite.ready(LOCAL_URL);
    await assertPageWorks(url, "ada");
  });

  test("as separate processes behind muon api", LONG, async () => {
    await project.sh("npm run build:page");
    await using services = new AsyncDisposableStack();
    for (const name of ["users", "articles", "comments", "notifications"]) {
      await services.use(project.start(`node --import tsx services/${name}/main.ts`)).ready(/muon: /);
    }
    await using gateway = startScript("gateway", "--api_address 127.0.0.1:0");
    const [url] = await gateway.ready(LOCAL_URL);
    await assertApiWorks(url);
    await assertPageWorks(url, "bob");
  });

  async function assertBinaryWorks(username) {
    await project.sh("npm run build:page\nnpm run build:binary");
    await removeBuiltPage();
    await rename(join(project.folder, "dist", "conduit"), join(project.parent, "conduit"));
    await using binary = project.start("./conduit --public_address 127.0.0.1:0 --log_format json", {
      cwd: project.parent,
    });
    const [, address] = await binary.ready(/"public":"([^"]+)"/);
    await assertApiWorks(`http://${address}`);
    await assertPageWorks(`http://${address}`, username);
  }

  test("as one binary that contains the page", LONG, () => assertBinaryWorks("eve"));

  test("as such a binary with muon's own server", LONG, async () => {
    const source = await readFile(join(project.folder, "apps/gateway/api.ts"), "utf8");
    const [option] = /server: "native".*/.exec(source);
    await project.write("apps/gateway/api.ts", source.replace(option, ""));
    await assertBinaryWorks("fay");
  });
});

/** Signs up, publishes and likes. Then signs up under the same name, which gets a declared error. */
async function assertPageWorks(url, username) {
  await using browser = await launchChromium();
  const page = await browser.newPage();
  const errors = [];
  page.on("pageerror", (error) => errors.push(error));
  const shows = (text) => page.waitForFunction(`document.body.innerText.includes("${text}")`);
  async function submit(fields) {
    for (const [name, text] of Object.entries(fields)) await page.locator(`[name=${name}]`).fill(text);
    await page.locator("form button").click();
  }

  await page.goto(url);
  await submit({ username, email: `${username}@example.com`, password: "12345678" });
  await shows(`Hello ${username}`);
  await submit({ title: "Tea", description: "How to brew", body: "Boil water" });
  await shows(`How to brew, by ${username}`);
  await page.locator("article button").click();
  await page.waitForFunction(`document.querySelector("article button").innerText === "Like (1)"`);

  await page.evaluate("sessionStorage.clear()");
  await page.reload();
  await submit({ username, email: "other@example.com", password: "12345678" });
  await shows("This username is taken");
  assert.deepEqual(errors, []);
}
