/** The memory that an upload takes on each server, and uploads on workerd and from Chromium. */
// test: once
// test: installs
// test: very heavy
import { build, stop } from "esbuild";
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { Hono } from "hono";
import { until } from "../../testing/conformance/real_time.ts";
import { without } from "../../tools/programs.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { defineWeb, typedCalls } from "../../web/site/mod.ts";
import { Files, MAX_SIZE } from "../fixtures/uploads/files.ts";
import { launchChromium } from "../support/chromium.ts";
import { publicDoor } from "../support/entry_points.ts";
import { startWorkers } from "../support/miniflare.ts";
import { spawnOn } from "../support/processes.ts";
import { responseOn, socketTo } from "../support/raw_http.ts";
import { beginUpload, stateOf } from "../support/uploads.ts";

const MEGABYTE = new Uint8Array(1_000_000);
/** Leaves room for the garbage that is not collected yet, in MB. */
const MOST_GROWTH = 300;

/** Uploads as fast as the server reads. The method pauses now and then, which needs back pressure. */
async function sendMegabytes(address, count) {
  const socket = socketTo(address);
  const length = count * MEGABYTE.length;
  const response = responseOn(socket);
  socket.write(
    `POST /count?pauseEvery=400000000 HTTP/1.1\r\nhost: ${address}\r\ncontent-length: ${length}\r\n\r\n`,
  );
  for (let sent = 0; sent < count; sent++) if (!socket.write(MEGABYTE)) await once(socket, "drain");
  assert.equal((await response).bytes.toString(), String(length));
  socket.destroy();
}

for (const runtime of ["node", "bun", "deno"]) {
  const nativeSetups = runtime === "node" ? [] : ["native", "native app"];
  for (const setup of ["muon", "muon app", ...nativeSetups, "fetchHandler", "gateway"]) {
    test(`1 GB takes about as much memory as 10 MB: ${runtime}, ${setup}`, async () => {
      await using stack = new AsyncDisposableStack();
      const folder = mkdtempSync(join(tmpdir(), "muon-uploads-"));
      stack.defer(() => rmSync(folder, { recursive: true }));
      const env = { MUON_REGISTRY: "file", MUON_REGISTRY_ADDRESS: folder, MUON_BROKER: "memory" };
      const programs = [];
      let address;
      for (const words of setup === "gateway" ? ["muon", setup] : [setup]) {
        const options = { env: { ...env, SETUP: words } };
        programs.push(stack.use(spawnOn(runtime, "tests/fixtures/uploads/server.ts", options)));
        [, address] = await programs.at(-1).ready(/site (\S+) /);
      }
      const peaksAfter = async (megabytes) => {
        await sendMegabytes(address, megabytes);
        return await Promise.all(programs.map(async (program) => {
          program.write(`${megabytes}\n`);
          return Math.round((await program.ready(new RegExp(`peak ${megabytes} (\\d+) kB`)))[1] / 1_000);
        }));
      };
      const [small, large] = [await peaksAfter(10), await peaksAfter(1_000)];
      const figures = `peak RSS in MB: ${runtime}, ${setup}: ${small} after 10 MB, ${large} after 1 GB`;
      console.log(figures);
      assert.ok(large.every((peak, at) => peak - small[at] < MOST_GROWTH), figures);
    });
  }
}

test("a Worker takes uploads", async () => {
  await using workers = await startWorkers([{ name: "files", main: "tests/fixtures/uploads/worker.ts" }]);
  const address = new URL(workers.url).host;
  await sendMegabytes(address, 200);
  for (
    const [name, length, status] of [["secret", 5, 403], ["large", MAX_SIZE + 1, 413], ["stalled", 9, 408]]
  ) {
    using upload = beginUpload(address, name, length);
    assert.equal((await upload.response).status, status);
  }
  for (const length of [undefined, 9]) {
    {
      using _broken = beginUpload(address, `broken${length}`, length);
      await workers.printed(new RegExp(`reading broken${length}`));
    }
    await until(async () => await stateOf(address, `broken${length}`) === "canceled", {
      state: workers.output,
    });
  }
});

test("a page uploads a file", { skip: without("chromium") }, async () => {
  const entryPoints = [join(ROOT, "web/client/mod.ts")];
  const { outputFiles } = await build({ entryPoints, bundle: true, globalName: "muon", write: false });
  await stop();
  const app = new Hono().get("/", (c) => c.html("<title>Files</title>"));
  await using door = await publicDoor([Files], { web: defineWeb({ app, handlers: [typedCalls] }) });
  await using stack = new AsyncDisposableStack();
  const page = await stack.adopt(await launchChromium(), (browser) => browser.close()).newPage();
  await page.goto(`http://${door.address}/`);
  await page.addScriptTag({ content: outputFiles[0].text });
  const seen = await page.evaluate(`(async () => {
    const files = muon.createClient("files", { url: location.origin });
    const fileOf = (size) => new File([new Uint8Array(size)], "film.mp4", { type: "video/mp4" });
    const put = (name, data) => files.put({ name, data }).catch((error) => error.status);
    return [
      await put("film", fileOf(5_000_000)),
      await put("film", fileOf(50_000_000)),
      await put("secret", fileOf(5_000_000)),
      await put("film", fileOf(1).stream()),
    ];
  })()`);
  // Chromium sends a stream only over HTTP/2.
  assert.deepEqual(seen, [
    "5000000 0 video/mp4 5000000",
    "resource_exhausted",
    "permission_denied",
    "unavailable",
  ]);
});
