/** `serverSentEvents` and `resumeBy` with the AI SDK, Chromium's `EventSource`, nginx, workerd, and a released gateway. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import * as z from "zod";
import { Method, Service } from "../../mod.ts";
import { without } from "../../tools/programs.ts";
import { currentRuntime } from "../../tools/runtimes.ts";
import { freePorts } from "../../tools/servers/server.ts";
import { createClient } from "../../web/client/mod.ts";
import { Answers, IDS, web } from "../fixtures/answers.ts";
import { chatAt, textOf } from "../support/ai_sdk.ts";
import { launchChromium } from "../support/chromium.ts";
import { apiDoor, publicDoor, siteDoors } from "../support/entry_points.ts";
import { startWorkers } from "../support/miniflare.ts";
import { startNginx } from "../support/nginx.ts";
import { spawnOn } from "../support/processes.ts";
import { release } from "../support/releases.ts";

const LONG = { timeout: 300_000 };
const OLD = release("fca51196");

async function outcomeAt(url, id) {
  const chat = await chatAt(url, { id });
  await chat.sendMessage({ text: "Hello" });
  return [textOf(chat), chat.error?.message ?? chat.status];
}

async function assertChatReads(url) {
  assert.deepEqual(await outcomeAt(url, "1"), ["Hi", "ready"]);
  assert.deepEqual(await outcomeAt(url, "quota"), ["Hi", "no tokens are left"]);
}

test("the AI SDK's chat reads an answer, and the reason of an error, at each door", LONG, async () => {
  await using site = await siteDoors([Answers], web);
  await site.each(({ address }) => assertChatReads(`http://${address}`));
});

test("both options work on workerd", LONG, async () => {
  await using worker = await startWorkers([{ name: "answers", main: "tests/fixtures/answers.ts" }]);
  const url = worker.url.replace(/\/$/, "");
  await assertChatReads(url);
  for (const [at, lastEventId] of IDS.entries()) {
    const rest = createClient("answers", { url, routes: true }).all(undefined, { lastEventId });
    assert.deepEqual((await Array.fromAsync(rest)).map(({ id }) => id), IDS.slice(at + 1));
  }
});

for (const atGateway of [false, true]) {
  const options = { ...LONG, skip: without("chromium") };
  test(
    `an EventSource gets each item once, with a deployment after each ${
      atGateway ? "behind a gateway" : "at a public port"
    }`,
    options,
    async () => {
      await using stack = new AsyncDisposableStack();
      let node = stack.use(await publicDoor([Answers], { web }));
      const { address } = atGateway ? stack.use(await apiDoor(web, "--api_auth none")) : node;
      const page = await stack.adopt(await launchChromium(), (opened) => opened.close()).newPage();
      await page.goto(`http://${address}/openapi.json`);
      await page.evaluate(`
      window.seen = [];
      window.events = new EventSource("/next");
      events.onmessage = ({ data }) => seen.push(JSON.parse(data).id);
      events.addEventListener("end", ({ data }) => seen.push(data));`);
      for (let count = 1; count <= IDS.length; count++) {
        await page.waitForFunction(`seen.length >= ${count}`);
        await node.service.stop();
        node = stack.use(await publicDoor([Answers], { web, publicAddress: node.address }));
      }
      await page.waitForFunction("events.readyState === EventSource.CLOSED");
      assert.deepEqual(await page.evaluate("seen"), [...IDS, "[DONE]"]);
    },
  );
}

test("nginx keeps a silent minute open, also before the method returns its stream", {
  ...LONG,
  skip: without("nginx"),
}, async () => {
  @Service("thinker")
  class Thinker {
    @Method({
      input: z.object({ id: z.string() }),
      output: z.any(),
      kind: "server",
      http: "POST /api/chat",
      serverSentEvents: true,
    })
    async chat({ id }) {
      if (id === "before") await sleep(65_000);
      return (async function* () {
        yield { type: "text-start", id: "t" };
        if (id === "within") await sleep(65_000);
        yield { type: "text-delta", id: "t", delta: "Hi" };
      })();
    }
  }
  await using stack = new AsyncDisposableStack();
  const folder = stack.adopt(
    await mkdtemp(join(tmpdir(), "muon-nginx-")),
    (path) => rm(path, { recursive: true }),
  );
  const doors = [
    stack.use(await publicDoor([Thinker], { web })),
    stack.use(await apiDoor(web, "--api_auth none")),
  ];
  const ports = await freePorts(doors.length);
  const servers = doors.map(({ address }, at) =>
    `server { listen 127.0.0.1:${ports[at]}; location / { proxy_pass http://${address}; } }`
  );
  stack.use(await startNginx(folder, servers.join(" ")));
  const asked = ports.flatMap((port) =>
    ["before", "within"].map((id) => outcomeAt(`http://127.0.0.1:${port}`, id))
  );
  assert.deepEqual(await Promise.all(asked), Array(4).fill(["Hi", "ready"]));
});

test(`a gateway of ${OLD.commit} ignores both options`, { ...LONG, skip: OLD.skip }, async () => {
  const registry = await mkdtemp(join(OLD.folder, "registry-"));
  await using _node = await publicDoor([Answers], { registry: `file:${registry}` });
  await using gateway = spawnOn(currentRuntime(), join(OLD.folder, "toolkit/cli/muon.ts"), {
    args: ["api", "--api_address=127.0.0.1:0", `--registry=file:${registry}`],
    cwd: OLD.folder,
  });
  await gateway.ready(/http:\S+\n/);
  const [url] = /http:\S+/.exec(gateway.stdout);
  const lines = await fetch(`${url}/api/chat`, { method: "POST" });
  assert.equal(lines.headers.get("content-type"), "application/x-ndjson");
  assert.equal((await lines.text()).trim().split("\n").length, 3);
  const events =
    await (await fetch(`${url}/all`, { method: "POST", headers: { accept: "text/event-stream" } })).text();
  assert.equal(events.match(/^data: \{"id"/gm).length, IDS.length);
  assert.deepEqual(events.match(/^id: .*/gm), ["id: end"]);
});
