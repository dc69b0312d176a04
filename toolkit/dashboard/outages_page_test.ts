/** The page behind nginx, while `muon web` and a node stand still, end and start again. */
// test: once
// test: very heavy
// test: posix
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { after, before, describe, test } from "node:test";
import { connect } from "../../mod.ts";
import { openDashboard } from "../../tests/support/dashboard.ts";
import { startNginx } from "../../tests/support/nginx.ts";
import { spawnOn } from "../../tests/support/processes.ts";
import { without } from "../../tools/programs.ts";
import { freePorts } from "../../tools/servers/server.ts";

const TOKEN = "a+token/with+signs==";

describe("the page behind a proxy", { skip: without("chromium", "nginx") }, () => {
  const opened = new AsyncDisposableStack();
  let dashboard, mesh, web, node, startWeb, url;
  const log = (message) => mesh.call("diary", "Diary.Write", message);
  const messages = async () => (await dashboard.texts(".log td:last-child")).join(" ").match(/entry \d/g);

  before(async () => {
    const folder = await mkdtemp(join(tmpdir(), "muon-outages-"));
    opened.defer(() => rm(folder, { recursive: true, force: true }));
    const [port, proxyPort] = await freePorts(2);
    const options = { registry: "file", registryAddress: join(folder, "nodes"), broker: "memory" };
    const env = {
      MUON_REGISTRY: "file",
      MUON_REGISTRY_ADDRESS: options.registryAddress,
      MUON_BROKER: "memory",
    };
    startWeb = async () => {
      const args = ["web", "--web_address", `127.0.0.1:${port}`, "--web_token", TOKEN];
      web = opened.use(spawnOn("bun", "toolkit/cli/muon.ts", { args, env }));
      await web.ready(/http:/);
    };
    node = opened.use(spawnOn("bun", "tests/fixtures/diary.ts", { env }));
    await Promise.all([startWeb(), node.ready(/started/)]);
    mesh = opened.use(await connect(options));
    const location = `location /muon/ { proxy_pass http://127.0.0.1:${port}/; }`;
    opened.use(await startNginx(folder, `server { listen 127.0.0.1:${proxyPort}; ${location} }`));
    url = `http://127.0.0.1:${proxyPort}/muon/`;
    dashboard = opened.use(await openDashboard(url));
  });
  after(() => opened.disposeAsync());

  test("refuses a wrong token with a message, signs out, and takes a link with a plus", async () => {
    const { page, shows, click } = dashboard;
    await page.keyboard.type("hunter2\n");
    await shows(/That token is wrong/, "body");
    assert.doesNotMatch(page.url(), /hunter2/);
    await page.type("input", `${TOKEN}\n`);
    await click("Sign out");
    await page.waitForSelector("input[name=token]");
    await page.goto(`${url}?token=${TOKEN}`);
    await shows(/1 service on 1 node/);
    await page.goto(`${url}?token=${TOKEN}`);
    assert.equal(page.url(), url);
  });

  test("shows each line once after a node has stood still", async () => {
    const { open, shows } = dashboard;
    await log("entry 1");
    await open("/logs");
    await shows(/entry 1/);
    await open("/services/diary");
    process.kill(node.pid, "SIGSTOP");
    await shows(/does not respond/).finally(() => process.kill(node.pid, "SIGCONT"));
    await log("entry 2");
    await open("/logs");
    await shows(/entry 2/);
    assert.deepEqual(await messages(), ["entry 2", "entry 1"]);
  });

  test("shows the beginning of a slow stream, in the form and in the console", async () => {
    const { open, shows, click, page } = dashboard;
    await open("/services/diary/follow");
    await shows(/Call follow/);
    await click("Call");
    await shows(/so far[^]*first page/, ".response");
    await open("/console");
    await page.waitForSelector(".console input:focus");
    await page.keyboard.type("list --watch\n");
    await shows(/^running[^]*diary/, ".response b, .values");
    await open("/logs");
  });

  test("says that it is stale while muon web stands still", async () => {
    process.kill(web.pid, "SIGSTOP");
    await dashboard.shows(/Stale since/, ".notice").finally(() => process.kill(web.pid, "SIGCONT"));
    await dashboard.shows(/^live/, ".live");
  });

  test("claims nothing during the proxy's 502, and then recovers with each line once", async () => {
    const { open, shows, page, texts } = dashboard;
    process.kill(web.pid, "SIGKILL");
    await shows(/Stale since .*: muon web does not respond/, ".notice");
    await open("/events");
    await shows(/Dead letters\s+muon web does not respond/);
    assert.doesNotMatch((await texts("main"))[0], /None/);
    await open("/console");
    await page.waitForSelector(".console input:focus");
    await page.keyboard.type("list\n");
    await shows(/^muon web does not respond$/, ".values");
    await open("/logs");
    await startWeb();
    await log("entry 3");
    await shows(/entry 3/);
    assert.deepEqual(await messages(), ["entry 3", "entry 2", "entry 1"]);
    await shows(/^live/, ".live");
  });

  test("shows a crashed service in red, also after a reload, and leads to its log", async () => {
    const { open, shows, click, page } = dashboard;
    await open("/");
    process.kill(node.pid, "SIGKILL");
    await shows(/diary\s+has no node/, ".box.broken");
    await page.reload();
    await shows(/diary\s+has no node/, ".box.broken");
    await shows(/1 service gone/, ".signals .broken");
    await open("/services");
    await shows(/^diary\s.*has no node[\s–]*$/s, "tr.outage");
    await open("/");
    await click("Show its log");
    await shows(/diary has no node[^]*has lost this node\. Its last lines may be missing[^]*entry 3/);
  });
});
