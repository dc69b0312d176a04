/**
 * One class, one `web.ts` and one page pass the same visit in Chromium at each door, with the built package. The
 * commands and settings are those of the guides. So does the page with the client of the last release.
 */
// test: once
// test: posix
import assert from "node:assert/strict";
import { cp, mkdir, readFile, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import type { Page } from "puppeteer-core";
import { without } from "../../tools/programs.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { freePorts } from "../../tools/servers/server.ts";
import { SERVER_CERT, SERVER_KEY } from "../fixtures/tls.ts";
import { launchChromium } from "../support/chromium.ts";
import { startNginx } from "../support/nginx.ts";
import { blockWith, Project } from "../support/project.ts";
import { LAST_RELEASE } from "../../tools/releases.ts";
import { release } from "../support/releases.ts";
import { assertStaticSite, writeStaticSite } from "../support/suites/static_site.ts";
import { offline } from "../support/wrangler.ts";

const GUIDE = "docs/guides/web_application.md";
const OLD = release(LAST_RELEASE);
const IN_CHROMIUM = { skip: without("chromium") || OLD.skip, timeout: 300_000 };
const TO_LOOPBACK = [
  "--host-resolver-rules=MAP *.test 127.0.0.1",
  "--no-proxy-server",
  "--ignore-certificate-errors",
];

async function buildSite(project: Project, { isNative = false } = {}): Promise<void> {
  await cp(join(ROOT, "tests/fixtures/album"), project.folder, { recursive: true });
  if (isNative) {
    const site = await readFile(join(project.folder, "web.ts"), "utf8");
    await project.write("web.ts", site.replace("defineWeb({", '$& server: "native",'));
  }
  await project.link(["jose", "zod", "vite", "tsx"]);
  await writeStaticSite(join(project.folder, "www"));
  await project.sh("node node_modules/vite/bin/vite.js build --outDir www --no-emptyOutDir");
  await mkdir(join(project.folder, "old"));
  await project.write(
    "old/index.html",
    (await readFile(join(project.folder, "index.html"), "utf8"))
      .replaceAll(/^.*createSocketClient.*$/gm, "")
      .replace("@muon/muon/browser", join(OLD.folder, "web/client/mod.ts")),
  );
  await project.sh("node node_modules/vite/bin/vite.js build old --base /old/ --outDir ../www/old");
}

async function until(page: Page, condition: string): Promise<void> {
  await page.waitForFunction(condition).catch(async () =>
    assert.fail(`Never true: ${condition}\n${await page.evaluate("document.body.innerText")}`)
  );
}

function shows(page: Page, id: string, text: string): Promise<void> {
  return until(page, `document.getElementById("${id}").textContent === "${text}"`);
}

async function logIn(page: Page, code: string): Promise<void> {
  await page.locator("#login input").fill(code);
  await page.click("#login button");
}

/** Uploads a photo. The page learns of the photo only from its stream, and then downloads and decodes it. */
async function upload(page: Page, project: Project, name: string): Promise<void> {
  await page.screenshot({ path: join(project.parent, name), clip: { x: 0, y: 0, width: 120, height: 60 } });
  await (await page.$("#upload input")).uploadFile(join(project.parent, name));
  await page.click("#upload button");
  await until(page, `document.getElementById("${name}")?.naturalWidth > 0`);
}

/** Sends each line after the reply to the line before. Returns the replies, and the code of the close. */
function talk(page: Page, path: string, lines: string[] = []): Promise<unknown> {
  return page.evaluate(
    (path, lines) =>
      new Promise((resolve) => {
        const replies = [];
        const socket = new WebSocket(path);
        const next = () => socket.send(lines.length > 0 ? JSON.stringify(lines.shift()) : "");
        socket.onopen = next;
        socket.onmessage = ({ data }) => {
          const reply = JSON.parse(data);
          replies.push(reply.error?.status ?? reply);
          next();
        };
        socket.onclose = ({ code }) => resolve({ replies, code });
      }),
    path,
    lines,
  );
}

async function assertMiddlewareGuards(page: Page): Promise<void> {
  const report = (token: string) =>
    page.evaluate(
      `Array.fromAsync(album.report(undefined, { metadata: { authorization: "Bearer ${token}" } }))
      .catch((error) => error.status)`,
    );
  assert.deepEqual(await report("staff"), ["for the staff"]);
  assert.equal(await report("guest"), "unauthenticated");
  assert.equal(await page.evaluate(`fetch("/admin/report").then(({ status }) => status)`), 401);
  assert.deepEqual(await talk(page, "/admin/report"), { replies: [], code: 1006 });
}

/** Checks that the page's one `EventSource` is interrupted, and then delivers again. */
async function assertStreamSurvives(page: Page, project: Project, interrupt: () => Promise<unknown>) {
  const before = await page.evaluate("interruptions");
  await interrupt();
  await until(page, `interruptions > ${before}`);
  await until(page, "album.me().then(() => true, () => false)");
  await upload(page, project, `${crypto.randomUUID()}.png`);
}

/** Returns the request with which the page calls `me`, and checks that a download arrives as bytes. */
async function requestForMe(page: Page): Promise<string> {
  const [request] = await Promise.all([
    page.waitForRequest((one) => one.url().endsWith("/me")),
    page.evaluate("album.me()"),
  ]);
  assert.ok(
    await page.evaluate(`album.photo({ name: "first.png" }).then(({ data }) => data instanceof Uint8Array)`),
  );
  return `${request.method()} ${new URL(request.url()).pathname}`;
}

async function assertOldPageWorks(page: Page, url: string): Promise<void> {
  await page.goto(`${url}/old/`);
  await logIn(page, "k3Jd9xQ2");
  await shows(page, "status", "ada, a member since 2020, at /old/");
  assert.equal(await requestForMe(page), "GET /me");
  await assertMiddlewareGuards(page);
}

async function visit(url: string, project: Project, interruptions: (() => Promise<unknown>)[] = []) {
  await using stack = new AsyncDisposableStack();
  const browser = stack.adopt(await launchChromium(TO_LOOPBACK), (opened) => opened.close());
  const page = await browser.newPage();

  const home = await page.goto(url);
  assert.equal(home.headers()["x-frame-options"], "SAMEORIGIN", "the middleware covers files");
  await shows(page, "status", "unauthenticated");
  await logIn(page, "wrong");
  await shows(page, "status", "This code is not known");
  await logIn(page, "k3Jd9xQ2");
  await shows(page, "status", "ada, a member since 2020, at /");
  assert.equal(await page.evaluate("document.cookie"), "");

  await shows(page, "stream", "open");
  await upload(page, project, "first.png");
  assert.equal(await page.evaluate("interruptions"), 0);
  const typedTalk =
    `{ const chat = sockets.chat("Hello"); chat.send("~"); chat.end(); Array.fromAsync(chat) }`;
  assert.deepEqual(await page.evaluate(typedTalk), ["ada (en): Hello", "ada (en): ~"]);
  assert.equal(
    await page.evaluate("Array.fromAsync(sockets.report()).catch(({ status }) => status)"),
    "unauthenticated",
  );
  assert.deepEqual(await talk(page, "/rooms/chat?lang=de", ["Hallo", "Tschüss"]), {
    replies: ["ada (de): Hallo", "ada (de): Tschüss"],
    code: 1000,
  });
  await assertMiddlewareGuards(page);
  assert.equal(await requestForMe(page), "GET /me");

  // The next page opens its stream with a token that expires soon.
  await page.evaluate("album.renew(10_000)");
  await page.goto(`${url}/years/2020`);
  await shows(page, "status", "ada, a member since 2020, at /years/2020");
  await until(page, "document.images.length === 1");
  for (const interrupt of [() => page.evaluate("album.renew(600_000)"), ...interruptions]) {
    await assertStreamSurvives(page, project, interrupt);
  }

  const cookie = (await browser.cookies()).find(({ name }) => name === "__Host-muon-token");
  await page.click("#logout");
  await shows(page, "status", "Goodbye");
  await shows(page, "stream", "closed");
  await browser.setCookie(cookie);
  await page.reload();
  await shows(page, "status", "unauthenticated");
  assert.deepEqual((await talk(page, "/rooms/chat", ["Hello"])).replies, ["unauthenticated"]);
  await assertOldPageWorks(page, url);
}

for (const isNative of [false, true]) {
  test(`as one binary that contains the page${isNative ? ", on Bun.serve" : ""}`, IN_CHROMIUM, async () => {
    await using project = await Project.of("greeter");
    await buildSite(project, { isNative });
    await project.sh((await blockWith("docs/guides/single_file.md", "--asset")).split("\n")[0]);
    await rename(join(project.folder, "site"), join(project.parent, "site"));
    await rm(project.folder, { recursive: true });
    const [port] = await freePorts();
    await using site = project.start(`./site --public_address 127.0.0.1:${port}`, { cwd: project.parent });
    await site.ready(/muon: album/);

    await visit(`http://localhost:${port}`, project);
    await assertStaticSite(`http://127.0.0.1:${port}`);
  });
}

for (const [host, command] of [["Node", "node"], ["Deno.serve", "deno run -A"]]) {
  test(`behind muon api on ${host} and nginx, through a deployment and a crash`, {
    ...IN_CHROMIUM,
    skip: without("chromium", "nginx") || OLD.skip,
  }, async () => {
    await using project = await Project.of("greeter");
    await buildSite(project, { isNative: host !== "Node" });
    await using stack = new AsyncDisposableStack();
    const startNode = async () => {
      const node = stack.use(project.start("node --import tsx main.ts"));
      await node.ready(/muon: album/);
      return node;
    };
    let node = await startNode();
    const gateway = (await blockWith(GUIDE, "muon api")).trim()
      .replace("npx muon", `${command} node_modules/@muon/muon/dist/bin/muon.mjs`);
    const api = stack.use(project.start(`${gateway} --api_address 127.0.0.1:0`));
    const [, address] = await api.ready(/muon api on http:\/\/(\S+)\n/);
    const [port] = await freePorts();
    await project.write("tls.pem", `${SERVER_CERT}\n${SERVER_KEY}`);
    const server = `server {
    listen 127.0.0.1:${port} ssl; ssl_certificate tls.pem; ssl_certificate_key tls.pem;
    ${(await blockWith("docs/guides/public_api.md", "proxy_pass")).replace("127.0.0.1:8080", address)}
  }`;
    stack.use(await startNginx(project.folder, server));

    const deploy = async () => {
      const old = node;
      node = await startNode();
      assert.equal(await old.stop("SIGTERM"), 0);
    };
    const crash = async () => {
      await node.stop("SIGKILL");
      node = await startNode();
    };
    await visit(`https://album.test:${port}`, project, [deploy, crash]);
    await assertStaticSite(`http://${address}`);
  });
}

test("on workerd, with the Worker's assets", IN_CHROMIUM, async () => {
  await using project = await Project.of("greeter");
  await project.sh("npm install wrangler@4");
  await buildSite(project);
  await project.write(
    "wrangler.jsonc",
    `{
      "name": "album",
      "main": "worker.ts",
      "compatibility_date": "2026-07-01",
      "compatibility_flags": ["nodejs_compat"],
      "vars": { "MUON_AUTH_EXPIRED_STREAMS": "end" },
      "durable_objects": { "bindings": [{ "name": "MUON", "class_name": "MuonObject" }] },
      "migrations": [{ "tag": "muon", "new_sqlite_classes": ["MuonObject"] }],
      ${await blockWith("docs/guides/cloudflare.md", '"assets"')}
    }`,
  );
  await using stack = new AsyncDisposableStack();
  const dev =
    "node_modules/.bin/wrangler dev --ip 127.0.0.1 --port 0 --inspector-ip 127.0.0.1 --inspector-port 0";
  // If wrangler is killed, its processes stay.
  const wrangler = stack.adopt(project.start(dev, { env: offline(project) }), (started) => started.stop());
  const [, url] = await wrangler.ready(/Ready on (http:\S+)/);

  await visit(url, project);
  await assertStaticSite(url);
});

test("on deno serve", IN_CHROMIUM, async () => {
  await using project = await Project.of("greeter");
  await buildSite(project);
  const env = {
    MUON_AUTH_EXPIRED_STREAMS: "end",
    MUON_KV: "deno:./kv.db",
    MUON_REGISTRY: "denokv:./kv.db",
    DENO_NO_UPDATE_CHECK: "1",
  };
  await using server = project.start(
    "deno serve -A --unstable-kv --unstable-cron --host 127.0.0.1 --port 0 deno.ts",
    { env },
  );
  const [, url] = await server.ready(/Listening on (http:\S+)\//);

  await visit(url, project);
  await assertStaticSite(url);
});
